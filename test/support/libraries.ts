/** The libraries beside which the commit gate is tested, and the statements that use them. */
import assert from 'node:assert/strict';
import type pg from 'pg';
import type { PostgresInstallation } from '../../src/process/find-postgres.js';
import { freePort } from '../../src/testbed/free-port.js';
import { TestServer } from '../../src/testbed/server.js';
import { until } from '../../src/testbed/until.js';

export interface Library {
  readonly name: string;
  /** Its name in shared_preload_libraries. */
  readonly file: string;
  /** False if it works only from shared_preload_libraries. */
  readonly loadsOnDemand: boolean;
  /** A superuser runs this once. The role `app` and the server of `startForeignServer` exist. */
  readonly setUp: (foreign: TestServer) => string;
  readonly tearDown?: string;
  /** An expression that uses the library, and is true if that has worked. */
  readonly use: string;
  /** What `use` leaves in the server's log, for a library that has no other result. */
  readonly logged?: RegExp;
  /** A statement that runs for a minute or longer. It does so inside the library, if that has any long work. */
  readonly slow: string;
  /** Another such statement, which can be stopped only if the session itself has loaded the library. */
  readonly slowOnDemand?: string;
}

export const libraries: readonly Library[] = [
  {
    name: 'PostGIS',
    file: 'postgis-3',
    loadsOnDemand: true,
    setUp: () => 'create extension postgis',
    use: 'round(st_area(st_buffer(st_point(random(), 0), 1))) = 3',
    slow: `select sum(st_area(st_buffer(st_point(a, b), 1, 100)))
      from generate_series(1, 10000) a, generate_series(1, 10000) b`,
    // One call of GEOS, which only PostGIS's own signal handler stops. A backend replaces the handler of a preloaded
    // PostGIS, also without the gate. The call compares all pairs of segments, and needs little memory because none cross.
    slowOnDemand: `select st_relate(zigzag, st_translate(zigzag, 1e5, 0)) from (
      select st_makeline(st_point(g % 2 * 1e6::float + g, g % 2 * 1e6::float)) as zigzag
      from generate_series(1, 30000) g) line`,
  },
  {
    name: 'pg_stat_statements',
    file: 'pg_stat_statements',
    loadsOnDemand: false,
    setUp: () => 'create extension pg_stat_statements',
    use: '(select sum(calls) > 0 from pg_stat_statements)',
    slow: 'select pg_sleep(60) from pg_stat_statements',
  },
  {
    name: 'auto_explain',
    file: 'auto_explain',
    loadsOnDemand: true,
    // Only a superuser may load it.
    setUp: () => `create function explained() returns boolean language plpgsql security definer as $$
      begin load 'auto_explain'; return (select count(*) = 3 from generate_series(1, 3) as explained); end $$`,
    use: 'explained()',
    logged: /Function Scan on generate_series explained .*actual/,
    slow: 'select explained(), pg_sleep(60)',
  },
  {
    name: 'pg_cron',
    file: 'pg_cron',
    loadsOnDemand: false,
    setUp: () => 'create extension pg_cron; grant usage on schema cron to app',
    tearDown: 'drop extension pg_cron',
    use: `cron.unschedule(cron.schedule('0 0 1 1 *', 'select'))`,
    slow: `select cron.schedule('0 0 1 1 *', 'select'), pg_sleep(60)`,
  },
  {
    name: 'pgaudit',
    file: 'pgaudit',
    loadsOnDemand: false,
    setUp: () => `create extension pgaudit;
      create function audited() returns boolean language plpgsql as 'begin return true; end'`,
    // Its event triggers fail without the library.
    tearDown: 'drop extension pgaudit',
    use: 'audited()',
    logged: /AUDIT: SESSION,.*FUNCTION,public\.audited/,
    slow: 'select audited(), pg_sleep(60)',
  },
  {
    name: 'pgvector',
    file: 'vector',
    loadsOnDemand: true,
    setUp: () => `create extension vector;
      create table points as select g, array[g, 0]::vector(2) as v from generate_series(1, 100) g;
      create index on points using hnsw (v vector_l2_ops);
      create table cloud as select array(select random() from generate_series(g, g + 31))::vector(32) as v
        from generate_series(1, 20000) g;
      alter table cloud owner to app`,
    use: `(select g = 7 from points order by v <-> '[7.1, 0]' limit 1)`,
    slow: 'create index on cloud using hnsw (v vector_l2_ops) with (m = 100, ef_construction = 1000)',
  },
  {
    name: 'postgres_fdw',
    file: 'postgres_fdw',
    loadsOnDemand: true,
    setUp: ({ host, port }) => `create extension postgres_fdw;
      create server far foreign data wrapper postgres_fdw options (host '${host}', port '${port}', dbname 'postgres');
      create user mapping for public server far options (user 'postgres', password_required 'false');
      import foreign schema public from server far into public`,
    use: '(select answer from far_answer)',
    slow: 'table far_sleep',
  },
  {
    name: 'PL/Python',
    file: 'plpython3',
    loadsOnDemand: true,
    setUp: () => `create extension plpython3u;
      create function from_python() returns boolean language plpython3u
        as 'import json, signal; return json.loads(plpy.execute("select to_json(true) as j")[0]["j"])';
      create function python_loop() returns void language plpython3u as 'while True: plpy.execute("select 1")';
      create procedure python_commit(id int) language plpython3u
        as 'plpy.execute(f"insert into uses values ({id}, true)"); plpy.commit()'`,
    use: 'from_python()',
    slow: 'select python_loop()',
  },
];

/** A server ignores those of a library that it has not loaded. */
export const librarySettings: Readonly<Record<string, string>> = {
  'pg_stat_statements.track': 'all',
  'auto_explain.log_min_duration': '0',
  'auto_explain.log_analyze': 'on',
  'auto_explain.log_nested_statements': 'on',
  'pgaudit.log': 'all',
};

/** Creates the ordinary role `app`, and the tables that it writes. A job of pg_cron writes `ticks`. */
export const applicationSql = `create role app login;
  grant create on schema public to app;
  alter default privileges in schema public grant all on tables to app;
  create table uses (id int primary key, has_worked boolean not null check (has_worked));
  create table ticks (at timestamptz default clock_timestamp())`;

export const scheduleTicksSql = `select cron.schedule('ticks', '1 seconds', 'insert into ticks default values')`;

export const insertWith = ({ use }: Library, id: number) =>
  `insert into uses values (${id}, ${use}) on conflict do nothing`;

/** Commits a row that needs the library. */
export async function commitWith(library: Library, id: number, client: pg.Client, server: TestServer) {
  const logStart = server.log().length;
  assert.equal((await client.query(insertWith(library, id))).rowCount, 1);
  const { name, logged } = library;
  // The logging collector writes a line some time after the statement.
  if (logged !== undefined)
    await until(`${name} has logged`, () => logged.test(server.log().slice(logStart)));
}

/** A server without the gate, for postgres_fdw. */
export async function startForeignServer(folder: string, installation: PostgresInstallation) {
  const host = '127.0.0.1';
  const place = { name: 'far', folder, host, port: await freePort(host), installation };
  const server = new TestServer({ ...place, settings: { fsync: 'off' } });
  await server.initialise();
  await server.start();
  await server.query(`create table far_rows (id int);
    create view far_answer as select true as answer;
    create view far_sleep as select pg_sleep(60)::text`);
  return server;
}

/** SIGKILL does not count, because it comes from a test or a worker. */
export function assertNoCrash(log: string): void {
  const crash = /^.*(terminated by signal (?!9:)|PANIC:|TRAP:).*(\n.*DETAIL:.*)?/m.exec(log);
  assert.ok(crash === null, `a server has crashed: ${crash?.[0]}`);
}
