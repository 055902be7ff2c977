/** Finds the publications that include pgkeeper's tables. */

import type pg from 'pg';
import { about, type Finding } from '../cluster/diagnosis/finding.js';
import { formatFirstItems } from '../cluster/diagnosis/moves/loss.js';
import { unreadFinding } from '../cluster/diagnosis/unread.js';
import { readFailureOf } from '../cluster/polls/read-failure.js';
import { factsSession } from '../cluster/polls/server-facts.js';
import { queryWithTimeout } from '../postgres/client/connect.js';
import { poolRole } from '../postgres/upkeep/pool-login.js';

interface Publication {
  /** Quoted for SQL. */
  readonly name: string;
  readonly tables: readonly string[];
}

const conninfos = 'the conninfos with any password in them';
const secrets: Readonly<Record<string, string>> = {
  'pgkeeper.node_info': conninfos,
  'pgkeeper.witness_info': conninfos,
  'pgkeeper.replica_info': conninfos,
  'pgkeeper.cluster_state': conninfos,
  'pgkeeper.settings': 'the settings',
  'pgkeeper.hba': 'the client rules',
  [`${poolRole}.secret`]: "the pool's password",
  'pgkeeper_tls.authority': "the key of the cluster's CA",
};

/**
 * The view pg_publication_tables may wait for a lock on a user's table, so this reads the catalogs. A table that a
 * publication of all tables lists is an exception to it.
 */
async function readPublications(client: pg.Client): Promise<readonly Publication[]> {
  const ask = async (sql: string) =>
    (await queryWithTimeout(client, sql, [], factsSession.connectTimeoutMs)).rows;
  const hasSchemas =
    (await ask(`select where to_regclass('pg_publication_namespace') is not null`)).length > 0;
  return ask(`select quote_ident(pubname) as name, array_agg(nspname || '.' || relname order by nspname, relname) as tables
    from pg_publication p, pg_class c join pg_namespace n on n.oid = c.relnamespace
    where nspname in ('pgkeeper', '${poolRole}', 'pgkeeper_tls') and relkind = 'r' and relpersistence = 'p'
      and (puballtables <> exists (select from pg_publication_rel where prpubid = p.oid and prrelid = c.oid)
        ${hasSchemas ? 'or exists (select from pg_publication_namespace where pnpubid = p.oid and pnnspid = n.oid)' : ''})
    group by pubname order by pubname`);
}

function findingOf({ name, tables }: Publication): Finding {
  const exposed = [...new Set(tables.flatMap((table) => secrets[table] ?? []))];
  const exposure = exposed.length === 0 ? '' : `; it exposes ${exposed.join(', ')}`;
  const text = `the publication ${name} includes pgkeeper's tables, whose rows conflict with those of a subscriber that runs pgkeeper: ${formatFirstItems(tables)}${exposure}`;
  const fix = 'publish only your own tables or schemas (docs/logical-replication.md)';
  return about('warning', null, 'publications', text, fix);
}

/** `client` is in the registry's database on `node`. */
export function publicationFindings(node: string, client: pg.Client): Promise<readonly Finding[]> {
  return readPublications(client).then(
    (found) => found.map(findingOf),
    (error: unknown) => [unreadFinding({ ...readFailureOf(error), node, what: 'the publications' })],
  );
}
