/** The options with which `restore open` and `init --from-backup` say what to restore. Pure. */
import { wrongUsage } from '../../terminal/exit-codes.js';
import { shellWord } from '../../text/shell-word.js';
import {
  parseLsnTarget,
  parseNameTarget,
  parseXidTarget,
  type RecoveryTarget,
  timeTarget,
} from './recovery-target.js';
import type { OtherSource, SourceRequest } from './restore-source.js';
import { parseTargetTime, refuseTimeWithoutZone } from './target-time.js';

export interface TargetOptions {
  readonly targetTime?: string;
  readonly beforeXid?: string;
  readonly targetName?: string;
  readonly targetLsn?: string;
  readonly targetTimeline?: string;
  readonly backup?: string;
}

export const flagOf = (key: string): string =>
  `--${key.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;

/** The first of these options that is given, as a flag. */
export function firstTargetFlag(options: TargetOptions): string | null {
  const keys = ['targetTime', 'beforeXid', 'targetName', 'targetLsn', 'targetTimeline', 'backup'] as const;
  const key = keys.find((one) => options[one] !== undefined);
  return key === undefined ? null : flagOf(key);
}

/** `zones` are the server's. */
export function parseTargetOptions(
  options: TargetOptions,
  zones?: readonly string[],
): Pick<SourceRequest, 'target' | 'label' | 'timeline'> {
  const { targetTimeline, backup } = options;
  if (targetTimeline !== undefined && !/^[1-9]\d{0,8}$/.test(targetTimeline))
    throw wrongUsage(`--target-timeline "${targetTimeline}" is not the number of a timeline`, [
      'Give a decimal number, as pgkeeper backup list prints it. Without the option, pgkeeper chooses the timeline.',
    ]);
  return {
    target: targetOf(options, zones),
    label: backup ?? null,
    timeline: targetTimeline === undefined ? null : Number(targetTimeline),
  };
}

function targetOf(options: TargetOptions, zones?: readonly string[]): RecoveryTarget | null {
  const { targetTime, beforeXid, targetName, targetLsn } = options;
  if (beforeXid !== undefined) return parseXidTarget(beforeXid);
  if (targetName !== undefined) return parseNameTarget(targetName);
  if (targetLsn !== undefined) return parseLsnTarget(targetLsn);
  if (targetTime === undefined) return null;
  refuseTimeWithoutZone(targetTime);
  return timeTarget(parseTargetTime(targetTime, Date.now() + 1, zones));
}

/** The command line of `words`, with the option of `other` in place of its earlier value. */
export function lineWith(words: readonly string[], other: OtherSource): string {
  const [key = '', value = ''] = Object.entries(other)[0] ?? [];
  const flag = flagOf(key);
  const kept = words.filter(
    (word, i) => word !== flag && words[i - 1] !== flag && !word.startsWith(`${flag}=`),
  );
  return ['pgkeeper', ...kept, flag, value].map((word) => shellWord(word)).join(' ');
}
