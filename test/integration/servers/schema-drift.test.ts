/**
 * Compares src/postgres/registry/tables.ts with an installed registry. The compiler checks the list below against the
 * types, and the test checks it against the server, so neither can change alone.
 */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { type Insertable, Kysely, PostgresDialect, type Selectable } from 'kysely';
import pg from 'pg';
import type { Database, Interval } from '../../../src/postgres/registry/tables.js';
import { RegistryServers } from '../../support/registry-servers.js';

type TypeFor<T> = T extends number
  ? 'integer'
  : T extends boolean
    ? 'boolean'
    : T extends Date
      ? 'timestamp with time zone'
      : T extends string
        ? 'text' | 'bigint' | 'uuid' | 'pg_lsn'
        : T extends readonly string[]
          ? 'ARRAY'
          : T extends Interval
            ? 'interval'
            : T extends Buffer
              ? 'bytea'
              : 'jsonb';

type Column<T, C extends keyof Selectable<T>> = readonly [
  type: TypeFor<NonNullable<Selectable<T>[C]>>,
  nullable: null extends Selectable<T>[C] ? 'NULL' : 'NOT NULL',
  inserting: C extends keyof Insertable<T>
    ? undefined extends Insertable<T>[C]
      ? 'may be left out'
      : 'must be given'
    : 'never given',
];

type Described = {
  readonly [T in keyof Database]: { readonly [C in keyof Selectable<Database[T]>]: Column<Database[T], C> };
};

/** Columns in their order. */
const described: Described = {
  node_info: {
    seqno: ['integer', 'NOT NULL', 'may be left out'],
    name: ['text', 'NOT NULL', 'must be given'],
    conninfo: ['text', 'NOT NULL', 'must be given'],
    is_master: ['boolean', 'NOT NULL', 'may be left out'],
    is_nextmaster: ['boolean', 'NOT NULL', 'may be left out'],
    is_sync: ['boolean', 'NOT NULL', 'may be left out'],
  },
  witness_info: {
    seqno: ['integer', 'NOT NULL', 'may be left out'],
    name: ['text', 'NOT NULL', 'must be given'],
    conninfo: ['text', 'NOT NULL', 'must be given'],
    database: ['text', 'NOT NULL', 'must be given'],
    token: ['uuid', 'NOT NULL', 'may be left out'],
    system_identifier: ['text', 'NOT NULL', 'must be given'],
    timeline: ['integer', 'NOT NULL', 'must be given'],
    address: ['text', 'NOT NULL', 'must be given'],
  },
  replica_info: {
    seqno: ['integer', 'NOT NULL', 'may be left out'],
    name: ['text', 'NOT NULL', 'must be given'],
    conninfo: ['text', 'NOT NULL', 'must be given'],
    upstream: ['text', 'NULL', 'may be left out'],
  },
  cluster_state: {
    only_row: ['boolean', 'NOT NULL', 'may be left out'],
    epoch: ['bigint', 'NOT NULL', 'may be left out'],
    version: ['bigint', 'NOT NULL', 'may be left out'],
    promotion_id: ['uuid', 'NULL', 'may be left out'],
    promotions: ['jsonb', 'NOT NULL', 'may be left out'],
    system_identifier: ['text', 'NULL', 'may be left out'],
    master: ['text', 'NULL', 'may be left out'],
    sync_wish: ['text', 'NOT NULL', 'may be left out'],
    sync_members: ['ARRAY', 'NOT NULL', 'may be left out'],
    sync_needed: ['integer', 'NOT NULL', 'may be left out'],
    sync_wished: ['integer', 'NOT NULL', 'may be left out'],
    voters: ['jsonb', 'NOT NULL', 'may be left out'],
    nodes: ['jsonb', 'NOT NULL', 'may be left out'],
    changed_at: ['timestamp with time zone', 'NOT NULL', 'may be left out'],
  },
  events: {
    id: ['bigint', 'NOT NULL', 'may be left out'],
    at: ['timestamp with time zone', 'NOT NULL', 'may be left out'],
    epoch: ['bigint', 'NOT NULL', 'must be given'],
    node: ['text', 'NOT NULL', 'must be given'],
    code: ['text', 'NOT NULL', 'must be given'],
    sentence: ['text', 'NOT NULL', 'must be given'],
    details: ['jsonb', 'NOT NULL', 'may be left out'],
  },
  node_state: {
    name: ['text', 'NOT NULL', 'must be given'],
    state: ['text', 'NOT NULL', 'must be given'],
    since: ['timestamp with time zone', 'NOT NULL', 'may be left out'],
    reported_at: ['timestamp with time zone', 'NOT NULL', 'may be left out'],
  },
  requests: {
    id: ['bigint', 'NOT NULL', 'may be left out'],
    kind: ['text', 'NOT NULL', 'must be given'],
    target: ['text', 'NULL', 'may be left out'],
    options: ['jsonb', 'NOT NULL', 'may be left out'],
    state: ['text', 'NOT NULL', 'may be left out'],
    reason: ['text', 'NOT NULL', 'may be left out'],
    epoch: ['bigint', 'NOT NULL', 'must be given'],
    asked_at: ['timestamp with time zone', 'NOT NULL', 'may be left out'],
    changed_at: ['timestamp with time zone', 'NOT NULL', 'may be left out'],
  },
  node_plan: {
    name: ['text', 'NOT NULL', 'must be given'],
    maintenance: ['boolean', 'NOT NULL', 'may be left out'],
    priority: ['integer', 'NULL', 'may be left out'],
  },
  replication_hosts: {
    name: ['text', 'NOT NULL', 'must be given'],
    host: ['text', 'NULL', 'may be left out'],
    former_host: ['text', 'NULL', 'may be left out'],
  },
  zones: { name: ['text', 'NOT NULL', 'must be given'], zone: ['text', 'NOT NULL', 'must be given'] },
  cluster_plan: {
    only_row: ['boolean', 'NOT NULL', 'may be left out'],
    pause: ['text', 'NOT NULL', 'may be left out'],
  },
  status: {
    name: ['text', 'NOT NULL', 'never given'],
    role: ['text', 'NOT NULL', 'never given'],
    state: ['text', 'NOT NULL', 'never given'],
    is_nextmaster: ['boolean', 'NOT NULL', 'never given'],
    is_sync: ['boolean', 'NOT NULL', 'never given'],
    timeline: ['integer', 'NULL', 'never given'],
    lsn: ['pg_lsn', 'NULL', 'never given'],
    lag_bytes: ['bigint', 'NULL', 'never given'],
    since: ['timestamp with time zone', 'NULL', 'never given'],
    lease: ['text', 'NULL', 'never given'],
    address: ['text', 'NULL', 'never given'],
    paused: ['boolean', 'NOT NULL', 'never given'],
    maintenance: ['boolean', 'NOT NULL', 'never given'],
    confirms_commits: ['boolean', 'NOT NULL', 'never given'],
  },
  health: {
    master: ['text', 'NULL', 'never given'],
    can_fail_over: ['boolean', 'NULL', 'never given'],
    next_master: ['text', 'NULL', 'never given'],
    reason: ['text', 'NULL', 'never given'],
  },
  findings: {
    severity: ['text', 'NOT NULL', 'never given'],
    node: ['text', 'NULL', 'never given'],
    topic: ['text', 'NOT NULL', 'never given'],
    message: ['text', 'NOT NULL', 'never given'],
    fix: ['text', 'NOT NULL', 'never given'],
  },
  backups: {
    started_at: ['timestamp with time zone', 'NOT NULL', 'must be given'],
    ended_at: ['timestamp with time zone', 'NULL', 'may be left out'],
    node: ['text', 'NOT NULL', 'must be given'],
    type: ['text', 'NOT NULL', 'must be given'],
    state: ['text', 'NOT NULL', 'may be left out'],
    detail: ['text', 'NOT NULL', 'may be left out'],
    system_identifier: ['bigint', 'NOT NULL', 'must be given'],
  },
  backup_requests: {
    type: ['text', 'NOT NULL', 'must be given'],
    asked_at: ['timestamp with time zone', 'NOT NULL', 'must be given'],
  },
  restore_tests: {
    started_at: ['timestamp with time zone', 'NOT NULL', 'may be left out'],
    ended_at: ['timestamp with time zone', 'NULL', 'may be left out'],
    duration: ['interval', 'NULL', 'may be left out'],
    node: ['text', 'NOT NULL', 'must be given'],
    state: ['text', 'NOT NULL', 'may be left out'],
    backup: ['text', 'NULL', 'may be left out'],
    detail: ['text', 'NOT NULL', 'may be left out'],
    changed_at: ['timestamp with time zone', 'NOT NULL', 'may be left out'],
    system_identifier: ['bigint', 'NOT NULL', 'must be given'],
  },
  rebuilds: {
    name: ['text', 'NOT NULL', 'must be given'],
    state: ['text', 'NOT NULL', 'may be left out'],
    detail: ['text', 'NOT NULL', 'may be left out'],
    promotion_id: ['uuid', 'NULL', 'may be left out'],
    asked_at: ['timestamp with time zone', 'NOT NULL', 'may be left out'],
    changed_at: ['timestamp with time zone', 'NOT NULL', 'may be left out'],
  },
  repl_status: {
    name: ['text', 'NOT NULL', 'never given'],
    state: ['text', 'NOT NULL', 'never given'],
    replication_lag: ['bigint', 'NULL', 'never given'],
    apply_lag: ['bigint', 'NULL', 'never given'],
    time_lag: ['interval', 'NULL', 'never given'],
  },
  settings: {
    name: ['text', 'NOT NULL', 'must be given'],
    value: ['text', 'NULL', 'may be left out'],
    set_at: ['timestamp with time zone', 'NOT NULL', 'must be given'],
    set_by: ['text', 'NOT NULL', 'must be given'],
    system_identifier: ['text', 'NULL', 'may be left out'],
  },
  upgrade: {
    id: ['text', 'NOT NULL', 'must be given'],
    plan: ['jsonb', 'NOT NULL', 'must be given'],
    pending: ['ARRAY', 'NULL', 'may be left out'],
    problem: ['text', 'NULL', 'may be left out'],
  },
  settings_trial: {
    id: ['text', 'NOT NULL', 'must be given'],
    changes: ['jsonb', 'NOT NULL', 'must be given'],
  },
  hba: {
    stage: ['text', 'NOT NULL', 'must be given'],
    rules: ['bytea', 'NOT NULL', 'must be given'],
    set_at: ['timestamp with time zone', 'NOT NULL', 'must be given'],
    set_by: ['text', 'NOT NULL', 'must be given'],
    system_identifier: ['text', 'NULL', 'may be left out'],
  },
  lag_samples: {
    id: ['bigint', 'NOT NULL', 'may be left out'],
    at: ['timestamp with time zone', 'NOT NULL', 'must be given'],
    master: ['text', 'NOT NULL', 'must be given'],
    name: ['text', 'NOT NULL', 'must be given'],
    state: ['text', 'NOT NULL', 'must be given'],
    replication_lag: ['bigint', 'NULL', 'may be left out'],
    apply_lag: ['bigint', 'NULL', 'may be left out'],
    time_lag: ['interval', 'NULL', 'may be left out'],
  },
  lag_history: {
    at: ['timestamp with time zone', 'NOT NULL', 'never given'],
    master: ['text', 'NOT NULL', 'never given'],
    name: ['text', 'NOT NULL', 'never given'],
    state: ['text', 'NOT NULL', 'never given'],
    replication_lag: ['bigint', 'NULL', 'never given'],
    apply_lag: ['bigint', 'NULL', 'never given'],
    time_lag: ['interval', 'NULL', 'never given'],
  },
  history: {
    at: ['timestamp with time zone', 'NOT NULL', 'never given'],
    epoch: ['bigint', 'NOT NULL', 'never given'],
    old_master: ['text', 'NULL', 'never given'],
    new_master: ['text', 'NOT NULL', 'never given'],
    reason: ['text', 'NULL', 'never given'],
    downtime: ['interval', 'NULL', 'never given'],
    timeline: ['integer', 'NULL', 'never given'],
    lsn: ['pg_lsn', 'NULL', 'never given'],
    first_event: ['bigint', 'NOT NULL', 'never given'],
    last_event: ['bigint', 'NOT NULL', 'never given'],
  },
};
const tables = Object.keys(described) as readonly (keyof Database)[];

describe('the types of the registry', { concurrency: false }, () => {
  const servers = new RegistryServers();
  before(() => servers.create(['n1']));
  after(() => servers.remove());

  test('cover every table and view', async () => {
    const rows = await servers.master.query<{ table_name: string }>(
      `select table_name from information_schema.tables where table_schema = 'pgkeeper' order by 1`,
    );
    assert.deepEqual(
      rows.map((row) => row.table_name),
      [...tables].sort(),
    );
  });

  for (const table of tables) {
    test(`describe the columns of ${table}`, async () => {
      const rows = await servers.master.query<{ name: string; column: readonly string[] }>(
        `select c.column_name as name, array[c.data_type::text,
           case when t.table_type = 'VIEW' then $2::jsonb -> c.column_name ->> 1 when c.is_nullable = 'YES' then 'NULL' else 'NOT NULL' end,
           case when t.table_type = 'VIEW' then 'never given'
                when c.is_nullable = 'YES' or c.column_default is not null or c.is_identity = 'YES' then 'may be left out'
                else 'must be given' end] as column
         from information_schema.columns c join information_schema.tables t using (table_schema, table_name)
         where table_schema = 'pgkeeper' and table_name = $1 order by c.ordinal_position`,
        [table, JSON.stringify(described[table])],
      );
      assert.deepEqual(
        rows.map((row) => [row.name, ...row.column]),
        Object.entries<readonly string[]>(described[table]).map(([name, column]) => [name, ...column]),
      );
    });
  }

  test('match what a query returns', async () => {
    const conninfo = servers.master.conninfo();
    await servers.add('n1', conninfo);
    const { host, port } = servers.master;
    const pool = new pg.Pool({ host, port, user: 'postgres', database: 'postgres', max: 1 });
    const db = new Kysely<Database>({ dialect: new PostgresDialect({ pool }) }).withSchema('pgkeeper');
    try {
      const node = await db.selectFrom('node_info').selectAll().executeTakeFirstOrThrow();
      assert.equal(typeof node.seqno, 'number');
      const state = await db.selectFrom('cluster_state').selectAll().executeTakeFirstOrThrow();
      assert.equal(state.epoch, '1');
      assert.ok(state.changed_at instanceof Date);
      assert.deepEqual(state.sync_members, []);
      const voter = { name: 'n1', kind: 'node', conninfo, database: 'postgres', seqno: node.seqno };
      assert.deepEqual(state.voters, [voter]);
      const event = await db.selectFrom('events').selectAll().executeTakeFirstOrThrow();
      assert.equal(event.id, '1');
      assert.deepEqual(event.details, { version: 1, nodes: 1 });
      const status = await db.selectFrom('status').selectAll().executeTakeFirstOrThrow();
      assert.equal(status.role, 'master');
      assert.match(status.lsn ?? '', /^[0-9A-F]+\/[0-9A-F]+$/);
      assert.equal(status.lag_bytes, '0');
      assert.equal(status.timeline, 1);
      const lags = await db.selectFrom('repl_status').selectAll().executeTakeFirstOrThrow();
      assert.deepEqual([lags.state, lags.replication_lag, lags.apply_lag], ['master', '0', '0']);
      assert.equal(lags.time_lag?.toPostgres(), '0');
    } finally {
      await db.destroy();
    }
  });
});
