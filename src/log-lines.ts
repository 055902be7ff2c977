/** The layouts of a log line. This file does not load pino, so that the guard stays small. */
import { fstatSync } from 'node:fs';

/** The layout of a log line. Only `json` has the details. */
export type LineStyle = 'json' | 'terminal' | 'text' | 'journal';

interface Entry {
  readonly time: number;
  readonly level: number;
  readonly node?: string;
  readonly msg?: string;
  readonly error?: string;
  readonly reason?: string;
}

/** By pino's level. */
const levelNames: Readonly<Record<number, string>> = {
  10: 'TRACE',
  20: 'DEBUG',
  30: 'INFO',
  40: 'WARN',
  50: 'ERROR',
  60: 'FATAL',
};

/** By pino's level. journald takes a line's priority from a prefix such as `<4>`. */
const syslogPriorities: Readonly<Record<number, number>> = { 10: 7, 20: 7, 30: 6, 40: 4, 50: 3, 60: 2 };

/** The style that a value of log_format means for this process's standard output. */
export function lineStyleOf(format: string): LineStyle {
  if (format === 'json') return 'json';
  if (format === 'text') return writesToJournal() ? 'journal' : 'text';
  return process.stdout.isTTY === true ? 'terminal' : 'json';
}

/** JOURNAL_STREAM is inherited by processes whose output goes elsewhere, so compare it with the real output. */
function writesToJournal(): boolean {
  const stream = process.env['JOURNAL_STREAM'];
  if (stream === undefined) return false;
  const { dev, ino } = fstatSync(1, { bigint: true });
  return stream === `${dev}:${ino}`;
}

export function formatLine(json: string, style: LineStyle): string {
  if (style === 'json') return json;
  const { time, level, node, msg, error, reason } = JSON.parse(json) as Entry;
  const levelName = (levelNames[level] ?? '').padEnd(5);
  const text = `${levelName} ${node ?? ''}: ${msg ?? ''}${error === undefined ? '' : ` (${error})`}`;
  const at = new Date(time).toISOString();
  if (style === 'terminal') return `${at.slice(11, 23)} ${text.split('\n').map(escaped).join('\n')}\n`;
  const prefix = style === 'journal' ? `<${syslogPriorities[level]}>` : `${at} `;
  return `${prefix}${escaped(text)}${reason === undefined ? '' : ` [${reason}]`}\n`;
}

/** Messages quote servers and hooks. Their control characters must not start a line or steer a terminal. */
function escaped(text: string): string {
  return text.replace(/\p{Cc}/gu, (char) =>
    char === '\n' ? '\\n' : `\\u${char.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

/** A warning in the layout that pino gives it. */
export function warningLine(node: string, reason: string, msg: string, style: LineStyle): string {
  return formatLine(`${JSON.stringify({ level: 40, time: Date.now(), node, reason, msg })}\n`, style);
}

/**
 * Ignores errors on stdout and stderr. A closed pipe may end a command, but not a process that protects a
 * server.
 */
export function ignoreOutputErrors(): void {
  for (const stream of [process.stdout, process.stderr]) {
    stream.removeAllListeners('error');
    stream.on('error', () => undefined);
  }
}
