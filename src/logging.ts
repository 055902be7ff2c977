/** Sets up pino: JSON or readable lines on stdout. Reasons are logged here and nowhere else. */
import { fstatSync } from 'node:fs';
import pino, { type Logger } from 'pino';
import { isWarning, type ReasonRecord, sentence } from './core/model/reasons.js';
import type { DecisionLog } from './ports.js';

export type { Logger };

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

function lineOf(json: string, style: LineStyle): string {
  if (style === 'json') return json;
  const { time, level, node, msg, error, reason } = JSON.parse(json) as Entry;
  const levelName = (pino.levels.labels[level] ?? '').toUpperCase().padEnd(5);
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

/** `style` is asked for each line, so that the log follows a reload. */
export function createLogger(
  level: string,
  node: string,
  style: () => LineStyle,
  write: (text: string) => void,
): Logger {
  const destination = { write: (line: string) => write(lineOf(line, style())) };
  return pino({ level, base: { node }, timestamp: () => `,"time":${Date.now()}` }, destination);
}

/**
 * Ignores errors on stdout and stderr. A closed pipe may end a command, but not a process that protects a
 * server.
 */
export function goOnWithoutReader(): void {
  for (const stream of [process.stdout, process.stderr]) {
    stream.removeAllListeners('error');
    stream.on('error', () => undefined);
  }
}

/** `onDecision` is called for every record, whatever the log level. */
export function decisionLog(logger: Logger, onDecision: (record: ReasonRecord) => void): DecisionLog {
  return {
    decision: (record: ReasonRecord, state: string) => {
      const fields = { reason: record.code, epoch: record.epoch, state, ...record.details };
      if (record.again) logger.debug(fields, sentence(record));
      else if (isWarning(record.code)) logger.warn(fields, sentence(record));
      else logger.info(fields, sentence(record));
      onDecision(record);
    },
  };
}
