/**
 * Records, in the data directory, the host boot in which a worker last managed the server. A server that
 * starts in a later boot, before its worker, may have missed a failover. It may therefore start only as a
 * standby (`pgkeeper fence-after-boot`).
 */

import { existsSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import { removeEntry, replaceFile } from './files/durable.js';
import { readFileOrEmpty } from './read-file-or-empty.js';

function pathOf(dataDirectory: string): string {
  return join(dataDirectory, 'pgkeeper.boot');
}

/** Identifies a boot. The path is included because a copy of the data on the same host is another server. */
interface Boot {
  readonly machine: string;
  readonly boot: string;
  readonly path: string;
}

/** Null if the kernel provides no boot id. */
function presentBoot(dataDirectory: string): Boot | null {
  const boot = readFileOrEmpty('/proc/sys/kernel/random/boot_id').trim();
  if (boot === '') return null;
  return { machine: readFileOrEmpty('/etc/machine-id').trim(), boot, path: realpathSync(dataDirectory) };
}

function keptBoot(dataDirectory: string): Boot | null {
  try {
    const { machine, boot, path } = JSON.parse(readFileOrEmpty(pathOf(dataDirectory))) as Partial<Boot>;
    return machine === undefined || boot === undefined || path === undefined ? null : { machine, boot, path };
  } catch {
    return null;
  }
}

/** Whether rememberBoot (`isKept`) or forgetBoot would change nothing. */
export function isBootRemembered(dataDirectory: string, isKept: boolean): boolean {
  if (!isKept) return !existsSync(pathOf(dataDirectory));
  return existsSync(dataDirectory) && lastManagedBoot(dataDirectory) === 'this';
}

/** Writes the file once per boot. Throws if it cannot be written. */
export function rememberBoot(dataDirectory: string): void {
  const text = JSON.stringify(presentBoot(dataDirectory));
  if (text !== 'null' && readFileOrEmpty(pathOf(dataDirectory)) !== text)
    replaceFile(pathOf(dataDirectory), text);
}

/** For a server that its worker leaves alone, or that is not a node. It then starts as configured. */
export function forgetBoot(dataDirectory: string): void {
  removeEntry(pathOf(dataDirectory));
}

/** The boot in which a worker last managed the server at this path on this host. */
export function lastManagedBoot(dataDirectory: string): 'none' | 'this' | 'earlier' {
  const [present, kept] = [presentBoot(dataDirectory), keptBoot(dataDirectory)];
  if (present === null || kept === null) return 'none';
  if (kept.machine !== present.machine || kept.path !== present.path) return 'none';
  return kept.boot === present.boot ? 'this' : 'earlier';
}
