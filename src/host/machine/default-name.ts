/** The name of a node that was given no --name. */

import { hostname } from 'node:os';
import { readUnfinished } from '../../process/copy/unfinished-data.js';
import { resolveDataPath } from '../../process/data-directory.js';
import { nodeNameProblem } from '../../settings/check.js';
import { wrongUsage } from '../../terminal/exit-codes.js';
import { nodeNameAt } from './host-servers.js';

const isPlain = (name: string): boolean => /^\w[\w.-]*$/.test(name) && nodeNameProblem(name) === null;

/** Null if the host name cannot tell this host from the others. */
export function shortHostName(full: string = hostname()): string | null {
  const [short = ''] = full.split('.');
  return isPlain(short) && !/^localhost\d*$/i.test(short) && !/^[\d.]+$/.test(full) ? short : null;
}

/** The name that the node at `path` has already, or else the short host name. */
export function defaultName(path: string): string {
  // Half of a copy may have the configuration of its source.
  const hasOwnFiles = resolveDataPath(path) !== path || readUnfinished(path) === null;
  const present = hasOwnFiles ? nodeNameAt(path) : null;
  // The server's user can write this name.
  if (present !== null && !isPlain(present))
    throw wrongUsage(`the node in ${path} has the unusual name ${JSON.stringify(present)}`, [
      'If that is right, give it with --name.',
    ]);
  const name = present ?? shortHostName();
  if (name === null)
    throw wrongUsage(`the host name "${hostname()}" cannot be the name of a node`, [
      'Give one that no other node has with --name, such as --name n1.',
    ]);
  return name;
}
