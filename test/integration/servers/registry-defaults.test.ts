/**
 * No default of a server, database or role changes what the SQL functions do, in the caller's session or in
 * those that they open over dblink. Neither does the language of messages, nor the name of a foreign session.
 */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import type { Finding } from '../../../src/cluster/diagnosis/finding.js';
import { withKeywords } from '../../../src/core/formats/conninfo.js';
import { since } from '../../../src/core/formats/postgres-versions.js';
import { classifyFailure } from '../../../src/postgres/client/failure.js';
import { formatShownSettings, shownNameSql } from '../../../src/postgres/voting/worker-settings.js';
import { until } from '../../../src/testbed/until.js';
import { BrokenServer } from '../../support/broken-servers.js';
import { byHand } from '../../support/by-hand.js';
import { pgkeeper } from '../../support/command-line.js';
import { german, makeGermanLocale } from '../../support/german-locale.js';
import { refusal } from '../../support/refusal.js';
import { installation, RegistryServers } from '../../support/registry-servers.js';
import { skipLoudly } from '../../support/skip.js';

const servers = new RegistryServers();
const hasGerman = makeGermanLocale(servers.folder);

/** The defaults under test are those of this role, so that the test's own sessions keep the usual ones. */
const role = 'unusual';
const conninfo = (name: string) => servers.get(name).conninfo(role);
/** Sent as psql sends it. */
const call = async (text: string, on = 'n1') =>
  (await servers.get(on).query(`select pgkeeper.${text} as result;`, [], role))[0]?.['result'];

before(async () => {
  await servers.create(['n1', 'n2']);
  await (await servers.initialise('w')).start();
  await servers.untilStreaming('n2');
  for (const name of ['n1', 'w']) {
    await servers.get(name).query(`create role ${role} login superuser; create schema odd;
      create function odd.never(text, text) returns boolean language sql return false;
      create operator odd.= (function = odd.never, leftarg = text, rightarg = text)`);
  }
});
after(() => servers.remove());

async function setDefaults(settings: readonly string[]): Promise<void> {
  const statements = ['reset all', ...settings.map((setting) => `set ${setting}`)];
  for (const name of ['n1', 'w'])
    await servers.get(name).query(statements.map((one) => `alter role ${role} ${one}`).join('; '));
  await servers.untilStreaming('n2');
}

const registerBoth = async () => {
  await servers.master.query(`${byHand} delete from pgkeeper.node_info`);
  for (const name of ['n1', 'n2']) assert.equal(await call(`add_node('${name}', '${conninfo(name)}')`), true);
};

const defaults: Readonly<Record<string, readonly string[]>> = {
  'serializable transactions': [
    'default_transaction_isolation = serializable',
    'default_transaction_deferrable = on',
  ],
  'read-only transactions': ['default_transaction_read_only = on'],
  'every other unusual default at once': [
    ...(installation.major < since.onlyStandardStrings ? ['standard_conforming_strings = off'] : []),
    'backslash_quote = off',
    'array_nulls = off',
    'transform_null_equals = on',
    'quote_all_identifiers = on',
    'datestyle = German',
    'intervalstyle = sql_standard',
    `timezone = 'Pacific/Chatham'`,
    'extra_float_digits = -15',
    'bytea_output = escape',
    'search_path = odd, pg_catalog',
    'session_replication_role = replica',
    'exit_on_error = on',
    'check_function_bodies = off',
    'row_security = off',
    'lock_timeout = 1',
    'plpgsql.variable_conflict = use_column',
    `plpgsql.extra_errors = 'all'`,
    'plpgsql.print_strict_params = on',
    `${installation.major >= 16 ? 'debug_parallel_query' : 'force_parallel_mode'} = on`,
  ],
};

for (const [title, settings] of Object.entries(defaults)) {
  test(`the functions work with ${title}`, async () => {
    await setDefaults(settings);
    await registerBoth();
    assert.equal(await call(`add_witness('w', '${conninfo('w')}')`), true);
    assert.equal(await call(`set_priority('n2', 7)`), true);
    assert.equal(await call(`set_maintenance('n2', true, accept_no_candidate => true)`), true);
    assert.equal(await call('pause()'), true);
    assert.equal(await call('resume()'), true);
    const [state] = await servers.master.query(`select jsonb_array_length(nodes) as voters,
      nodes -> 1 ->> 'priority' as priority, nodes -> 1 ->> 'pause' as pause from pgkeeper.cluster_state`);
    assert.deepEqual(state, { voters: 3, priority: '7', pause: 'ending' });
    assert.equal(await call(`indirect_polling('${conninfo('n2')} connect_timeout=5', 5000)`), true);
    assert.equal(await call(`indirect_polling('${conninfo('n2')} port=1')`), false);
    assert.equal(await call(`setting_ms('pg_keeper.keepalive_time', 7)`), 1000);
    assert.equal(await call(`del_witness('w')`), true);
    const { out } = await pgkeeper(['check', '--json', '-d', servers.master.conninfo()]);
    const { findings } = JSON.parse(out) as { findings: Finding[] };
    const reach = findings.filter(({ topic }) => topic === 'reachability').map(({ text }) => text);
    assert.deepEqual(reach, ['every node can connect to every other node']);
    const asReplica = `ask('${conninfo('n2')} replication=true', 'SHOW port', 5000)`;
    assert.deepEqual(await call(asReplica), { answer: String(servers.get('n2').port) });
    assert.equal(await call(`del_node('n2')`), true);
  });
}

test('a function with a backslash or an exception handler sets what these depend on', async () => {
  const lacking = await servers.master.query(
    String.raw`select proname from pg_proc where pronamespace = 'pgkeeper'::regnamespace
      and (strpos(prosrc, '\') > 0 and 'standard_conforming_strings=on' <> all (proconfig)
        or prosrc ~ '(?n)^\s*exception\M' and 'exit_on_error=off' <> all (proconfig))`,
  );
  assert.deepEqual(lacking, []);
});

test('short timeouts of the other server do not make it look dead', async () => {
  await setDefaults([
    'statement_timeout = 300',
    ...(installation.major >= 17 ? ['transaction_timeout = 300'] : []),
  ]);
  const rows = await servers.master.query(
    `select pgkeeper.ask($1, 'select ''awake'' from pg_sleep(0.5)', 10000) as answer`,
    [conninfo('n2')],
  );
  assert.deepEqual(rows, [{ answer: { answer: 'awake' } }]);
});

test('with serializable as the default, a write of a worker during add_node does not make it fail', async () => {
  await setDefaults(['default_transaction_isolation = serializable']);
  await registerBoth();
  await servers.del('n2');
  const worker = await servers.master.connect();
  try {
    await worker.query('begin; update pgkeeper.cluster_state set version = version + 1');
    const adding = call(`add_node('n2', '${conninfo('n2')}')`);
    await until('add_node waits for the row', async () => {
      return (await servers.master.query('select from pg_locks where not granted')).length > 0;
    });
    await worker.query('commit');
    assert.equal(await adding, true);
  } finally {
    await worker.end();
  }
  await servers.refused(() => call(`del_node('n1')`), /^node "n1" is the master and cannot be removed$/);
});

test('a caller who switches logging off keeps the password out of the log of the second session', async () => {
  await setDefaults(['default_transaction_isolation = serializable', "log_statement = 'all'"]);
  await registerBoth();
  await servers.del('n2');
  const client = await servers.master.connect(role);
  try {
    await client.query(`set log_statement = 'none'`);
    const { rows } = await client.query(
      `select pgkeeper.add_node('n2', '${conninfo('n2')} password=SEKRET');`,
    );
    assert.deepEqual(rows, [{ add_node: true }]);
  } finally {
    await client.end();
  }
  assert.match(servers.master.log(), /select pgkeeper\.add_node\('n1'/);
  assert.doesNotMatch(servers.master.log(), /SEKRET/);
  await setDefaults(['default_transaction_isolation = serializable']);
});

test('a full lock table is named as the cause of a failure', async () => {
  const error = await servers.master
    .query('select count(pg_advisory_xact_lock(g)) from generate_series(1, 1000000) g')
    .catch((failure: unknown) => failure);
  assert.match(classifyFailure(error).message, /lock table is full/);
});

test('a call in a transaction block is rolled back with it, and a client that asks for read-only gets it', async () => {
  const earlier = await servers.stored();
  const client = await servers.master.connect(role);
  try {
    for (const statement of ['begin', `select pgkeeper.del_node('n2')`, 'rollback'])
      await client.query(statement);
    await client.query(`begin; select pgkeeper.del_node('n2'); rollback`);
    await refusal(client.query(`select pgkeeper.del_node('n2'), 1 / (random() * 0)::int`));
    await client.query('set default_transaction_read_only = on');
    const { message } = await refusal(client.query(`select pgkeeper.del_node('n2')`));
    assert.equal(message, 'del_node writes, and this transaction is read-only');
  } finally {
    await client.end();
  }
  assert.deepEqual(await servers.stored(), earlier);
});

test('a refusal is distinguished from no answer when the messages are in German', async (context) => {
  if (!hasGerman) return skipLoudly(context, 'localedef cannot make a German locale here');
  await setDefaults([]);
  await servers.master.query('create role plain login; grant usage on schema pgkeeper to plain');
  await servers.master.query(`grant execute on all functions in schema pgkeeper, public to plain`);
  for (const name of ['n1', 'n2']) await servers.get(name).changeSettings({ lc_messages: german });
  // The role `plain` may not set lc_messages, so its libpq messages are in German too.
  for (const user of ['postgres', 'plain']) {
    const facts = (changes: Readonly<Record<string, string>>) =>
      refusal(
        servers.master.query(
          'select pgkeeper.server_facts($1)',
          [withKeywords(servers.secretConninfo('n2'), changes)],
          user,
        ),
      );
    const { message, text } = await facts({ password: 'hush, wrong' });
    context.diagnostic(message);
    assert.match(message, /^the server refuses the connection: .*Passw.*"\*\*\*"/i);
    assert.doesNotMatch(text, /hush|secretive/);
    assert.match((await facts({ port: '1' })).message, /^the server does not answer: /);
  }
  const silent = await BrokenServer.start('accepts only');
  try {
    const rows = await servers.master.query(
      `select pgkeeper.ask($1, 'select 1', 2000)`,
      [silent.conninfo],
      'plain',
    );
    assert.deepEqual(rows, [{ ask: { failure: 'no answer in time', cause: 'timeout' } }]);
  } finally {
    await silent.stop();
  }
});

test('an unprivileged session cannot pose as a worker by its application_name', async () => {
  const settings = {
    keepaliveTimeMs: 1000,
    keepaliveCount: 3,
    leaseTtlMs: 2000,
    priority: 0,
    quorum: 'auto',
  } as const;
  const seen = async (user: string) => {
    const [showing, voting] = [await servers.master.connect(user), await servers.master.connect(user)];
    try {
      await showing.query(`set application_name = '${formatShownSettings(settings)}'`);
      await voting.query(`set application_name = 'pgk master:connected n1';
        select pg_advisory_lock(system_identifier) from pg_control_system()`);
      return await servers.master.query(`select ${shownNameSql} as shown, pgkeeper.worker_beside('n1') as beside, state,
        regexp_replace(lease, '^process [0-9]+', 'process') as lease from pgkeeper.status where name = 'n1'`);
    } finally {
      await Promise.all([showing.end(), voting.end()]);
    }
  };
  assert.deepEqual(await seen('stranger'), [
    { shown: null, beside: false, state: 'unreachable', lease: 'process of role stranger' },
  ]);
  await servers.master.query('create role watcher login in role pg_monitor');
  assert.deepEqual(await seen('watcher'), [
    { shown: null, beside: false, state: 'unreachable', lease: 'process of role watcher' },
  ]);
  await servers.master.query('grant pg_signal_backend to watcher');
  assert.deepEqual(await seen('watcher'), [
    { shown: formatShownSettings(settings), beside: true, state: 'master:connected', lease: 'n1' },
  ]);
});
