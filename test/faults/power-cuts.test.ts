/** A power cut that loses the page cache, right after each command that writes files. All nodes share one disk. */

import assert from 'node:assert/strict';
import { chmodSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { flush } from '../../src/process/files/durable.js';
import { commitPastGate } from '../support/default-gate.js';
import { repeatWhileRefused } from '../support/expected-refusal.js';
import { keepRecord } from '../support/fault-record.js';
import { facts } from '../support/fault-scene.js';
import { partOfName, quickOnly } from '../support/fault-suite.js';
import { type FileSystem, whyNoLoopDisks } from '../support/loop-disk.js';
import { succeeds } from '../support/loopback-cluster.js';
import { PowerScene } from '../support/power-scene.js';
import { withLogs } from '../support/safety.js';
import type { SetupHost } from '../support/setup-host.js';
import { skipLoudly } from '../support/skip.js';

interface Step {
  readonly command: string;
  /** `npm test -- --full` runs only these steps, and cuts the power after the last of them. */
  readonly quick?: boolean;
  readonly run: (scene: PowerScene) => Promise<unknown>;
  /** Brings the cluster back, if a boot does not. */
  readonly start?: (scene: PowerScene) => Promise<void>;
  /** What the command has reported still holds. */
  readonly check?: (scene: PowerScene) => Promise<void> | void;
}

async function assertEverywhere(hosts: readonly SetupHost[], sql: string, value: string): Promise<void> {
  for (const host of hosts)
    assert.deepEqual(await host.query(`select (${sql}) as value`), [{ value }], host.name);
}

const joining = (name: 'n2' | 'n3'): Step => ({
  command: `join of ${name}`,
  async run(scene) {
    await succeeds(scene.cluster.join(scene.cluster[name]));
    scene.nodes.push(scene.cluster[name]);
  },
});

const stop = (scene: PowerScene) => scene.run('stop', '--yes');

const steps: readonly Step[] = [
  {
    command: 'init',
    quick: true,
    async run({ cluster, nodes }) {
      await succeeds(cluster.init());
      nodes.push(cluster.n1);
      // As in Debian's layout.
      const file = join(cluster.n1.data, 'postgresql.conf');
      chmodSync(file, 0o644);
      flush(file);
    },
  },
  joining('n2'),
  joining('n3'),
  {
    command: 'the first set',
    quick: true,
    run: (scene) => scene.run('set', 'archive_mode=on', 'archive_command=true'),
    async check({ nodes }) {
      await assertEverywhere(nodes, "current_setting('archive_mode')", 'on');
      for (const { data } of nodes)
        assert.equal(statSync(join(data, 'pgkeeper.set.conf')).mode & 0o777, 0o600);
    },
  },
  {
    command: 'a set that replaces ALTER SYSTEM',
    async run(scene) {
      for (const host of scene.nodes) await host.query("alter system set work_mem = '64MB'");
      await scene.run('set', 'work_mem=8MB');
    },
    check: ({ nodes }) => assertEverywhere(nodes, "current_setting('work_mem')", '8MB'),
  },
  {
    command: 'restart --pending',
    async run(scene) {
      await scene.run('set', 'shared_buffers=24MB');
      await scene.run('restart', '--pending');
    },
    check: ({ nodes }) => assertEverywhere(nodes, "current_setting('shared_buffers')", '24MB'),
  },
  {
    command: 'hba',
    async run(scene) {
      const file = join(scene.scratch, 'rules.conf');
      writeFileSync(file, 'host shop app 127.0.0.1/32 scram-sha-256\n');
      await scene.run('hba', '--file', file);
    },
    check: ({ nodes }) =>
      assertEverywhere(nodes, "select count(*) from pg_hba_file_rules where database = '{shop}'", '1'),
  },
  { command: 'switchover', run: (scene) => scene.run('switchover', scene.standby.name) },
  {
    command: 'stop',
    run: stop,
    async start(scene) {
      for (const host of scene.nodes) if (!host.workerRuns) host.startWorker();
      const start = () => scene.cluster.run(scene.master, 'start', '-D', scene.master.data);
      await repeatWhileRefused(/no worker runs for the server/, () => succeeds(start()));
    },
  },
  {
    command: 'start',
    async run(scene) {
      await stop(scene);
      await scene.run('start', '-D', scene.master.data);
    },
    check({ nodes }) {
      for (const { data } of nodes) assert.ok(!readdirSync(data).includes('pgkeeper.stopped'));
    },
  },
  {
    command: 'rejoin',
    async run({ master, standby }) {
      await standby.switchOff();
      await standby.boot();
      await standby.promote();
      await commitPastGate(standby, 'create table diverged ()');
      await standby.crash();
      await master.query('checkpoint');
      await succeeds(standby.run(['rejoin', '-D', standby.data]));
    },
    check: ({ nodes }) =>
      assertEverywhere(nodes, "select count(*) from pg_tables where tablename = 'diverged'", '0'),
  },
  {
    command: 'rejoin --copy',
    async run({ standby }) {
      await standby.switchOff();
      await standby.boot();
      await succeeds(standby.run(['rejoin', '-D', standby.data, '--copy']));
    },
  },
  {
    command: 'uninstall',
    async run({ standby, nodes }) {
      await succeeds(standby.run(['uninstall', '-D', standby.data, '--yes']));
      nodes.splice(nodes.indexOf(standby), 1);
    },
    async check({ cluster, nodes }) {
      const left = cluster.hosts.filter((host) => !nodes.includes(host));
      for (const host of left) await host.boot();
      await assertEverywhere(left, "current_setting('work_mem')", '8MB');
    },
  },
];

function cutsOn(fileSystem: FileSystem): void {
  const suite = `power cuts on ${fileSystem}`;
  const nameOf = ({ command }: Step): string => `power cut on ${fileSystem} after ${command}`;
  const chosen = steps.filter(({ quick }) => !quickOnly || quick === true);
  const cut = (quickOnly ? chosen.slice(-1) : chosen).filter((step) => nameOf(step).includes(partOfName));
  if (cut.length === 0) return;
  const whyNot = whyNoLoopDisks(fileSystem);
  if (whyNot !== null) {
    keepRecord({ cluster: facts, suite, name: 'all cases', measured: null, events: whyNot });
    test(suite, (context) => skipLoudly(context, whyNot));
    return;
  }
  describe(suite, { concurrency: false }, () => {
    let scene: PowerScene;
    let hasFailed = false;
    before(() => {
      scene = new PowerScene(fileSystem);
    });
    after(() => scene?.remove());
    const take = async (step: Step): Promise<void> => {
      assert.ok(!hasFailed, 'an earlier step has failed');
      await step.run(scene);
      if (!cut.includes(step)) {
        await step.start?.(scene);
        return scene.settle();
      }
      const measured = await scene.cutPower(async () => (step.start ? step.start(scene) : scene.boot()));
      keepRecord({ cluster: facts, suite, name: nameOf(step), measured, events: '' });
      await step.check?.(scene);
    };
    // Each step needs those before it, also where the power stays on after them.
    for (const step of chosen.slice(0, chosen.findLastIndex((one) => cut.includes(one)) + 1))
      test(cut.includes(step) ? nameOf(step) : step.command, () =>
        take(step).catch((error: unknown) => {
          if (hasFailed) throw error;
          hasFailed = true;
          throw withLogs(error, scene.cluster.hosts.map((host) => host.workerLog).join(''));
        }),
      );
  });
}

cutsOn('ext4');
if (!quickOnly) cutsOn('xfs');
