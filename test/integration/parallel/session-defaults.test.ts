/**
 * One cluster whose nodes are registered by service name, whose roles have the worst defaults, and whose
 * servers speak German where they can. Commands and failovers work, also when connections fail in odd ways.
 */

import assert from 'node:assert/strict';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { since } from '../../../src/core/formats/postgres-versions.js';
import { withClient } from '../../../src/postgres/client/connect.js';
import { replaceFile } from '../../../src/process/files/durable.js';
import { keeperRole, makeTestFolder, type TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { type Outcome, pgkeeper } from '../../support/command-line.js';
import { FailoverCluster, installation, stepsOn } from '../../support/failover-cluster.js';

const defaults: Readonly<Record<string, string>> = {
  default_transaction_isolation: 'serializable',
  default_transaction_read_only: 'on',
  default_transaction_deferrable: 'on',
  datestyle: 'German',
  intervalstyle: 'sql_standard',
  timezone: 'Pacific/Chatham',
  client_encoding: 'LATIN1',
  search_path: 'nowhere',
  ...(installation.major < since.onlyStandardStrings ? { standard_conforming_strings: 'off' } : {}),
  array_nulls: 'off',
  transform_null_equals: 'on',
  quote_all_identifiers: 'on',
  bytea_output: 'escape',
  extra_float_digits: '-15',
  client_min_messages: 'debug1',
  exit_on_error: 'on',
  role: 'no_rights',
  statement_timeout: '500ms',
  lock_timeout: '1ms',
  idle_session_timeout: '500ms',
  idle_in_transaction_session_timeout: '500ms',
  log_parameter_max_length_on_error: '-1',
  jit_above_cost: '0',
  [installation.major >= 16 ? 'debug_parallel_query' : 'force_parallel_mode']: 'on',
  ...(installation.major >= 17 ? { transaction_timeout: '500ms' } : {}),
};

describe('a cluster with unusual defaults', { concurrency: false }, () => {
  const folder = makeTestFolder();
  const variables = { PGSERVICEFILE: join(folder, 'pg_service.conf') };
  let three: FailoverCluster;
  const step = stepsOn(() => three);

  function writeServices(more: Readonly<Record<string, string>> = {}): void {
    const entries = three.cluster.nodes.map(
      ({ name, server }) =>
        `[${name}]\n${server.conninfo(keeperRole).replaceAll(' ', '\n')}\n${more[name] ?? ''}\n`,
    );
    replaceFile(variables.PGSERVICEFILE, entries.join(''));
  }

  async function command({ name }: TestNode, ...words: readonly string[]): Promise<Outcome> {
    const outcome = await pgkeeper([...words, '-d', `service=${name} user=admin`], {
      ...variables,
      PGOPTIONS: '-c datestyle=SQL,DMY',
    });
    assert.equal(outcome.code, 0, `${words.join(' ')}: ${outcome.out}${outcome.err}`);
    return outcome;
  }

  before(async () => {
    three = await FailoverCluster.create({
      nodes: 3,
      syncNames: 'ANY 1 (n1, n2, n3)',
      settings: { lc_messages: 'C.UTF-8' },
      environmentOf: () => ({ ...variables, LANGUAGE: 'de' }),
    });
    writeServices();
    // The helpers of this process connect by the registered conninfos, too.
    Object.assign(process.env, variables);
    const { server } = three.node('n1');
    await server.query(`update pgkeeper.node_info set conninfo = 'service=' || name`);
    await server.query(`create role no_rights; grant no_rights to ${keeperRole}; create role admin login superuser;
      alter role admin set session_replication_role = replica`);
    const changes = [keeperRole, 'admin'].flatMap((role) =>
      Object.entries(defaults).map(([name, value]) => `alter role ${role} set ${name} = '${value}'`),
    );
    await server.query(changes.join(';'));
    // Only new sessions have the defaults. One standby after the other, so that the master keeps its lease.
    for (const name of ['n2', 'n3']) {
      await three.node(name).worker.stop();
      three.node(name).worker.start();
      await three.untilAllVote('n1').catch((error: unknown) => {
        throw three.explain(error);
      });
    }
    await three.untilStreamingBySlot();
  });

  after(async () => {
    await three?.remove();
    rmSync(folder, { recursive: true, force: true });
  });

  step('a session has none of the defaults, and logs no bind parameter', async () => {
    const { server } = three.node('n2');
    const options = { applicationName: 'test', connectTimeoutMs: 20_000 };
    await withClient(server.conninfo('admin'), options, async (client) => {
      const { rows } = await client.query(
        `select key from json_each_text($1) where current_setting(key) = value and key <> 'jit_above_cost'`,
        [{ ...defaults, jit: 'on', session_replication_role: 'replica' }],
      );
      assert.deepEqual(rows, []);
      await client.query('set log_min_duration_statement = 0');
      await client.query('select $1::text as logged', ['geheim']);
      await assert.rejects(client.query('select $1::text, 1 / (random() * 0)::int', ['geheim']));
    });
    assert.match(server.log(), /as logged/);
    assert.doesNotMatch(server.log(), /geheim/);
  });

  step('status, check and events work on a standby; events shows control characters as text', async () => {
    const standby = three.node('n2');
    await three
      .node('n1')
      .server.query(
        `insert into pgkeeper.events (epoch, node, code, sentence) values (1, 'n1', 'command-failed', $1)`,
        ['\u001b[2Jä\nb'],
      );
    assert.equal(JSON.parse((await command(standby, 'status', '--json')).out).master, 'n1');
    await command(standby, 'check');
    await until('the event is shown', async () =>
      /^\d{4}-\S+Z .*\\u001b\[2Jä\\nb$/m.test((await command(standby, 'events')).out),
    );
  });

  step('switchover works', async () => {
    await command(three.node('n1'), 'switchover', 'n2');
    await three.untilAllVote('n2');
    await three.assertNothingLost(three.node('n2'));
  });

  step(
    'a standby that requires GSSAPI crashes no worker, and the logs say why it is unreachable',
    async () => {
      const [master, { server }] = [three.node('n2'), three.node('n3')];
      const file = join(server.dataDirectory, 'pg_hba.conf');
      const rules = readFileSync(file, 'utf8');
      writeFileSync(file, `host all ${keeperRole} 127.0.0.1/32 gss\n${rules}`);
      await server.query('select pg_reload_conf()');
      const others = [three.node('n1'), master];
      await until('the other workers report it', async () => {
        await server.query(
          `select pg_terminate_backend(pid) from pg_stat_activity where application_name ~ '^pgk .* n[12]$'`,
        );
        return others.every(({ worker }) => /GSSAPI/.test(worker.log()));
      });
      assert.ok(others.every(({ worker }) => worker.isRunning()));
      writeFileSync(file, rules);
      await server.query('select pg_reload_conf()');
      await three.untilAllVote(master.name);
    },
  );

  step('a master that dies while its conninfo is unusable is replaced, and the logs say why', async () => {
    const old = three.node('n2');
    writeServices({ n2: 'gssencmode=require' });
    const next = await three.crash(old);
    assert.match(next.worker.log(), /gssencmode=require is not supported/);
    await three.assertNothingLost(next);
    writeServices();
    await three.untilAllVote(next.name);
  });
});
