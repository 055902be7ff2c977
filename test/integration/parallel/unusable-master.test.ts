/** A master that holds its lease and serves nobody is replaced, but only by a standby that is better off. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { serverProcesses } from '../../../src/process/processes.js';
import { keeperRole, type TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper } from '../../support/command-line.js';
import { FailoverCluster, installation, stepsOn } from '../../support/failover-cluster.js';
import { gateFolder, whyNoGate } from '../../support/gate-module.js';

const gate = gateFolder(installation);

describe('a master that serves nobody', { concurrency: false }, () => {
  let three: FailoverCluster;

  before(async () => {
    three = await FailoverCluster.create({
      nodes: 3,
      syncNames: 'ANY 1 (n1, n2, n3)',
      settings: {
        dynamic_shared_memory_type: 'mmap',
        min_dynamic_shared_memory: '0',
      },
    });
  });

  after(() => three.remove());

  const step = stepsOn(() => three);

  async function settledMaster(): Promise<TestNode> {
    const master = await three.master();
    await three.untilAllVote(master.name);
    return master;
  }

  /** Returns the sentence with which the old master's worker stopped its server. */
  async function replacedAfter(damage: (master: TestNode) => Promise<void>): Promise<string> {
    const [old, wall] = [await settledMaster(), Date.now()];
    await damage(old);
    const decision = await old.worker.untilDecision('server-unusable', wall);
    await three.assertNothingLost(await three.untilTakenOver(old, performance.now()));
    return JSON.stringify(decision);
  }

  /** Kills a backend as the OOM killer does, and stops the startup process. Returns that process's pid. */
  async function stallRecovery({ server }: TestNode): Promise<number> {
    await server.query('checkpoint');
    await server.query(
      'drop table if exists filler; create table filler as select generate_series(1, 400000)',
    );
    const victim = await server.connect();
    victim.on('error', () => undefined);
    process.kill((await victim.query('select pg_backend_pid() as pid')).rows[0].pid, 'SIGKILL');
    const find = () => serverProcesses(server.dataDirectory).find(({ title }) => /\bstartup\b/.test(title));
    const { pid } = await until('the recovery begins', find, 30_000, 1);
    process.kill(pid, 'SIGSTOP');
    return pid;
  }

  step('a crash recovery that outlasts T goes on while no standby can take over', async () => {
    const [master, wall] = [await settledMaster(), Date.now()];
    const standbys = three.cluster.nodes.filter((node) => node !== master);
    for (const { worker } of standbys) await worker.stop();
    const startup = await stallRecovery(master);
    const warning = await master.worker.untilDecision('unusable-master-kept', wall);
    assert.match(JSON.stringify(warning), /is in crash recovery.*no standby could take over/);
    process.kill(startup, 'SIGCONT');
    await three.untilWriting();
    for (const { worker } of standbys) worker.start();
    assert.equal(await settledMaster(), master);
  });

  step('otherwise a standby takes over', async () => {
    const sentence = await replacedAfter(async (master) => void (await stallRecovery(master)));
    assert.match(sentence, /is in crash recovery/);
  });

  step('a cause that all nodes share gets a warning, and no failover', async () => {
    const [master, wall] = [await settledMaster(), Date.now()];
    const operator = await master.server.connect();
    await operator.query(`alter database postgres set session_preload_libraries = 'missing'`);
    const warning = await master.worker.untilDecision('unusable-master-kept', wall);
    await operator.query('alter database postgres reset session_preload_libraries');
    await operator.end();
    assert.match(JSON.stringify(warning), /refuses new sessions .*missing.*no standby is better off/);
    assert.equal(await settledMaster(), master);
  });

  step('the master loses its shared memory segments, as with RemoveIPC', async (context) => {
    if (installation.major < 15)
      return context.skip('a new session needs no such segment before PostgreSQL 15');
    const sentence = await replacedAfter(async ({ server }) => {
      await server.query(`do $$ begin for i in 1..1000 loop
        execute format('create table t%s (); insert into t%1$s default values', i); end loop; end $$`);
      const folder = join(server.dataDirectory, 'pg_dynshmem');
      await until('the statistics have a segment of their own', () => readdirSync(folder).length > 1);
      for (const file of readdirSync(folder)) rmSync(join(folder, file));
    });
    assert.match(sentence, /could not open shared memory segment/);
    const { server } = await settledMaster();
    await until('history has the reason', async () =>
      /unusable server/.test((await pgkeeper(['history', '-d', server.conninfo(keeperRole)])).out),
    );
  });

  step("the master's worker cannot reach its commit gate", async (context) => {
    if (gate === null) return context.skip(whyNoGate);
    const sentence = await replacedAfter(async ({ server }) => {
      const file = join(server.dataDirectory, 'pg_hba.conf');
      writeFileSync(file, `host all ${keeperRole} all reject\n${readFileSync(file)}`);
      await server.query('select pg_reload_conf(), pg_sleep(0.2)');
      await server.query(
        `select pg_terminate_backend(pid) from pg_stat_activity where application_name = 'pgkeeper gate'`,
      );
    });
    assert.match(sentence, /has a closed commit gate/);
  });
});
