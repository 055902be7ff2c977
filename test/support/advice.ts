/** Asks `explain` and `check` on a real cluster, follows their advice, and sets up what they have to find. */

import assert from 'node:assert/strict';
import type pg from 'pg';
import type { Explanation } from '../../src/cli/commands/explain.js';
import type { Finding, WithMendKey } from '../../src/cluster/diagnosis/finding.js';
import { keeperRole, type TestCluster, type TestNode } from '../../src/testbed/cluster.js';
import { until } from '../../src/testbed/until.js';
import { pgkeeper } from './command-line.js';
import { parsed } from './outcomes.js';

export async function forecastOn({ server }: TestNode): Promise<Explanation> {
  return parsed<Explanation>(await pgkeeper(['explain', '--json', '-d', server.conninfo(keeperRole)]));
}

export async function findingsOn({ server }: TestNode): Promise<readonly WithMendKey<Finding>[]> {
  const { out, err } = await pgkeeper(['check', '--json', '-d', server.conninfo(keeperRole)]);
  assert.notEqual(out, '', err);
  return (JSON.parse(out) as { findings: WithMendKey<Finding>[] }).findings;
}

/** Runs the statements of each line of `advice` on the node that the line names, as an operator would. */
export async function followAdvice(cluster: TestCluster, advice: string | null): Promise<void> {
  for (const line of (advice ?? '').split('\n')) {
    const [, name, sql] = /^on ([^\s,:]+)[^:]*: (.*);$/.exec(line) ?? [];
    assert.ok(name !== undefined && sql !== undefined, `no statement in the advice "${line}"`);
    for (const statement of sql.split(';')) await cluster.node(name).server.query(statement);
  }
}

export interface OpenSession {
  readonly client: pg.Client;
  readonly pid: number;
}

/** A session that has run `sql` and stays open. The caller, or the end of the server, ends it. */
export async function sessionAfter(
  { server }: TestNode,
  sql: string,
  user = 'postgres',
  database = 'postgres',
): Promise<OpenSession> {
  const client = await server.connect(user, database);
  const { rows } = await client.query<{ pid: number }>('select pg_backend_pid() as pid');
  await client.query(sql);
  return { client, pid: rows[0]?.pid ?? 0 };
}

/** `event`: a wait_event of the startup process. */
/** `event` is a regular expression. */
export async function untilReplayWaits({ name, server }: TestNode, event: string): Promise<void> {
  const sql = `select from pg_stat_activity where backend_type = 'startup' and wait_event ~ $1`;
  await until(
    `replay on ${name} waits for ${event}`,
    async () => (await server.poll(sql, [`^(${event})$`])).length > 0,
  );
}

export async function untilReplayed(master: TestNode, standby: TestNode): Promise<void> {
  const [end] = await master.server.query<{ lsn: string }>('select pg_current_wal_insert_lsn() as lsn');
  const sql = 'select where pg_last_wal_replay_lsn() >= $1';
  await until(
    `${standby.name} has replayed`,
    async () => (await standby.server.poll(sql, [end?.lsn])).length > 0,
  );
}

/** A superuser reads a table on each standby, and the master alters it. Needs max_standby_streaming_delay = -1. */
export async function blockReplay(
  master: TestNode,
  standbys: readonly TestNode[],
): Promise<readonly OpenSession[]> {
  await master.server.query('drop table if exists report; create table report (id int)');
  const sessions: OpenSession[] = [];
  for (const standby of standbys) {
    await untilReplayed(master, standby);
    sessions.push(
      await sessionAfter(standby, `set application_name = 'nightly report'; begin; select from report`),
    );
  }
  await master.server.query('alter table report add column note text');
  for (const standby of standbys) await untilReplayWaits(standby, 'relation');
  return sessions;
}
