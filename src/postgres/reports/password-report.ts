/** What a worker knows of an open password change. It is the comment of the notice that its host is prepared. */
import { oneLine } from '../../text/one-line.js';
import { isWorkerSql } from '../client/worker-role.js';

const overrides = [
  'worker-conninfo',
  'worker-environment',
  'server-environment',
  'primary-conninfo',
  'registry',
] as const;
/** A place that gives a login its password instead of the workers' password file. */
export type PasswordOverride = (typeof overrides)[number];

export interface PasswordReport {
  /** A server has the new password. */
  readonly isApplied: boolean;
  /** The servers that do not accept it yet, by name. */
  readonly waiting: readonly string[];
  readonly overrides: readonly PasswordOverride[];
}

/** pg_stat_activity shows 1023 bytes of a statement by default. */
const maxNames = 12;

export function formatPasswordReport(report: PasswordReport): string {
  return JSON.stringify({ ...report, waiting: report.waiting.slice(0, maxNames) });
}

export const passwordReportSql = `(select case a.state when 'disabled' then 'select' else a.query end from pg_stat_activity a
    where a.application_name like 'pgkeeper host password-%' and ${isWorkerSql} order by a.backend_start desc limit 1)`;

/** Null unless the host is prepared. A server without track_activities gives no details. */
export function parsePasswordReport(statement: string | null): PasswordReport | 'no-details' | null {
  if (statement === null) return null;
  if (statement === 'select') return 'no-details';
  try {
    const report = JSON.parse(statement.replace('select -- ', '')) as PasswordReport;
    return {
      isApplied: report.isApplied,
      waiting: report.waiting.map((name) => oneLine(name)),
      overrides: overrides.filter((one) => report.overrides.includes(one)),
    };
  } catch {
    // The session has only just been opened.
    return null;
  }
}
