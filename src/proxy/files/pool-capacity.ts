/** How many sessions the pools may open on the master, and how many it has for them. */

import type pg from 'pg';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import { show } from '../../postgres/upkeep/pool-console.js';
import { poolRole } from '../../postgres/upkeep/pool-login.js';
import { ofWorkers } from './pool-limits.js';

export interface Capacity {
  readonly maxConnections: number;
  /** Without those of superusers and workers. */
  readonly available: number;
  readonly databases: readonly string[];
}

export async function readCapacity(client: pg.Client, nodes: number): Promise<Capacity> {
  const sql = `select current_setting('max_connections')::int as max,
    current_setting('superuser_reserved_connections')::int + coalesce(current_setting('reserved_connections', true)::int, 0) as reserved,
    array(select datname::text from pg_database where datallowconn and not datistemplate) as databases`;
  const [{ max, reserved, databases }] = (await queryWithTimeout(client, sql, [], 5000)).rows;
  return {
    maxConnections: max,
    available: max - reserved - (ofWorkers.perNode * nodes + ofWorkers.more),
    databases,
  };
}

/** For a pool whose sessions HAProxy does not limit. Without a cap, each role that has used a database counts. */
export async function maxSessionsOf(login: string, { databases }: Capacity): Promise<number> {
  const settings = await show<{ key: string; value: string }>(login, 'CONFIG');
  const setting = (name: string): number => Number(settings.find(({ key }) => key === name)?.value ?? 0);
  const pools = await show<{ database: string; user: string }>(login, 'POOLS');
  const rolesIn = (name: string): number =>
    pools.filter(({ database, user }) => database === name && user !== poolRole).length;
  const maxIn = (name: string): number =>
    setting('max_db_connections') || setting('default_pool_size') * Math.max(1, rolesIn(name));
  return databases.reduce((sum, name) => sum + maxIn(name), 0);
}
