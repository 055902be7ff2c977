/** Finds collations whose library has changed on the master since the indexes were built. */

import pg from 'pg';
import { type Finding, faultAbout } from '../cluster/diagnosis/finding.js';
import { unreadFinding } from '../cluster/diagnosis/unread.js';
import { masterOf, nodeOf } from '../cluster/polls/cluster-poll.js';
import { type MoveFacts, searchTimeoutsMs } from '../cluster/polls/move-facts.js';
import { readFailureOf } from '../cluster/polls/read-failure.js';
import {
  type Collation,
  changedCollationsSql,
  refreshCommands,
  reindexCommands,
  type TextIndex,
  textIndexesSql,
  usesAny,
  versionChangeText,
} from '../cluster/polls/text-indexes.js';
import { withKeywords } from '../core/formats/conninfo.js';
import { majorOfNumber, since } from '../core/formats/postgres-versions.js';
import { queryWithTimeout, withClient } from '../postgres/client/connect.js';
import { withReusedClient } from '../postgres/client/reused-sessions.js';

type Changed = Collation & { readonly actual: string };

/** A session in a template would block CREATE DATABASE, so only a database with a mismatch gets one there. */
const databasesSql = (
  actual: string,
): string => `select datname as name, not datistemplate as "isOpen", changed from pg_database d,
  lateral (select json_agg(json_build_object('oid', '100', 'name', null, 'actual', actual, 'version', j ->> 'datcollversion',
      'locale', coalesce(j ->> 'datlocale', j ->> 'daticulocale', datcollate))) as changed
    from to_jsonb(d) j, lateral (select ${actual} as actual) a where j ->> 'datcollversion' <> actual) c
  where datallowconn and datconnlimit <> -2 order by changed is null, datname`;

export async function collationFindings({ cluster, contents }: MoveFacts): Promise<readonly Finding[]> {
  const sound = new Set(contents?.databases.flatMap((one) => (one.hasSoundCollations ? one.name : [])));
  const [poll, master] = [masterOf(cluster), nodeOf(cluster, cluster.registry.master)?.voter];
  if (poll === null || master === undefined) return [];
  const until = performance.now() + searchTimeoutsMs.thorough;
  const findings: Finding[] = [];
  // Other findings name a server or a database that does not open.
  const read = async <Row>(conninfo: string, sql: string): Promise<readonly Row[] | null> => {
    const leftMs = until - performance.now();
    const session = { applicationName: 'pgkeeper', connectTimeoutMs: leftMs };
    const rowsOf = async (client: pg.Client): Promise<Row[]> => {
      try {
        return (await queryWithTimeout(client, sql, [], leftMs)).rows;
      } catch (error) {
        const what = `the collations of the database "${client.database}"`;
        findings.push(unreadFinding({ ...readFailureOf(error), node: master.name, what }));
        throw error;
      }
    };
    // No session stays in another database, where it would hold up CREATE DATABASE or DROP DATABASE.
    const withOne = conninfo === master.conninfo ? withReusedClient : withClient;
    return leftMs <= 0 ? null : withOne(conninfo, session, rowsOf).catch(() => null);
  };
  const actual =
    majorOfNumber(poll.serverVersion) >= since.databaseCollationVersions
      ? 'pg_database_collation_actual_version(d.oid)'
      : 'null::text';
  type Database = { name: string; isOpen: boolean; changed: readonly Changed[] | null };
  for (const database of (await read<Database>(master.conninfo, databasesSql(actual))) ?? []) {
    const there = withKeywords(master.conninfo, { dbname: database.name });
    const named =
      database.isOpen && !sound.has(database.name) ? await read<Changed>(there, changedCollationsSql) : null;
    const changed = [...(database.changed ?? []), ...(named ?? [])];
    if (changed.length > 0)
      findings.push(
        findingOf(master.name, database.name, changed, await read<TextIndex>(there, textIndexesSql)),
      );
  }
  return findings;
}

function findingOf(
  node: string,
  name: string,
  changed: readonly Changed[],
  indexes: readonly TextIndex[] | null,
): Finding {
  const database = pg.escapeIdentifier(name);
  const changes = changed.map((one) => versionChangeText(one, one.actual)).join(', and ');
  const rebuilds =
    indexes === null
      ? [`REINDEX DATABASE ${database};`]
      : reindexCommands(
          database,
          indexes.filter((index) => usesAny(index, changed)),
        );
  return faultAbout(
    node,
    'collations',
    `the database ${name} has a collation version mismatch, so its indexes on text may miss rows: the library has changed ${changes}`,
    [
      `run this as a superuser in the database ${name}:`,
      ...rebuilds,
      ...refreshCommands(database, changed),
    ].join('\n'),
  );
}
