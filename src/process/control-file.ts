/** The one reader of global/pg_control. */
import { join } from 'node:path';
import {
  controlHead,
  controlLayoutOf,
  limitDefaults,
  newestMajor,
} from '../core/formats/postgres-versions.js';
import { UnknownFormat } from '../core/formats/unknown-format.js';
import { messageOf } from '../text/error-text.js';
import { readBytesAt } from './bytes-at.js';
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

/** enum WalLevel of access/xlog.h, in its order. */
const walLevels = ['minimal', 'replica', 'logical'] as const;

/** FLOATFORMAT_VALUE. It lies behind all fields that we read, so it moves if one is added or removed. */
const floatFormat = 1_234_567;
/** PG_CONTROL_MAX_SAFE_SIZE */
const controlBytes = 512;

/** The fields that every version of PostgreSQL has in the same place. */
export interface ControlHead {
  readonly systemIdentifier: string;
  readonly state: (typeof states)[number];
}

export interface ControlFile extends ControlHead {
  /** Where the latest checkpoint record begins. After a clean shutdown that is the last record. */
  readonly checkpoint: bigint;
  /** The timeline of the latest checkpoint. */
  readonly timeline: number;
  /** When the latest checkpoint began, in whole seconds. */
  readonly checkpointTimeMs: number;
  /** How far a standby must replay to be consistent. Null if no replay is needed. */
  readonly minRecovery: { readonly end: bigint; readonly timeline: number } | null;
  /** Replay has begun on a backup, and has not reached the backup's end. */
  readonly awaitsBackupEnd: boolean;
  /** This and the next two are the master's settings, as far as replay has come. */
  readonly walLevel: (typeof walLevels)[number] | undefined;
  readonly tracksCommitTimestamps: boolean;
  readonly limits: readonly { readonly name: Limit; readonly value: number }[];
}

type Limit = keyof ReturnType<typeof limitDefaults>;

/** The names of the settings in `ControlFile.limits`. */
export const limitNames = Object.keys(limitDefaults(newestMajor)) as readonly Limit[];

const controlFileOf = (dataDirectory: string): string => join(dataDirectory, 'global', 'pg_control');

/** Works on any version. Throws if the file is missing or holds an unknown state. */
export function readControlHead(dataDirectory: string): ControlHead {
  const path = controlFileOf(dataDirectory);
  return headOf(readBytesAt(path, 0, controlHead.state + 4), path);
}

function headOf(bytes: Buffer, path: string): ControlHead {
  const state = states[bytes.readUInt32LE(controlHead.state)];
  if (state === undefined) throw new Error(`${path} holds an unknown state`);
  return { systemIdentifier: bytes.readBigUInt64LE(controlHead.systemIdentifier).toString(), state };
}

/** Throws UnknownFormat for a sound file of an unknown layout, and other errors for a missing or damaged one. */
export function readControlFile(dataDirectory: string): ControlFile {
  return readControlFileAt(controlFileOf(dataDirectory));
}

/** `path` is a pg_control or a copy of it. */
export function readControlFileAt(path: string): ControlFile {
  const bytes = readBytesAt(path, 0, controlBytes);
  const version = bytes.readUInt32LE(controlHead.version);
  const at = controlLayoutOf(version);
  if (at === null || bytes.readDoubleLE(at.floatFormat) !== floatFormat)
    throw soundBytes(path) === null ? new Error(damaged(path)) : new UnknownFormat(path, String(version));
  const end = bytes.readBigUInt64LE(at.minRecoveryEnd);
  return {
    ...headOf(bytes, path),
    checkpoint: bytes.readBigUInt64LE(at.checkpoint),
    timeline: bytes.readUInt32LE(at.timeline),
    checkpointTimeMs: Number(bytes.readBigInt64LE(at.checkpointTime)) * 1000,
    minRecovery: end === 0n ? null : { end, timeline: bytes.readUInt32LE(at.minRecoveryTimeline) },
    awaitsBackupEnd: bytes.readBigUInt64LE(at.backupStart) !== 0n,
    walLevel: walLevels[bytes.readInt32LE(at.walLevel)],
    tracksCommitTimestamps: bytes.readUInt8(at.commitTimestamps) === 1,
    limits: limitNames.map((name, i) => ({ name, value: bytes.readInt32LE(at.limits + 4 * i) })),
  };
}

export interface Identity {
  /** Null if pg_control is missing, or if it has a `fault`. */
  readonly systemIdentifier: string | null;
  /** Why pg_control cannot be trusted. Such data are neither absent nor those of another cluster. */
  readonly fault: string | null;
}

const damaged = (path: string): string => `${path} is damaged: its checksum is wrong`;

/** Which cluster the data belong to. Works on any version, and never throws. */
export function readIdentity(dataDirectory: string): Identity {
  const path = controlFileOf(dataDirectory);
  try {
    const bytes = soundBytes(path);
    if (bytes === null) return { systemIdentifier: null, fault: damaged(path) };
    return { systemIdentifier: bytes.readBigUInt64LE(controlHead.systemIdentifier).toString(), fault: null };
  } catch (error) {
    const isMissing = (error as NodeJS.ErrnoException).code === 'ENOENT';
    return {
      systemIdentifier: null,
      fault: isMissing ? null : `${path} cannot be read: ${messageOf(error)}`,
    };
  }
}

/** A read may overlap with a running server's write. */
const reads = 3;

/** Null if the checksum is wrong. */
function soundBytes(path: string): Buffer | null {
  for (let read = 0; read < reads; read++) {
    const bytes = readBytesAt(path, 0, controlBytes);
    if (hasChecksum(bytes)) return bytes;
  }
  return null;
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
