/** Writes the fence into a data directory. This file loads no database client, so that the guard stays small. */

import { statSync } from 'node:fs';
import { join } from 'node:path';
import { fencedConninfo } from '../core/detection/following.js';
import { changeConfiguration } from './configuration-change.js';
import { lastValue, readConfigurationFile } from './configuration-file.js';
import { flush, removeEntry, replaceFile } from './files/durable.js';
import { withoutRecoveryTarget } from './start-configuration.js';

export function handoverMarkerOf(dataDirectory: string): string {
  return join(dataDirectory, 'pgkeeper.handover');
}

export function forgetHandover(dataDirectory: string): void {
  removeEntry(handoverMarkerOf(dataDirectory));
}

export function writeStandbySignal(dataDirectory: string): void {
  const path = join(dataDirectory, 'standby.signal');
  // An interrupted rewind may have left a named pipe there.
  if (statSync(path, { throwIfNoEntry: false })?.isFile() !== true) return replaceFile(path, '');
  // The file that is created just before a kill is not on the disk yet.
  flush(path);
  flush(dataDirectory);
}

/** `names` becomes synchronous_standby_names. Null leaves that setting as it is. */
export function writeFence(dataDirectory: string, names: string | null, diverged = false): void {
  writeStandbySignal(dataDirectory);
  const autoConf = join(dataDirectory, 'postgresql.auto.conf');
  const followed = lastValue(readConfigurationFile(autoConf).entries, 'primary_conninfo') ?? '';
  changeConfiguration(autoConf, {
    primary_conninfo: fencedConninfo(followed),
    ...withoutRecoveryTarget(dataDirectory),
    'pg_keeper.fenced': 'on',
    ...(diverged ? { 'pg_keeper.diverged': 'on' } : {}),
    ...(names === null ? {} : { synchronous_standby_names: names }),
  });
  forgetHandover(dataDirectory);
}
