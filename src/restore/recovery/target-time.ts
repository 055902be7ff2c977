/** The value of --target-time. Pure. */

import { wrongUsage } from '../../terminal/exit-codes.js';
import { offsetOf } from './time-zones.js';

export interface TargetTime {
  /** In UTC, in a form that both PostgreSQL and pgBackRest read. */
  readonly text: string;
  readonly ms: number;
}

const pattern =
  /^(\d{4}-\d\d-\d\d)[ T](\d\d:\d\d)(?:(:\d\d)(?:[.,](\d{1,9}))?)? ?(?:Z|UTC|GMT|([+-])(0\d|1[0-5])(?::?([0-5]\d))?|([a-z][\w/+-]*))?$/i;

const withoutZone = /^\S+[ T][\d:.,]+$/;

/** The user may mean the zone of a log, a host or a watch. A wrong guess would lose hours of commits, or keep the mistake. */
export function refuseTimeWithoutZone(given: string): void {
  const time = given.trim();
  if (pattern.test(time) && withoutZone.test(time))
    throw wrongUsage(`--target-time "${time}" has no time zone`, [
      `Add the zone that you mean, as in '${time} UTC', '${time}+01' or '${time} Europe/Berlin'.`,
    ]);
}

/** Reads a time without a zone as UTC. `ownZones` are the server's. */
export function parseTargetTime(
  given: string,
  nowMs: number,
  ownZones: readonly string[] = [Intl.DateTimeFormat().resolvedOptions().timeZone],
): TargetTime {
  const [, day, minute, second = ':00', digits = '', sign, hours = '0', minutes = '0', zone] =
    pattern.exec(given.trim()) ?? [];
  const written = `${day}T${minute}${second}`;
  const asUtc = Date.parse(`${written}Z`);
  const notTime = (): Error =>
    wrongUsage(`--target-time "${given}" is not a time`, [
      "Write it as in '2026-03-01 12:00:00+01'. The zone may also be UTC, CET or Europe/Berlin.",
    ]);
  // Date.parse turns February 30 into a day of March.
  if (Number.isNaN(asUtc) || !new Date(asUtc).toISOString().startsWith(written)) throw notTime();
  const offset =
    zone === undefined
      ? (sign === '-' ? -1 : 1) * (Number(hours) * 60 + Number(minutes)) * 60_000
      : offsetOf(zone, asUtc, ownZones);
  if (offset === null) throw notTime();
  const whole = asUtc - offset;
  const fraction = digits.slice(0, 6);
  const time = { text: timeText(whole, fraction), ms: whole + Number(`0.${fraction}0`) * 1000 };
  if (time.ms > nowMs)
    throw wrongUsage(`--target-time ${time.text} is in the future, and so past the end of the archive`, [
      `It is ${timeText(nowMs)} now. Leave out --target-time to recover all that the archive has.`,
    ]);
  return time;
}

export function timeText(ms: number, fraction = ''): string {
  return `${new Date(ms).toISOString().slice(0, 19).replace('T', ' ')}${fraction === '' ? '' : `.${fraction}`}+00`;
}

export function exactTime(ms: number): TargetTime {
  return { text: timeText(ms, String(ms % 1000).padStart(3, '0')), ms };
}
