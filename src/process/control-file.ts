/** Reads the fields of global/pg_control that show how a server stopped. They are the same in 14 to 18. */
import { join } from 'node:path';
import { bytesAt } from './bytes-at.js';

/** enum DBState of catalog/pg_control.h, in its order. */
const states = [
  'starting',
  'shut-down',
  'shut-down-in-recovery',
  'shutting-down',
  'crash-recovery',
  'archive-recovery',
  'in-production',
] as const;

export interface ControlFile {
  readonly systemIdentifier: string;
  readonly state: (typeof states)[number];
  /** Where the latest checkpoint record begins. After a clean shutdown that is the last record. */
  readonly checkpoint: bigint;
  /** The timeline of the latest checkpoint. */
  readonly timeline: number;
  /** How far a standby must replay to be consistent. Null if no replay is needed. */
  readonly minRecovery: { readonly end: bigint; readonly timeline: number } | null;
}

/** Throws if the file is missing or holds an unknown state. */
export function readControlFile(dataDirectory: string): ControlFile {
  const bytes = bytesAt(join(dataDirectory, 'global', 'pg_control'), 0, 148);
  const state = states[bytes.readUInt32LE(16)];
  if (state === undefined) throw new Error(`${dataDirectory}/global/pg_control holds an unknown state`);
  // Layout in bytes: system identifier 8, versions 4 + 4, state 4, padding 4, time 8, checkpoint position 8.
  // A copy of the checkpoint record follows (88), which begins with the redo position and the timeline. Then
  // come the LSN of unlogged tables (8) and the minimum recovery point.
  const end = bytes.readBigUInt64LE(136);
  return {
    systemIdentifier: bytes.readBigUInt64LE(0).toString(),
    state,
    checkpoint: bytes.readBigUInt64LE(32),
    timeline: bytes.readUInt32LE(48),
    minRecovery: end === 0n ? null : { end, timeline: bytes.readUInt32LE(144) },
  };
}

export function isCleanEnd(state: ControlFile['state']): boolean {
  return state === 'shut-down' || state === 'shut-down-in-recovery';
}
