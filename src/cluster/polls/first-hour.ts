/** A new cluster has one node and then two, until its third host has joined. With host_setup, that is planned work for an hour. */

import type pg from 'pg';
import { queryWithTimeout } from '../../postgres/client/connect.js';

const timeoutMs = 2000;

/**
 * The set-up begins with the registration of the first node, also after a restore, and ends with that of a third voter.
 * Only the newest events are read, so the cost does not grow with the size of the table.
 */
const leftSql = `select extract(epoch from least(at - now(), '0') + interval '1 hour')::float8 * 1000 as ms
  from (select at, details from (select * from pgkeeper.events order by id desc limit 2000) newest
    where code = 'witness-added' or code in ('node-added', 'made-node') and details ->> 'nodes' <> '2'
    order by id desc limit 1) last
  where details ->> 'nodes' = '1' and at > now() - interval '1 hour'
    and current_setting('pg_keeper.host_setup', true) ~* 'pool|backups'`;

/** How long the set-up may still take. 0 once it has ended. */
export async function readSetupLeftMs(client: pg.Client): Promise<number> {
  const { rows } = await queryWithTimeout(client, leftSql, [], timeoutMs);
  return (rows[0] as { readonly ms: number } | undefined)?.ms ?? 0;
}
