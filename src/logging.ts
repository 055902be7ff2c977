/** Sets up pino: JSON or readable lines on stdout. Reasons are logged here and nowhere else. */
import pino, { type Logger } from 'pino';
import { isWarning, type ReasonRecord, sentence } from './core/model/reasons.js';
import { formatLine, type LineStyle } from './log-lines.js';
import type { DecisionLog } from './ports.js';

export type { Logger };

/** `style` is asked for each line, so that the log follows a reload. */
export function createLogger(
  level: string,
  node: string,
  style: () => LineStyle,
  write: (text: string) => void,
): Logger {
  const destination = { write: (line: string) => write(formatLine(line, style())) };
  return pino({ level, base: { node }, timestamp: () => `,"time":${Date.now()}` }, destination);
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
