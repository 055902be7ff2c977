/** Random statements that change or read the state of a session, for a comparison of pooled and direct connections. */
import fc from 'fast-check';
import pg from 'pg';

export interface Statement {
  readonly text: string;
  /** `named` prepares the text under a new name, as PHP's PDO does. */
  readonly protocol: 'simple' | 'unnamed' | 'named';
  /** The pool may answer it with its refusal. */
  readonly mayBeRefused: boolean;
}

export const schemaSql = `
  create role reader; create role "Reader"; grant reader, "Reader" to app;
  create schema one; create schema "Two"; create schema "TWO";
  create table one.t as select 'one' as a; create table "Two".t as select 'Two' as a, 2 as b;
  create table "TWO".t as select 3 as c;
  create table docs (tenant text, body text);
  insert into docs values ('a', 'of a'), ('A', 'of A'), ('b', 'of b');
  alter table docs enable row level security;
  create policy own on docs using (tenant = current_setting('app.tenant', true));
  create table notes (body text); create sequence ids;
  create function enter(text) returns void language plpgsql security definer
    as $$ begin perform set_config('app.tenant', $1, false); end $$;
  create function scoped() returns text language sql set app.scoped = 'inside' as $$ select current_setting('app.scoped') $$;
  create function caught() returns void language plpgsql
    as $$ begin perform set_config('app.caught', 'x', false); raise 'no'; exception when others then null; end $$;
  create function privileged() returns text language sql security definer
    as $$ select set_config('session_replication_role', 'replica', false) $$;
  grant usage on schema one, "Two", "TWO" to public;
  grant all on all tables in schema public, one, "Two", "TWO" to public; grant all on ids to public`;

const values: Readonly<Record<string, readonly string[]>> = {
  'app.tenant': ['a', 'A', 'b', ''],
  'app.Other': ["it's", 'back\\slash', 'ü€😀', '^%41;=', ' x ', 'X'.repeat(300), 'SET pgk.p0='],
  'app.at_login': ['x', 'X'],
  role: ['reader', 'Reader', 'none', 'postgres'],
  search_path: ['one', '"Two"', '"TWO"', 'one,public', 'public'],
  statement_timeout: ['0', '61s', '2min'],
  lock_timeout: ['0', '5s'],
  work_mem: ['64kB', '8MB', 'much'],
  random_page_cost: ['1.1', '0.30000000000000004'],
  enable_seqscan: ['off', 'true'],
  extra_float_digits: ['0', '3'],
  bytea_output: ['escape', 'hex'],
  TimeZone: ['UTC', 'Asia/Tokyo', 'america/new_york'],
  DateStyle: ['ISO, DMY', 'ISO, MDY', 'SQL'],
  IntervalStyle: ['iso_8601', 'postgres'],
  application_name: ['web', 'jobs', ''],
  default_transaction_isolation: ['serializable', 'read committed'],
  default_transaction_read_only: ['on', 'off'],
};
const names = Object.keys(values);
const atLogin = [
  'app.at_login',
  'role',
  'search_path',
  'statement_timeout',
  'work_mem',
  'TimeZone',
  'DateStyle',
].concat(['IntervalStyle', 'application_name', 'extra_float_digits', 'default_transaction_read_only']);

const oneOf = <T>(...choices: readonly T[]): fc.Arbitrary<T> => fc.constantFrom(...choices);
const setting = oneOf(...names).chain((name) =>
  oneOf(...(values[name] ?? [])).map((value) => [name, pg.escapeLiteral(value).trim()] as const),
);

/** The connection parameter `options`. */
export const loginOptions = fc
  .subarray(atLogin, { maxLength: 3 })
  .chain((chosen) =>
    fc.tuple(
      ...chosen.map((name) =>
        oneOf(...(values[name] ?? []).filter((value) => !/^(postgres|much|)$/.test(value))).map(
          (value) => `-c ${name}=${value.replaceAll(' ', '\\ ')}`,
        ),
      ),
    ),
  )
  .map((options) => options.join(' '));

const change = fc.oneof(
  { weight: 4, arbitrary: setting.map(([name, value]) => `set ${name} = ${value}`) },
  { weight: 2, arbitrary: setting.map(([name, value]) => `set local ${name} to ${value}`) },
  { weight: 2, arbitrary: setting.map(([name, value]) => `select set_config('${name}', ${value}, false)`) },
  setting.map(([name, value]) => `select set_config('${name}', ${value}, true)`),
  fc
    .tuple(
      oneOf(
        'reset %',
        'set % to default',
        'set local % to default',
        "select from set_config('%', null, false)",
      ),
      oneOf(...names),
    )
    .map(([form, name]) => form.replace('%', name)),
  oneOf(
    'reset all',
    'set role reader',
    'set session authorization default',
    'set session characteristics as transaction isolation level repeatable read',
    "set time zone interval '+05:30' hour to minute",
    "select set_config('search_path', '', false)",
    "select public.enter('b')",
    'select public.scoped()',
    'select public.caught()',
    "do $$ begin set app.tenant = 'A'; end $$",
    "update pg_settings set setting = '7s' where name = 'lock_timeout'",
  ),
);

const allSettings = [...names, 'app.scoped', 'app.caught', 'transaction_isolation', 'transaction_read_only'];
export const showAll = `select current_user, ${allSettings.map((name) => `current_setting('${name}', true)`).join(', ')}`;

const read = oneOf(
  showAll,
  'show app.tenant',
  'select * from t',
  'select body from public.docs order by 1',
  "select extract(epoch from timestamptz '01/02/2020 10:00'), interval '1 day'::text, 'a'::bytea::text",
  "insert into public.notes values ('x') returning body",
  'select 1 / (1 - length(current_setting($$port$$)) / length(current_setting($$port$$)))',
  'create temp table scratch on commit drop as select 1; select * from scratch; drop table scratch',
  'prepare once as select current_user; execute once; deallocate once',
  "select setval('public.ids', 5), nextval('public.ids'), lastval()",
  'select pg_advisory_xact_lock_shared(1)',
  'select pg_advisory_unlock_all()',
  'unlisten *',
);

const beyondTransaction = oneOf(
  'listen events',
  'select pg_advisory_lock(2)',
  'select pg_try_advisory_lock_shared(2, 3)',
  'declare held cursor with hold for select 1',
  'select setseed(0.5)',
  'select lastval()',
  "select currval('public.ids')",
  'create temp table kept (n int)',
  'select 1 as n into pg_temp.kept',
  'create temp view kept as select 1',
  'create function pg_temp.kept() returns int return 1',
  'select public.privileged()',
  `select from set_config('search_path', repeat('x', 5000), false)`,
);

const withProtocol = (texts: fc.Arbitrary<string>, mayBeRefused = false): fc.Arbitrary<Statement> =>
  fc.tuple(texts, oneOf('simple', 'unnamed', 'named')).map(([text, protocol]) => ({
    text,
    protocol: /^(create temp table scratch|prepare once)/.test(text)
      ? 'simple'
      : (protocol as Statement['protocol']),
    mayBeRefused,
  }));

export const statement: fc.Arbitrary<Statement> = fc.oneof(
  { weight: 8, arbitrary: withProtocol(change) },
  { weight: 8, arbitrary: withProtocol(read) },
  { weight: 2, arbitrary: withProtocol(beyondTransaction, true) },
  { weight: 2, arbitrary: withProtocol(oneOf('begin', 'begin isolation level repeatable read')) },
  { weight: 5, arbitrary: withProtocol(oneOf('commit', 'commit', 'rollback')) },
  { weight: 2, arbitrary: withProtocol(oneOf('savepoint s', 'rollback to s', 'release s', 'discard all')) },
  // Several statements in one message.
  fc
    .array(fc.oneof(change, read), { minLength: 2, maxLength: 4 })
    .map((texts) => ({ text: texts.join('; '), protocol: 'simple' as const, mayBeRefused: false })),
);
