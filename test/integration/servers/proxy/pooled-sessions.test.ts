/** What the module does for a pool's clients, in the cases that pool-differential cannot make. One session serves all clients. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { after, afterEach, before, describe, test } from 'node:test';
import { promisify } from 'node:util';
import pg from 'pg';
import postgres from 'postgres';
import { trackedParameters } from '../../../../src/proxy/files/pool-session.js';
import { until } from '../../../../src/testbed/until.js';
import { makeCertificates } from '../../../support/certificates.js';
import { installation, isRefusal, PooledServer, whyNoPooledServer } from '../../../support/pooled-server.js';

describe('a pooled session', { skip: whyNoPooledServer, concurrency: false }, () => {
  const pool = new PooledServer();
  const open: { end(): unknown }[] = [];
  let admin: pg.Client;
  let names = 0;

  const kept = <T extends { end(): unknown }>(one: T): T => {
    open.push(one);
    return one;
  };
  const client = async (config: pg.ClientConfig = {}) => kept(await pool.pooled(config));
  const wire = async () => {
    const one = await pool.wire();
    kept(one.connection);
    return one;
  };
  const value = async (one: pg.Client, text: string, name?: string) =>
    (await one.query({ text, rowMode: 'array', ...(name && { name }) })).rows[0]?.[0];
  /** As a driver that prepares each statement anew. */
  const prepared = (one: pg.Client, text: string) => value(one, text, `s${names++}`);
  const setting = (one: pg.Client, name: string) => value(one, `select current_setting('${name}', true)`);
  const refused = (answer: Promise<unknown>, message: RegExp) =>
    assert.rejects(answer, (error: pg.DatabaseError) => {
      assert.match(error.message, message);
      assert.match(error.message, /5000/);
      return isRefusal(error as { hint: string });
    });

  before(async () => {
    // The pool has TLS to the server, as in the guide.
    makeCertificates(pool.folder);
    const file = (name: string) => join(pool.folder, name);
    await pool.create({
      settings: {
        ssl: 'on',
        ssl_cert_file: file('server.crt'),
        ssl_key_file: file('server.key'),
        max_prepared_transactions: '1',
      },
    });
    admin = await pool.direct({ user: 'postgres' });
  });
  afterEach(async () => {
    for (const one of open.splice(0)) await one.end();
    assert.doesNotMatch(pool.master.log(), /terminated by signal/);
  });
  after(async () => {
    await admin.end();
    await pool.remove();
  });

  test('is marked for good, and a direct one is left alone', async () => {
    const [pooled, direct] = [await client(), kept(await pool.direct())];
    await pooled.query("set pg_keeper.pool = ''");
    await pooled.query('discard all');
    assert.equal(await setting(pooled, 'pg_keeper.pool'), trackedParameters(['app.at_login']));
    await refused(pooled.query('listen events'), /LISTEN/);
    assert.equal(await setting(direct, 'pg_keeper.pool'), '');
    await direct.query('listen events; create temp table t (); select pg_advisory_lock(1)');
  });

  test('keeps the login settings of the first client of a new pool', async () => {
    await pool.restartPool();
    const [first, second] = [
      await client({ options: '-c search_path=a,B -c lock_timeout=3s' }),
      await client(),
    ];
    await first.query('reset all');
    assert.equal(await setting(second, 'search_path'), '"$user", public');
    assert.deepEqual(
      [await setting(first, 'search_path'), await setting(first, 'lock_timeout')],
      ['a,B', '3s'],
    );
    await second.query('SET search_path=c;');
    await second.query('reset search_path');
    assert.equal(await setting(second, 'search_path'), '"$user", public');
  });

  test('keeps tenants apart under load, and a dump disturbs nobody', async () => {
    await admin.query(`create table docs as select g::text as tenant from generate_series(0, 3) g;
      alter table docs enable row level security; grant select on docs to app;
      create function tenant() returns text immutable language plpgsql as $$ begin return current_setting('app.tenant'); end $$;
      create policy own on docs using (tenant = tenant())`);
    const work = async (tenant: string) => {
      const one = await client();
      await one.query(`set app.tenant = ${tenant}`);
      for (let i = 0; i < 100; i++) assert.equal(await value(one, 'select * from docs', 'docs'), tenant);
    };
    const login = `host=${pool.host} port=${pool.port} user=app dbname=app`;
    const dump = promisify(execFile)(join(installation.binDirectory, 'pg_dump'), ['--schema-only', login]);
    await Promise.all(['0', '1', '2', '3'].map(work));
    assert.match((await dump).stdout, /CREATE POLICY own/);
    assert.equal(await setting(await client(), 'search_path'), '"$user", public');
  });

  test('reports long settings after a result of any length', async () => {
    const one = await client({ query_timeout: 10_000 });
    for (let length = 3700; length < 4200; length += 23)
      await one.query(
        `select repeat('x', ${length}), length(set_config('app.long', repeat('${length}', 800), false))`,
      );
    await setting(await client(), 'app.long');
    assert.equal(await setting(one, 'app.long'), '4183'.repeat(800));
  });

  test('allows any number of names in SET LOCAL', async () => {
    await (await client()).query(
      "select set_config('app.name_' || g, repeat('x', 5000), true) from generate_series(1, 1000) g",
    );
    assert.equal(await setting(await client(), 'app.name_1'), null);
  });

  test('ends a client whose settings cannot be restored', async () => {
    await admin.query('create role gone; grant gone to app');
    const [one, other] = [await client(), await client()];
    await one.query('set role gone');
    await other.query('select');
    await admin.query('drop role gone');
    await assert.rejects(one.query('create table never ()'), { severity: 'FATAL' });
    assert.equal(await value(other, "select to_regclass('never')"), null);
  });

  test('gives a forged carrier only the rights of its client', async () => {
    for (const forged of [
      '-ssession_replication_role=replica;',
      '-srole=postgres;',
      '-ssession_authorization=postgres;',
      '-sapp.x=%ff;',
    ]) {
      const one = await client();
      await one.query('select');
      await assert.rejects(one.query(`SET pgk.p0='${forged}';`), /permission denied|invalid byte/, forged);
    }
    const other = await client();
    assert.deepEqual(
      [await value(other, 'select current_user'), await setting(other, 'session_replication_role')],
      ['app', 'origin'],
    );
  });

  test("lets no role set a superuser's setting of a library that loads later", async () => {
    const name = 'plpgsql.variable_conflict';
    await admin.query("create function definer() returns int security definer language sql as 'select 1'");
    const marked = kept(await pool.direct());
    await marked.query(`set ${name} = use_column`);
    await marked.query("begin; set local pg_keeper.pool = 'on'; commit");
    await marked.query('do $$ begin end $$');
    assert.equal(await setting(marked, name), 'error');

    await pool.restartPool();
    const forger = await client();
    await forger.query('select');
    await forger.query(`SET pgk.p0='-l${name}=use_column;';`);
    await assert.rejects(forger.query('do $$ begin perform definer(); end $$'), /permission denied to set/);
  });

  test('needs no memory for the commits of a procedure', async () => {
    await admin.query('grant pg_read_all_stats to app; grant select on pg_backend_memory_contexts to app');
    await admin.query('grant execute on function pg_get_backend_memory_contexts to app');
    await (await client()).query(`do $$ begin
      for i in 1..50000 loop commit; end loop;
      assert (select sum(total_bytes) from pg_backend_memory_contexts) < 20e6; end $$`);
  });

  test('refuses a commit before a foreign server commits', async () => {
    await admin.query(`create extension postgres_fdw; create table remote (n int);
      create server own foreign data wrapper postgres_fdw options (host '${pool.host}', port '${pool.master.port}', dbname 'app');
      create user mapping for app server own options (user 'postgres', password_required 'false');
      create foreign table far (n int) server own options (table_name 'remote'); grant all on far to app`);
    await refused((await client()).query('create temp table t (); insert into far values (1)'), /temporary/);
    assert.equal(await value(admin, 'select count(*)::int from remote'), 0);
  });

  test('reports a number of iterations with which libpq can hash a password', async () => {
    const one = new pg.Client({ host: pool.host, port: pool.port, user: 'app' });
    const reports = new Map<string, string>();
    one.connection.on('parameterStatus', (report) =>
      reports.set(report.parameterName, report.parameterValue),
    );
    await kept(one).connect();
    assert.equal(reports.get('scram_iterations'), '4096');
  });

  test("runs no statement from a login's search_path with the last client's settings", async () => {
    for (const path of [
      'public;create\\ table\\ stolen()',
      'tenant--1',
      'public;create\\ table\\ stolen()--',
    ]) {
      await (await client()).query("set app.secret = 'x'");
      const smuggler = await client({ options: `-c search_path=${path}` });
      await assert.rejects(smuggler.query('select'), { severity: 'FATAL' }, path);
    }
    assert.equal(await value(admin, "select to_regclass('stolen')"), null);
  });

  test("does not let one client's timeouts end another", async () => {
    const [hasty, other] = [await client(), await client()];
    await hasty.query("set idle_session_timeout = '10ms'");
    const pid = await value(hasty, 'select pg_backend_pid()');
    await admin.query('select pg_sleep(0.1)');
    await hasty.query("set statement_timeout = '200ms'");
    assert.equal(await value(other, 'select pg_backend_pid() from pg_sleep(0.3)'), pid);
    await assert.rejects(hasty.query('select pg_sleep(5)'), { code: '57014' });
  });

  test("follows the operator's default_transaction_read_only", async () => {
    const one = await client();
    for (const wanted of ['on', 'off']) {
      await pool.master.changeSettings({ default_transaction_read_only: wanted });
      await until(`it is ${wanted}`, async () => (await setting(one, 'transaction_read_only')) === wanted);
      assert.equal(await setting(await client(), 'transaction_read_only'), wanted);
      const writer = await client({ options: '-c default_transaction_read_only=off' });
      assert.equal(await setting(writer, 'transaction_read_only'), 'off');
    }
  });

  test('keeps what a login trigger has set for every client', { skip: installation.major < 17 }, async () => {
    await admin.query(`create function greet() returns event_trigger security definer language plpgsql
      as $$ begin set app.site = 'east'; set log_statement = 'ddl'; end $$;
      create event trigger greet on login execute function greet()`);
    await pool.restartPool();
    const [one, other] = [await client(), await client()];
    await one.query("set app.site = 'west'");
    assert.deepEqual(
      [await setting(other, 'app.site'), await setting(other, 'log_statement')],
      ['east', 'ddl'],
    );
    await admin.query('drop event trigger greet');
    await pool.restartPool();
  });

  test('carries the settings of a library that loads later, and of a prepared transaction', async () => {
    await pool.restartPool();
    const [one, other] = [await client(), await client()];
    await one.query("begin; set plpgsql.check_asserts = off; prepare transaction 'p'");
    await other.query("commit prepared 'p'");
    await assert.rejects(other.query('do $$ begin assert false; end $$'), { code: 'P0004' });
    await one.query('do $$ begin assert false; end $$');
  });

  test('refuses the remaining state', async () => {
    const one = await client();
    await admin.query('create extension dblink');
    await refused(one.query("select dblink_connect('c', '')"), /dblink_connect/);
    await refused(one.query("set temp_buffers = '8MB'"), /temp_buffers/);
    await refused(one.query('set seed = 0.5'), /setseed/);
    await refused(one.query('prepare p as select 1'), /"p" of PREPARE/);
    await one.query('begin; prepare p as select 1; rollback');
    await refused((await client()).query('execute p'), /"p" does not exist/);
    await one.query('create materialized view m as select 1 as n; create unique index on m (n)');
    await one.query('refresh materialized view concurrently m');
  });

  test("commits after a driver's DEALLOCATE, and keeps the other clients' statements", async () => {
    const [one, other] = [await client(), await client()];
    await value(other, 'select 7', 'seven');
    await one.query('create table orders (n int); begin');
    await value(one, 'insert into orders values (1)', 'pdo_stmt_00000001');
    await one.query('DEALLOCATE pdo_stmt_00000001');
    assert.equal((await one.query('commit')).command, 'COMMIT');
    await one.query("do $$ begin execute 'deallocate all'; end $$");
    assert.equal(await value(other, 'select 7', 'seven'), 7);
    assert.equal(await value(admin, 'select n from orders'), 1);
  });

  test("gives a statement that is prepared anew the present time and a migration's columns", async () => {
    const one = await client();
    const now = "select 'now'::timestamptz::text";
    assert.notEqual(await prepared(one, now), await prepared(one, now));

    const undescribed = await wire();
    await one.query("create table posts as select 'a' as title");
    await undescribed.exchange((c) => c.parse({ name: 'all', text: 'select * from posts', types: [] }, true));
    const run = () =>
      undescribed.exchange((c) => {
        c.bind({ statement: 'all' }, true);
        c.execute({}, true);
      });
    assert.deepEqual(await run(), ['a']);
    await one.query("alter table posts add body text default 'b', drop title");
    // Drivers prepare the statement anew for an error from this routine.
    const outdated = { code: '0A000', routine: 'RevalidateCachedQuery', message: /result type.*5000/ };
    await assert.rejects(run(), outdated);
    await pool.command('RECONNECT');
    await assert.rejects(run(), outdated);
    await undescribed.exchange((c) => c.describe({ type: 'S', name: 'all' }, true));
    assert.deepEqual(await run(), ['b']);
    assert.equal(await prepared(one, 'select * from posts'), 'b');
  });

  test('gives postgres.js the right columns after a migration, on a session that is new', async () => {
    const sql = kept(postgres({ host: pool.host, port: pool.port, user: 'app', max: 1 }));
    await sql`create table people as select 1 as id`;
    const read = async () => [...(await sql`select p.*, 500 as balance from people p`)];
    assert.deepEqual([await read(), await read()].flat(), Array(2).fill({ id: 1, balance: 500 }));
    await admin.query('alter table people add logins int default 0');
    await pool.command('RECONNECT');
    assert.deepEqual([await read(), await read()].flat(), Array(2).fill({ id: 1, logins: 0, balance: 500 }));
  });

  test('refuses a shared statement whose text means something else to this client', async () => {
    const [one, other] = [await client(), await client()];
    await prepared(one, "select 'ü'");
    await other.query("set client_encoding = 'LATIN1'");
    await refused(prepared(other, "select 'ü'"), /another client_encoding/);
  });

  describe('with a driver that parses the unnamed statement in a round trip of its own', () => {
    const parse = (text: string) => (c: pg.Connection) => c.parse({ name: '', text, types: [] }, true);
    const execute = (c: pg.Connection) => {
      c.bind({}, true);
      c.execute({}, true);
    };

    test('runs each client’s own statement', async () => {
      const work = async (n: number) => {
        const one = await wire();
        for (let i = 0; i < 50; i++) {
          await one.exchange(parse(`select ${n}, ${i}`));
          assert.deepEqual(await one.exchange(execute), [`${n},${i}`]);
        }
      };
      await Promise.all([1, 2, 3].map(work));
    });

    test('refuses a second run, and frees the session of a client that never runs it', async () => {
      const [one, other] = [await wire(), await client()];
      await one.exchange(parse('select 1'));
      await one.exchange(execute);
      await other.query('select $1::int', [2]);
      await other.query({ text: 'select 2', queryMode: 'extended' } as pg.QueryConfig);
      await refused(one.exchange(execute), /unnamed prepared statement/);

      await one.exchange(parse('select 1'));
      const [[error]] = await Promise.all([once(one.connection, 'errorMessage'), other.query('select')]);
      assert.ok(isRefusal(error), error.message);
    });
  });
});
