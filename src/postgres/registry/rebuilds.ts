/** The table pgkeeper.rebuilds. All of this runs on the master. */
import type pg from 'pg';
import { queryRows } from './cluster-settings.js';

export interface RebuildReport {
  readonly state: 'asked' | 'running' | 'done' | 'failed' | 'refused' | 'expired';
  readonly detail: string;
}

/** The name by which functions/check_rebuild.sql knows a worker that takes requests. */
export const sessionOnMasterName = (node: string): string => `pgkeeper upkeep ${node}`.slice(0, 63);

const isRecentSql = `changed_at > clock_timestamp() - interval '1 min'`;
/** Commits may be waiting for the standby that is being rebuilt. */
const localCommitSql = `set_config('synchronous_commit', 'local', true)`;

/** False with the objects of an older release, or without the grants. Asking logs no error in the server. */
export async function canUseRebuilds(client: pg.Client): Promise<boolean> {
  const sql = `select where has_table_privilege(to_regclass('pgkeeper.rebuilds'), 'update')`;
  return (await queryRows(client, sql)).length > 0;
}

/**
 * Takes the node's request, and returns true if it is to be carried out. A row that is running already was left by an
 * earlier worker. A failover can lose this update, so the next master lets the request expire.
 */
export async function claimRebuild(client: pg.Client, node: string): Promise<boolean> {
  const sql = `update pgkeeper.rebuilds r set changed_at = clock_timestamp(),
      state = case when state = 'running' then 'failed'
        when r.${isRecentSql} and r.promotion_id = c.promotion_id then 'running' else 'expired' end,
      detail = case when state = 'running' then 'its worker was restarted' else '' end
    from pgkeeper.cluster_state c where name = $1 and state in ('asked', 'running') returning state, ${localCommitSql}`;
  return (await queryRows<RebuildReport>(client, sql, [node]))[0]?.state === 'running';
}

export async function reportRebuild(
  client: pg.Client,
  node: string,
  { state, detail }: RebuildReport,
): Promise<void> {
  const sql = `update pgkeeper.rebuilds set state = $2, detail = $3, changed_at = clock_timestamp()
    where name = $1 and state in ('running', 'expired') returning ${localCommitSql}`;
  await queryRows(client, sql, [node, state, detail.replace(/[^ -~]/g, '?')]);
}

/** An open request that nobody works on reads as expired. */
export async function readRebuild(client: pg.Client, node: string): Promise<RebuildReport | null> {
  const sql = `select case when state in ('asked', 'running') and not ${isRecentSql} then 'expired' else state end as state, detail
    from pgkeeper.rebuilds where name = $1`;
  return (await queryRows<RebuildReport>(client, sql, [node]))[0] ?? null;
}

/** For readers of the table. A worker that was only cut off still stores its outcome. A node that has become master never takes its request. */
export async function expireRebuilds(client: pg.Client): Promise<void> {
  const sql = `update pgkeeper.rebuilds set state = 'expired' where state in ('asked', 'running')
    and (not ${isRecentSql} or name = (select master from pgkeeper.cluster_state)) returning ${localCommitSql}`;
  if (await canUseRebuilds(client)) await queryRows(client, sql);
}

export async function runningRebuilds(client: pg.Client): Promise<readonly string[]> {
  if (!(await canUseRebuilds(client))) return [];
  const sql = `select name from pgkeeper.rebuilds where state = 'running' and ${isRecentSql}`;
  return (await queryRows<{ name: string }>(client, sql)).map(({ name }) => name);
}
