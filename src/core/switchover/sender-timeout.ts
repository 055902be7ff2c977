/**
 * wal_sender_shutdown_timeout lets a WAL sender exit before its standby has the shutdown checkpoint. The time
 * includes that checkpoint. A physical sender has the server's value, unless the standby's conninfo gives one. It
 * ignores the settings of its role.
 */
import { keywordOf } from '../formats/conninfo.js';

export const senderTimeoutSetting = 'wal_sender_shutdown_timeout';

/** The default of shutdown_timeout, which limits the master's shutdown anyway. */
export const safeSenderTimeoutMs = 30_000;

/** With less, even the shutdown of a quiet master may take too long, so a switchover does not try. */
export const minSenderTimeoutMs = 1000;

const unitMs: Readonly<Record<string, number>> = {
  us: 0.001,
  ms: 1,
  s: 1000,
  min: 60_000,
  h: 3_600_000,
  d: 86_400_000,
};

/** Infinity for -1, and for a text that PostgreSQL would not accept. */
export function senderTimeoutMs(value: string): number {
  const [, number, unit = 'ms'] =
    /^\s*(0x[\da-f]+|[-+]?[\d.]+(?:e[-+]?\d+)?)\s*([a-z]+)?\s*$/i.exec(value) ?? [];
  const ms = Math.round(Number(number) * (unitMs[unit] ?? Number.NaN));
  return ms >= 0 ? ms : Number.POSITIVE_INFINITY;
}

/** The value in the `options` of a conninfo, or undefined. The last one counts. */
export function parseSenderTimeout(conninfo: string): string | undefined {
  const words = keywordOf(conninfo, 'options')?.match(/(?:\\.|\S)+/gs) ?? [];
  const values = words.flatMap((word) => {
    const [, name = '', value = ''] = /^(?:-c|--)?([\w-]+)=(.*)$/s.exec(word.replace(/\\(.)/gs, '$1')) ?? [];
    return name.toLowerCase().replaceAll('-', '_') === senderTimeoutSetting ? [value] : [];
  });
  return values.at(-1);
}
