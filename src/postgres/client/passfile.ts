/**
 * libpq's password file: lines of host:port:database:user:password, where `*` matches anything and `\`
 * escapes. A file that others may access is ignored.
 */
import { readFileSync, statSync } from 'node:fs';
import { defaultSocketFolders, type Target } from './node-address.js';
import { inHome } from './service-file.js';

const field = String.raw`((?:\\.|[^:\\])*)`;
const linePattern = new RegExp(String.raw`^${field}:${field}:${field}:${field}:((?:\\.|[^:])*)`, 's');

function unescaped(text: string): string {
  return text.replace(/\\(.)/gs, '$1');
}

function formatLines(file: string): readonly string[] {
  try {
    const stat = statSync(file);
    return stat.isFile() && (stat.mode & 0o077) === 0 ? readFileSync(file, 'utf8').split(/\r*\n|\r+$/) : [];
  } catch {
    return [];
  }
}

/** An empty path means ~/.pgpass, and an empty password means none. */
export function passwordFromFile(path: string | undefined, target: Target): string | undefined {
  const { calledHost, port, database, user } = target;
  // `localhost` also stands for the default socket directory, but not for any other.
  const hosts = defaultSocketFolders.includes(calledHost) ? [calledHost, 'localhost'] : [calledHost];
  const wanted = [hosts, [String(port)], [database], [user]];
  for (const line of formatLines(path || (inHome('.pgpass') ?? ''))) {
    const fields = line.startsWith('#') ? undefined : linePattern.exec(line)?.slice(1);
    if (fields === undefined) continue;
    if (wanted.every((values, i) => fields[i] === '*' || values.includes(unescaped(fields[i] ?? ''))))
      return unescaped(fields[4] ?? '') || undefined;
  }
  return undefined;
}
