/** The master's host is lost at each step of a rebuild, with two nodes and with three. No acknowledged row may be lost. */

import assert from 'node:assert/strict';
import { after, before, describe } from 'node:test';
import { hasStaleMark } from '../../../src/process/copy/stale-mark.js';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { auditWrites, createWritesTable, Writer } from '../../../src/testbed/writer.js';
import { program } from '../../support/command-line.js';
import { heldPrograms } from '../../support/held-programs.js';
import { InstalledCluster } from '../../support/installed-cluster.js';
import { assertNoneLost, assertNoOverlap, assertSafe } from '../../support/safety.js';

/** `call` is the program that begins the step. `ofPair` is what the rebuilt one of two nodes then does. */
const steps = [
  { name: 'the request is stored', call: null, ofPair: 'stays down' },
  { name: 'the server is stopped', call: 'pg_ctl stop', ofPair: null },
  { name: 'the copy begins', call: 'pg_basebackup', ofPair: 'waits' },
  { name: 'the complete copy is started', call: 'pg_ctl restart', ofPair: 'waits' },
  { name: 'the node has caught up', call: null, ofPair: 'is promoted' },
] as const;

function loseMasterAtEachStep(nodes: number) {
  const programs = heldPrograms();
  const cluster = new InstalledCluster({
    nodes,
    installation: programs.installation,
    program,
    syncNames: 'ANY 1 (*)',
    // By default, one of two nodes never replaces a lost host. That would hide a stale mark that has no effect.
    settings: nodes === 2 ? { 'pg_keeper.quorum': 'survivor' } : {},
  });
  let writer: Writer;

  before(async () => {
    await cluster.create();
    await createWritesTable(cluster.node('n1').server);
    writer = new Writer({
      servers: cluster.nodes.map(({ server }) => server),
      number: 1,
      pauseMs: 50,
      pollMs: 200,
    });
    writer.start();
  });
  after(async () => {
    programs.release();
    await writer?.stop();
    await cluster.remove();
    programs.remove();
  });

  function untilWrites() {
    const count = writer.acknowledged.length;
    return until('rows are acknowledged', () => writer.acknowledged.length > count + 5, 60_000);
  }

  async function loseMasterAt({ call, ofPair }: (typeof steps)[number]) {
    const master = await cluster.untilMaster();
    const target = cluster.nodes.find((node) => node !== master) ?? assert.fail();
    // The only standby confirms commits, so its rebuild is refused while it runs.
    if (nodes === 2) await target.server.stop();
    await until(
      'a rebuild is possible',
      () => cluster.run(master, 'rebuild', target.name, '--dry-run'),
      90_000,
      1000,
    );
    if (ofPair === 'is promoted') {
      await cluster.run(master, 'rebuild', target.name, '--yes');
      await untilWhole(master);
    } else {
      const held =
        call === null ? target.worker.freeze() : programs.hold(`${call} -D ${target.server.dataDirectory}`);
      await Promise.all([master.server.query('select pgkeeper.rebuild($1)', [target.name]), held]);
    }
    await untilWrites();
    await cluster.switchOff(master);
    target.worker.thaw();
    programs.release();
    return { master, target };
  }

  async function untilWhole(master: TestNode) {
    await cluster.untilSettled(master.name, 90_000);
    await until(
      'no node is stale',
      () => !cluster.nodes.some(({ server }) => hasStaleMark(server.dataDirectory)),
    );
  }

  async function untilBlocked({ name, server }: TestNode) {
    const sql = 'select pg_is_in_recovery() as waits from pgkeeper.status where name = $1 and state ~ $2';
    const find = async () => (await server.poll(sql, [name, '^(standby:blocked|master)']))[0];
    assertSafe(
      (await until('its election ends', find, 90_000, 200))['waits'],
      `${name} was promoted on stale data`,
    );
  }

  for (const step of steps.filter(({ ofPair }) => nodes > 2 || ofPair !== null))
    cluster.step(`when ${step.name}`, async () => {
      const { master, target } = await loseMasterAt(step);
      if (nodes > 2 || step.ofPair === 'is promoted') await cluster.untilMaster(master);
      else if (step.ofPair === 'waits') await untilBlocked(target);
      master.worker.start();
      const next = await cluster.untilMaster();
      const open = `select from pgkeeper.rebuilds where state in ('asked', 'running')`;
      await until(
        'the request has ended',
        async () => (await next.server.poll(open)).length === 0,
        60_000,
        200,
      );
      if (nodes === 2 && step.ofPair === 'stays down' && !target.server.isRunning())
        await target.server.start();
      await untilWhole(next);
      await untilWrites();
      const { lost, overlapMs } = await auditWrites([writer], next.server);
      assertNoneLost(lost, next.name);
      assertNoOverlap(overlapMs);
    });

  if (nodes === 2)
    cluster.step('stale data stay blocked after a reboot, until failover has the consent', async () => {
      const { master, target } = await loseMasterAt(steps[2]);
      await until('the old data run', () => target.server.query('select'), 60_000, 200);
      await cluster.switchOff(target);
      target.worker.start();
      await untilBlocked(target);
      const { text } = await cluster.attempt(target, 'status');
      assert.match(text, /began a rewind or copy.*pgkeeper failover n\d --accept-data-loss/);
      assert.equal((await cluster.attempt(target, 'failover', target.name, '--yes')).code, 4);
      await cluster.run(target, 'failover', target.name, '--yes', '--accept-data-loss');
      assert.equal(await cluster.untilMaster(master), target);
    });
}

describe('the master is lost during a rebuild', { concurrency: true }, () => {
  for (const nodes of [2, 3])
    describe(`with ${nodes} nodes`, { concurrency: false }, () => loseMasterAtEachStep(nodes));
});
