/** A new host knows only one password. During a change, that must be enough for the registration and for a failover. */
import { keywordOf } from '../../core/formats/conninfo.js';
import { parsePasswordReport, passwordReportSql } from '../../postgres/reports/password-report.js';
import { tryLogin } from '../../process/password-change.js';
import { refused } from '../../terminal/exit-codes.js';
import type { JoinSource } from './source.js';

const sql = `select ${passwordReportSql} as statement,
  (select coalesce(json_agg(w), '[]') from (select name, conninfo from pgkeeper.witness_info) w) as witnesses`;

interface Row {
  readonly statement: string | null;
  readonly witnesses: readonly { readonly name: string; readonly conninfo: string }[];
}

export async function refuseOpenPasswordChange(
  { session, nodes, replicas, role, password }: JoinSource,
  name: string,
): Promise<void> {
  const [row] = (await session.client.query<Row>(sql)).rows;
  const report = parsePasswordReport(row?.statement ?? null);
  if (row === undefined || report === null || password === undefined) return;
  const voters = [...nodes, ...row.witnesses];
  // Without details, any server may still have the old password.
  const needed = (
    report === 'no-details'
      ? [...voters, ...replicas]
      : voters.filter((one) => report.waiting.includes(one.name))
  ).filter(
    (one) =>
      one.name !== name && keywordOf(one.conninfo, 'user') === role && !keywordOf(one.conninfo, 'password'),
  );
  const accepts = await Promise.all(needed.map(({ conninfo }) => tryLogin(conninfo, password)));
  const waiting = needed.filter((_, i) => accepts[i] === false).map((one) => one.name);
  if (waiting.length > 0)
    throw refused(
      `a password change is open, and the new password does not work on ${waiting.join(', ')} yet`,
      ['Finish the change first. pgkeeper password apply on the master says how.'],
    );
}
