/**
 * Carries subscriptions over from a version before 17, whose tables and position pg_upgrade does not keep. Without
 * its tables a subscription discards what it receives, and a refresh copies all rows a second time.
 */
import { statSync } from 'node:fs';
import { join } from 'node:path';
import pg from 'pg';
import { withKeywords } from '../../core/formats/conninfo.js';
import { since } from '../../core/formats/postgres-versions.js';
import { queryWithTimeout, withClient } from '../../postgres/client/connect.js';
import { replaceFileAsync } from '../../process/files/durable-async.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { oldIn } from './folders.js';
import { privateSession, type Workspace, withPrivateServer } from './private-server.js';

interface Subscription {
  readonly database: string;
  readonly name: string;
  readonly isEnabled: boolean;
  /** The publisher's LSN up to which changes are applied. Null before the first change. */
  readonly position: string | null;
  /** The rows of pg_subscription_rel. pg_upgrade keeps the OIDs of tables, but not those of subscriptions. */
  readonly tables: readonly (readonly [oid: string, state: string, lsn: string | null])[];
}

/** A table that is being copied has a slot and an origin of its own, which cannot be carried over. */
export const copiedTablesSql = `select format('the subscription "%s" in the database %s is still copying %s', s.subname,
    current_database(), string_agg(r.srrelid::regclass::text, ', ' order by r.srrelid))
    || '; let the copy end, or drop the subscription' as problem
  from pg_subscription_rel r join pg_subscription s on s.oid = r.srsubid where r.srsubstate not in ('i', 'r') group by s.subname`;

const databasesSql = 'select distinct datname from pg_subscription s join pg_database d on d.oid = s.subdbid';

const subscriptionsSql = `select current_database() as database, subname as name, subenabled as "isEnabled",
    (select nullif(remote_lsn, '0/0') from pg_replication_origin_status where external_id = 'pg_' || s.oid) as position,
    (select coalesce(json_agg(json_build_array(srrelid::text, srsubstate, srsublsn)), '[]') from pg_subscription_rel
      where srsubid = s.oid) as tables
  from pg_subscription s join pg_database d on d.oid = s.subdbid where d.datname = current_database()`;

const savedIn = ({ folder }: Workspace): string => join(folder, 'subscriptions.json');

async function rowsOf<Row>(client: pg.Client, sql: string): Promise<Row[]> {
  return (await queryWithTimeout(client, sql, [], 600_000)).rows;
}

/** Call it after the old server's last shutdown, because the position moves until then. */
export async function saveSubscriptions(workspace: Workspace, oldBin: string, major: number): Promise<void> {
  const cluster = oldIn(workspace.folder);
  // An empty file of pg_subscription spares most clusters this start, during which clients cannot write.
  const hasNone = statSync(join(cluster, 'global', '6100'), { throwIfNoEntry: false })?.size === 0;
  if (major >= since.upgradeKeepsSubscriptions || hasNone) return;
  const found: Subscription[] = [];
  const read = async (client: pg.Client): Promise<void> => {
    const [copied] = await rowsOf<{ problem: string }>(client, copiedTablesSql);
    if (copied !== undefined) throw new Error(copied.problem);
    found.push(...(await rowsOf<Subscription>(client, subscriptionsSql)));
  };
  const server = { cluster, bin: oldBin, options: ['-b'] };
  await withPrivateServer(workspace, server, 'template1', async (client, conninfo) => {
    for (const { datname } of await rowsOf<{ datname: string }>(client, databasesSql))
      await withClient(withKeywords(conninfo, { dbname: datname }), privateSession, read);
  });
  await replaceFileAsync(savedIn(workspace), JSON.stringify(found));
}

/**
 * Call it before any subscription can run. A second call changes nothing. It returns warnings and never throws,
 * because the upgrade cannot go back any more.
 */
export async function restoreSubscriptions(
  workspace: Workspace,
  conninfo: string,
): Promise<readonly string[]> {
  const warnings: string[] = [];
  for (const subscription of JSON.parse(
    readFileOrEmpty(savedIn(workspace)) || '[]',
  ) as readonly Subscription[]) {
    const { database, name } = subscription;
    const left = [...statementsFor(subscription)];
    await withClient(withKeywords(conninfo, { dbname: database }), privateSession, async (client) => {
      for (; left[0] !== undefined; left.shift()) await rowsOf(client, left[0]);
    }).catch((error: unknown) => {
      const text = `the subscription "${name}" is left disabled: ${maskedMessageOf(error)}. Repair that. Then, instead of a refresh, run this as a superuser in the database ${database}:`;
      warnings.push([text, ...left.map((statement) => `${statement};`)].join('\n  '));
    });
  }
  return warnings;
}

function statementsFor({ name, isEnabled, position, tables }: Subscription): readonly string[] {
  const oid = `(SELECT s.oid FROM pg_subscription s JOIN pg_database d ON d.oid = s.subdbid WHERE datname = current_database() AND subname = ${pg.escapeLiteral(name)})`;
  return [
    `DELETE FROM pg_subscription_rel WHERE srsubid = ${oid}; INSERT INTO pg_subscription_rel (srsubid, srrelid, srsubstate, srsublsn) ` +
      `SELECT ${oid}, (t ->> 0)::oid, (t ->> 1)::"char", (t ->> 2)::pg_lsn FROM json_array_elements(${pg.escapeLiteral(JSON.stringify(tables))}) t`,
    ...(position === null ? [] : [`SELECT pg_replication_origin_advance('pg_' || ${oid}, '${position}')`]),
    ...(isEnabled ? [`ALTER SUBSCRIPTION ${pg.escapeIdentifier(name)} ENABLE`] : []),
  ];
}
