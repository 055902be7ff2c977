/** Reads the fields of global/pg_control that show how a server stopped. They are the same in 14 to 18. */
import { join } from 'node:path';
import { messageOf } from '../text/error-text.js';
import { bytesAt } from './bytes-at.js';
import { crc32c } from './crc32c.js';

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

export interface Identity {
  /** Null if pg_control is missing, or if it has a `fault`. */
  readonly systemIdentifier: string | null;
  /** Why pg_control cannot be trusted. Such data are neither absent nor those of another cluster. */
  readonly fault: string | null;
}

/** A read may overlap with a running server's write. */
const reads = 3;

/** Which cluster the data belong to. Never throws. */
export function identityOf(dataDirectory: string): Identity {
  const path = join(dataDirectory, 'global', 'pg_control');
  try {
    for (let read = 0; read < reads; read++) {
      const bytes = bytesAt(path, 0, 512);
      if (hasChecksum(bytes)) return { systemIdentifier: bytes.readBigUInt64LE(0).toString(), fault: null };
    }
    return { systemIdentifier: null, fault: `${path} is damaged: its checksum is wrong` };
  } catch (error) {
    const isMissing = (error as NodeJS.ErrnoException).code === 'ENOENT';
    return {
      systemIdentifier: null,
      fault: isMissing ? null : `${path} cannot be read: ${messageOf(error)}`,
    };
  }
}

/** The checksum follows the fields, whose length depends on the version. */
function hasChecksum(bytes: Buffer): boolean {
  let sum = ~0;
  for (let at = 4; at < bytes.length; at += 4) {
    sum = crc32c(sum, bytes.subarray(at - 4, at));
    if (at >= 148 && ~sum === bytes.readInt32LE(at)) return true;
  }
  return false;
}

export function isCleanEnd(state: ControlFile['state']): boolean {
  return state === 'shut-down' || state === 'shut-down-in-recovery';
}
