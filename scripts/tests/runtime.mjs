// Says which Node.js runs the test files, and so the workers and commands that they start.
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { root } from '../setup.mjs';

let node = process.execPath;

export const testNode = () => node;

export function useNode(path) {
  node = path;
  // The bytecode in dist/ fits one version of Node.js.
  execFileSync(node, [join(root, 'dist', 'store-bytecode.js')]);
}

/** The line that says what a run uses. `servers` are its installations of PostgreSQL, the main one first. */
export function describeVersions(servers) {
  const version = execFileSync(node, ['--version'], { encoding: 'utf8' }).trim().slice(1);
  const [main, ...others] = new Set(servers.map((server) => server.version));
  const more = others.length === 0 ? '' : ` (some files: ${others.join(', ')})`;
  return `Node.js ${version}${main === undefined ? '' : `, PostgreSQL ${main}${more}`}`;
}
