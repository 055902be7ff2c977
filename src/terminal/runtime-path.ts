/** The path by which units and child processes start Node.js. */
import { existsSync } from 'node:fs';
import { isAbsolute } from 'node:path';
import { shippedFile } from './version.js';

/**
 * Every package has runtime/node, as a file or as a link to the distribution's Node.js. process.execPath is the
 * target of that link, and apt may remove the target once a package with a bundled Node.js is installed.
 */
export function runtimePath(): string {
  const packaged = shippedFile('runtime/node');
  return isAbsolute(packaged) && existsSync(packaged) ? packaged : process.execPath;
}
