/**
 * Removes the slot pg_conflict_detection from a former master. Nothing advances it on a standby, so with
 * hot_standby_feedback it would hold back VACUUM on the master for ever. SQL cannot drop it. A server that is
 * promoted creates it again if a subscription needs it.
 */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { conflictSlot, since } from '../core/formats/postgres-versions.js';
import { readDataMajor } from './data-version.js';
import { moveEntry, removeEntry } from './files/durable.js';
import { hasServerProcess } from './processes.js';

/** Acts only on a stopped server that will start as a standby. A failure must not prevent that start. */
export function removeConflictSlot(dataDirectory: string): void {
  const slot = join(dataDirectory, 'pg_replslot', conflictSlot);
  try {
    if (!existsSync(slot) || !existsSync(join(dataDirectory, 'standby.signal'))) return;
    const isReserved = readDataMajor(dataDirectory) >= since.conflictDetectionSlot;
    if (!isReserved || hasServerProcess(dataDirectory)) return;
    // A server does not start with half a slot, but it removes a folder with this ending.
    const leftover = `${slot}.tmp`;
    removeEntry(leftover);
    moveEntry(slot, leftover);
    removeEntry(leftover);
  } catch {
    // `pgkeeper check` names a slot that has stayed.
  }
}
