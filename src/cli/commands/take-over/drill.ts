/** What a take-over that is declared as a drill checks and says. The first site may run meanwhile. */

import { type Session, withSession } from '../../../cluster/connection/session.js';
import { withKeywords } from '../../../core/formats/conninfo.js';
import { queryWithTimeout, withClient } from '../../../postgres/client/connect.js';
import { checkSchemaVersion, installedSchema } from '../../../postgres/registry/schema-version.js';
import { disconnectForeignServers } from '../../../restore/recovery/foreign-servers.js';
import { shellWord } from '../../../terminal/command-advice.js';
import { refused } from '../../../terminal/exit-codes.js';
import { programVersion } from '../../../terminal/version.js';
import { messageOf } from '../../../text/error-text.js';
import type { Inspection } from './inspect.js';
import type { Prediction } from './prediction.js';

const timeoutMs = 10_000;

/** The settings by which a promoted server would change production, each with its harmless value. */
const outwardSql = `select setting, harm from (values
  ('archive_mode = off', 'write its timeline into the WAL archive', current_setting('archive_mode') <> 'off'),
  ('max_logical_replication_workers = 0', 'take changes from the slots of the subscriptions',
    current_setting('max_logical_replication_workers') <> '0' and exists (select from pg_subscription where subenabled)),
  ('cron.launch_active_jobs = off', 'run the jobs of pg_cron', current_setting('cron.launch_active_jobs', true) = 'on'
    and current_setting('shared_preload_libraries') ~ '\\mpg_cron\\M')
) s (setting, harm, applies) where applies`;

interface Outward {
  readonly setting: string;
  readonly harm: string;
}

/** These settings need a restart, and must be right before the promotion. Any member may be promoted in the drill. */
export async function refuseOutwardSettings(
  { replicas }: Inspection,
  { replica, followers = [] }: Prediction,
): Promise<void> {
  const found: { readonly name: string; readonly rows: readonly Outward[] }[] = [];
  for (const name of [replica, ...followers]) {
    const conninfo = replicas.find(({ voter }) => voter.name === name)?.voter.conninfo ?? '';
    const options = { applicationName: 'pgkeeper', connectTimeoutMs: timeoutMs };
    const { rows } = await withClient(conninfo, options, (client) =>
      queryWithTimeout(client, outwardSql, [], timeoutMs),
    );
    if (rows.length > 0) found.push({ name, rows: rows as Outward[] });
  }
  if (found.length === 0) return;
  const harms = new Set(found.flatMap(({ rows }) => rows.map(({ harm }) => harm)));
  throw refused(`the drill would ${[...harms].join(', and ')}; nothing was done`, [
    ...found.map(
      ({ name, rows }) =>
        `On ${name}, run as a superuser, and then restart its server: ${rows.map(({ setting }) => `ALTER SYSTEM SET ${setting};`).join(' ')}`,
    ),
    'After the drill, undo that with ALTER SYSTEM RESET.',
  ]);
}

/** Returns the lines to print. The drill has begun, so a failure is only a warning. */
export async function disconnectDrill({ client, conninfo }: Session): Promise<readonly string[]> {
  const { rows } = await client.query<{ dbname: string }>(
    'select datname as dbname from pg_database where datallowconn and datconnlimit <> -2 order by oid',
  );
  const lines: string[] = [];
  for (const { dbname } of rows)
    await withSession(withKeywords(conninfo, { dbname }), async (session) => {
      await session.client.query('set synchronous_commit = local');
      for (const { server, reconnect } of await disconnectForeignServers(session.client))
        lines.push(
          `The foreign server ${server} is disconnected. To undo that, run in ${dbname}: ${reconnect};`,
        );
    }).catch((error: unknown) =>
      lines.push(
        `warning: foreign tables in ${dbname} may still reach production (${messageOf(error)}); run this command again as a superuser`,
      ),
    );
  return lines;
}

export async function drillEndLines(
  { client }: Session,
  { replica, followers = [] }: Prediction,
): Promise<readonly string[]> {
  const schema = await installedSchema(
    async (sql) => (await client.query<Record<string, unknown>>(sql)).rows,
  );
  const verdict = checkSchemaVersion(schema, programVersion());
  return [
    ...(verdict.kind === 'differs'
      ? [`warning: SQL objects older than 0.5.0 accept no new node in a drill; ${verdict.fix}`]
      : []),
    'After the drill, run at the first site:',
    ...[...followers.toReversed(), replica].map((name) => `  pgkeeper del-replica ${shellWord(name)}`),
  ];
}

export function drillLinesOf({ replica, promoted, received, followers = [] }: Prediction): readonly string[] {
  return [
    'This is a drill: the first site stays as it is, and never takes it for a take-over.',
    promoted
      ? `${replica} is promoted already, and will become the only node of a separate cluster.`
      : `${replica} will be promoted, and become the only node of a separate cluster. Its WAL ends at ${received}.`,
    ...(followers.length > 0
      ? [`These replicas stream from it, and join the drill: ${followers.join(', ')}.`]
      : []),
    'The servers of the drill stop protecting the first site, and need a fresh copy afterwards.',
    'Their workers run no hooks, and leave PgBouncer alone. Foreign servers get disconnected.',
  ];
}
