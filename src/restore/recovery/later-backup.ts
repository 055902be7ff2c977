/** pgBackRest's catalogue has no transaction ids, so only the restored files show that a backup is later than a transaction. */
import { join } from 'node:path';
import { describeFailure, runProgram } from '../../process/run-command.js';
import type { RecoveryTarget } from './recovery-target.js';

/** The caller restores `previous` instead. */
export class LaterBackup extends Error {
  readonly previous: string;

  constructor(previous: string, why = 'that backup began after the target transaction') {
    super(`${why}; going back to ${previous}`);
    this.previous = previous;
  }
}

/** True if the target is a transaction that had begun at the checkpoint of the restored backup. */
export async function beginsAfter(
  target: RecoveryTarget | null,
  binDirectory: string,
  folder: string,
): Promise<boolean> {
  if (target?.kind !== 'xid') return false;
  const result = await runProgram(join(binDirectory, 'pg_controldata'), [folder], {
    timeoutMs: null,
    asOwnerOf: folder,
    environment: { LC_ALL: 'C' },
    readsAll: true,
  });
  const next = /NextXID: +\d+:(\d+)/.exec(result.output)?.[1];
  if (next === undefined) throw new Error(describeFailure('pg_controldata', result, null));
  // Transaction ids wrap around.
  return BigInt.asIntN(32, BigInt(next) - BigInt(target.value)) > 0n;
}
