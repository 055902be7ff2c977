/** `pgkeeper set`, the settings that `check` compares, and the pending restart in `status`, on one cluster. */

import assert from 'node:assert/strict';
import { chmodSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { ClusterStatus } from '../../../src/cluster/diagnosis/cluster-status.js';
import type { Finding } from '../../../src/cluster/diagnosis/finding.js';
import type { SettingOutcome } from '../../../src/cluster/requests/settings/outcome.js';
import { keeperRole } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { type Outcome, pgkeeper } from '../../support/command-line.js';
import { FailoverCluster, keepaliveMs, registryOf, stepsOn } from '../../support/failover-cluster.js';

describe('pgkeeper set', { concurrency: false }, () => {
  let three: FailoverCluster;
  const names = ['n1', 'n2', 'n3'];

  before(async () => {
    three = await FailoverCluster.create({ nodes: 3, syncNames: 'ANY 1 (n1, n2, n3)' });
  });

  after(async () => {
    await three.remove();
  });

  const step = stepsOn(() => three);
  /** Runs on a standby, as the workers' role. */
  const run = (...args: readonly string[]): Promise<Outcome> =>
    pgkeeper([...args, '-d', three.node('n2').server.conninfo(keeperRole)]);
  const set = async (...args: readonly string[]): Promise<Outcome> => {
    const outcome = await run('set', ...args);
    assert.equal(outcome.code, 0, outcome.err + outcome.out);
    return outcome;
  };
  const shown = (setting: string, nodes = names) =>
    Promise.all(
      nodes.map(async (name) => {
        const sql = 'select current_setting($1, true) as value';
        return (await three.node(name).server.query<{ value: string }>(sql, [setting]))[0]?.value;
      }),
    );
  const statesOf = ({ out }: Outcome, name: string) =>
    (JSON.parse(out) as { settings: SettingOutcome[] }).settings
      .find((one) => one.name === name)
      ?.nodes.map(({ state }) => state);
  const differences = async () => {
    const { findings } = JSON.parse((await run('check', '--json')).out) as { findings: Finding[] };
    return findings.map(({ text }) => text).filter((text) => text.includes('differs between the nodes'));
  };

  step('check names a setting that ALTER SYSTEM has changed on one node, and nothing else', async () => {
    await three.node('n1').server.query("alter system set work_mem = '64MB'");
    await three.node('n1').server.query('select pg_reload_conf()');
    assert.deepEqual(await differences(), [
      "work_mem differs between the nodes, so a failover can change it: '64MB' on n1; '4MB' on n2, n3",
    ]);
  });

  step('a change reaches every node, replaces ALTER SYSTEM, and says when a restart is needed', async () => {
    const prefix = "it's \\ # %m ";
    const { out, err } = await set(
      'work_mem=8MB',
      'Shared_Buffers=3072',
      `log_line_prefix=${prefix}`,
      'pg_keeper.cluster_name=shop',
    );
    assert.match(err, /shared_buffers=3072 has no unit, so it means 24MB/);
    assert.match(out, /a restart of n1, n2, n3 is needed: pgkeeper restart --pending/);
    assert.deepEqual(await shown('work_mem'), ['8MB', '8MB', '8MB']);
    assert.deepEqual(await shown('log_line_prefix'), [prefix, prefix, prefix]);
    assert.deepEqual(await differences(), []);
    const status = JSON.parse((await run('status', '--json')).out) as ClusterStatus;
    assert.equal(status.cluster_name, 'shop');
    assert.deepEqual(
      status.nodes.map((node) => node.pending_restart),
      names.map(() => ['shared_buffers']),
    );
    assert.ok(status.warnings.some((text) => text.startsWith('n2 has a pending restart for shared_buffers')));
  });

  step('a worker takes the read rights off the set file that release 0.3.0 wrote', async () => {
    const { server } = three.node('n3');
    const file = join(server.dataDirectory, 'pgkeeper.set.conf');
    const isPrivate = () => (statSync(file).mode & 0o777) === 0o600;
    assert.ok(isPrivate());
    chmodSync(file, 0o644);
    await server.query('select pg_reload_conf()');
    await until('the file is private again', isPrivate);
  });

  step('one bad value refuses the whole change', async () => {
    const refused = await run('set', 'work_mem=9MB', 'shared_preload_libraries=no_such_library');
    assert.equal(refused.code, 2);
    assert.match(refused.err, /on n1, n2, n3: the server would not start: .*"no_such_library"/);
    assert.deepEqual(await shown('work_mem'), ['8MB', '8MB', '8MB']);
  });

  step('a node that was away applies a change and a reset when it returns', async () => {
    await three.node('n3').worker.stop();
    await until('its worker is gone', async () =>
      (await run('status')).out.includes('n3 has no running worker'),
    );
    const outcome = await set('lock_timeout=1min', '--reset', 'work_mem', '--json');
    assert.deepEqual(statesOf(outcome, 'work_mem'), ['applied', 'applied', 'away']);
    assert.deepEqual(await shown('work_mem'), ['4MB', '4MB', '8MB']);
    const timing = await run('set', 'pg_keeper.keepalive_count=4');
    assert.equal(timing.code, 4);
    assert.match(timing.err, /n3 has no running worker/);
    three.node('n3').worker.start();
    await until('n3 has the change', async () => (await shown('lock_timeout', ['n3']))[0] === '1min');
    assert.deepEqual(await shown('work_mem'), ['4MB', '4MB', '4MB']);
  });

  step('a change that needs every node waits for a standby that is reconnecting', async () => {
    const [receiver] = await three.node('n3').server.query<{ pid: number }>('table pg_stat_wal_receiver');
    assert.ok(receiver);
    const sender = "from pg_stat_replication where application_name = 'n3'";
    const master = three.node('n1').server;
    process.kill(receiver.pid, 'SIGSTOP');
    const endSender = async () => {
      await master.query(`select pg_terminate_backend(pid) ${sender}`);
      await until('n3 does not stream', async () => (await master.query(`select ${sender}`)).length === 0);
    };
    const ended = endSender();
    const resumed = ended.then(() => delay(2000)).finally(() => process.kill(receiver.pid, 'SIGCONT'));
    const [outcome] = await Promise.all([
      ended.then(() => set('pg_keeper.keepalive_count=5', '--json')),
      resumed,
    ]);
    assert.deepEqual(statesOf(outcome, 'pg_keeper.keepalive_count'), ['applied', 'applied', 'applied']);
  });

  step('T and the synchronous set change under load, with no election and no restart', async () => {
    await three.untilAllVote('n1');
    const { epoch } = await registryOf(three.node('n1'));
    const pids = names.map((name) => three.node(name).worker.pid);
    const outcome = await set('pg_keeper.keepalive_count=6', 'synchronous_standby_names=ANY 2 (n1, n2, n3)');
    assert.doesNotMatch(outcome.err, /warning/);
    const [time, lease] = [`T=${keepaliveMs}x6`, `lease=${4 * keepaliveMs} `];
    for (const name of names) {
      const sql = 'select from pg_stat_activity where application_name like $1';
      assert.equal((await three.node(name).server.query(sql, [`pgkeeper ${time} ${lease}%`])).length, 1);
    }
    await until('two standbys confirm', async () => (await registryOf(three.node('n1'))).syncNeeded === 2);
    assert.equal((await registryOf(three.node('n1'))).epoch, epoch);
    assert.deepEqual(
      names.map((name) => three.node(name).worker.pid),
      pids,
    );
    await three.untilWriting();
  });

  step('the settings survive a failover and the rejoin of the old master', async () => {
    const master = await three.crash(three.node('n1'));
    await three.untilAllVote(master.name);
    assert.deepEqual(await shown('lock_timeout'), ['1min', '1min', '1min']);
    assert.deepEqual(await shown('shared_buffers', ['n1']), ['24MB']);
    await until('the list shows the restart of n1', async () => {
      const states = statesOf(await set('--json'), 'shared_buffers');
      return states?.join() === 'applied,pending-restart,pending-restart';
    });
    await three.assertNothingLost(master);
  });
});
