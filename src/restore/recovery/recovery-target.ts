/** Where a recovery stops. A target of an option or of the backup tool is honoured or refused, and never dropped. Pure. */
import { formatLsn, type Lsn, parseLsn } from '../../core/formats/lsn.js';
import type { SettingValues } from '../../host/machine/options.js';
import { refused, wrongUsage } from '../../terminal/exit-codes.js';
import { parseBoolean } from '../../text/setting-values.js';
import { parseTargetTime, type TargetTime } from './target-time.js';

export interface RecoveryTarget {
  /** PostgreSQL's setting is recovery_target_KIND, or recovery_target for `immediate`. */
  readonly kind: 'time' | 'xid' | 'lsn' | 'name' | 'immediate';
  readonly value: string;
  readonly isInclusive: boolean;
  /** The subject of messages, such as "the target time 2026-03-01 12:00:00+00". */
  readonly text: string;
  /** That of a time, if pgkeeper can read it. */
  readonly ms?: number | undefined;
}

const kinds = ['time', 'xid', 'lsn', 'name', 'immediate'] as const;
const settingOf = (kind: RecoveryTarget['kind']): string =>
  kind === 'immediate' ? 'recovery_target' : `recovery_target_${kind}`;

export function timeTarget({ text, ms }: TargetTime): RecoveryTarget {
  return { kind: 'time', value: text, isInclusive: true, text: `the target time ${text}`, ms };
}

/** Recovery replays the records that begin before it. */
export function lsnTarget(lsn: Lsn): RecoveryTarget {
  return { kind: 'lsn', value: formatLsn(lsn), isInclusive: false, text: `the LSN ${formatLsn(lsn)}` };
}

export function parseLsnTarget(given: string): RecoveryTarget {
  if (/^[0-9A-F]{1,8}\/[0-9A-F]{1,8}$/i.test(given)) return lsnTarget(parseLsn(given.toUpperCase()));
  throw wrongUsage(`--target-lsn "${given}" is not an LSN`, ['Write it as in 16/B374D848.']);
}

/** Takes the 32 bits of xmin, or the 64 of pg_current_xact_id(). */
export function parseXidTarget(given: string): RecoveryTarget {
  const xid = /^\d{1,19}$/.test(given) ? BigInt.asUintN(32, BigInt(given)) : 0n;
  if (xid >= 3n)
    return { kind: 'xid', value: String(xid), isInclusive: false, text: `the transaction ${xid}` };
  throw wrongUsage(`--before-xid "${given}" is not the id of a transaction`, [
    'Give the xmin of a row that it has changed.',
  ]);
}

export function parseNameTarget(name: string): RecoveryTarget {
  if (name !== '' && Buffer.byteLength(name) < 64)
    return { kind: 'name', value: name, isInclusive: true, text: `the restore point "${name}"` };
  throw wrongUsage('--target-name takes the name of a restore point, of 1 to 63 bytes');
}

export function targetSettings(target: RecoveryTarget | null): SettingValues {
  if (target === null) return {};
  return { [settingOf(target.kind)]: target.value, recovery_target_inclusive: String(target.isInclusive) };
}

function msOf(value: string): number | undefined {
  try {
    return parseTargetTime(value, Number.POSITIVE_INFINITY).ms;
  } catch {
    return undefined;
  }
}

/** The target in the settings of a restored backup. */
export function writtenTarget(values: ReadonlyMap<string, string>): RecoveryTarget | null {
  const isInclusive = parseBoolean(values.get('recovery_target_inclusive') ?? 'on') !== false;
  const [target = null, other] = kinds.flatMap((kind): RecoveryTarget[] => {
    const value = values.get(settingOf(kind)) ?? '';
    const ms = kind === 'time' ? msOf(value) : undefined;
    return value === ''
      ? []
      : [{ kind, value, isInclusive, text: `the target ${settingOf(kind)} = ${value}`, ms }];
  });
  if (other !== undefined) throw twoTargets(target, other);
  return target;
}

/** A tool may write a time in its own form, and without the fraction. */
export function isSameTarget(a: RecoveryTarget, b: RecoveryTarget): boolean {
  if (a.ms !== undefined && b.ms !== undefined) return Math.abs(a.ms - b.ms) < 1000;
  return a.kind === b.kind && a.value === b.value;
}

function twoTargets(a: RecoveryTarget | null, b: RecoveryTarget): Error {
  return refused(`recovery can stop at only one of ${a?.text} and ${b.text}`, [
    'Leave out the option, or the target in the command of --from-backup.',
  ]);
}

/**
 * A backup tool writes recovery.signal with its target. Without that file, the written target is the remainder of an
 * earlier restore.
 */
export function chooseTarget(
  given: RecoveryTarget | null,
  written: RecoveryTarget | null,
  hasSignal: boolean,
  warn: (text: string) => void,
): RecoveryTarget | null {
  if (given === null || written === null) return given ?? written;
  if (isSameTarget(given, written))
    return given.kind === 'time' ? { ...given, isInclusive: written.isInclusive } : given;
  if (hasSignal) throw twoTargets(given, written);
  warn(`the restored files have ${written.text}; ${given.text} replaces it`);
  return given;
}

/** Completes "a copy of" and "recover it to". */
export function momentOf(target: RecoveryTarget | null): string {
  if (target === null) return 'the end of the archive';
  if (target.kind === 'time') return target.value;
  return target.isInclusive || target.kind === 'lsn' ? target.text : `the moment before ${target.text}`;
}
