/**
 * Two of three nodes are permanently lost. The last one is promoted only by `pgkeeper failover`, and new
 * servers then restore a cluster of three.
 */
import assert from 'node:assert/strict';
import { after, before, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { keeperRole } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper, startOnTerminal } from '../../support/command-line.js';
import { FailoverCluster, failoverTimeMs, registryOf, stepsOn } from '../../support/failover-cluster.js';
import { assertNoneAcknowledged } from '../../support/safety.js';

describe('failover by hand', { concurrency: false }, () => {
  let three: FailoverCluster;

  before(async () => {
    three = await FailoverCluster.create({ nodes: 3, syncNames: 'ANY 1 (n1, n2, n3)' });
  });

  after(async () => {
    await three?.remove();
  });

  const step = stepsOn(() => three);
  const onLast = () => ['-d', three.node('n3').server.conninfo()];

  step('failover is refused while the master runs, and suggests switchover', async () => {
    await three.untilAllVote('n1');
    const refused = await pgkeeper(['failover', 'n3', '--yes', '--accept-data-loss', ...onLast()]);
    assert.equal(refused.code, 4, refused.err);
    assert.match(refused.err, /n1 is master .* and is reachable/);
    assert.match(refused.err, /switchover n3/);
    const unknown = await pgkeeper(['failover', 'n9', '--yes', ...onLast()]);
    assert.equal(unknown.code, 2);
    assert.match(unknown.err, /there are n1, n2, n3/);
  });

  step('the last of three is promoted neither automatically nor without --accept-data-loss', async () => {
    for (const name of ['n1', 'n2']) {
      const { worker, server } = three.node(name);
      worker.killNow();
      server.kill();
    }
    await three.node('n3').worker.untilDecision('no-majority');
    await delay(2 * failoverTimeMs);
    const [row] = await three
      .node('n3')
      .server.query<{ standby: boolean }>('select pg_is_in_recovery() as standby');
    assert.equal(row?.standby, true);
    const dryRun = await pgkeeper(['failover', 'n3', '--dry-run', '--json', ...onLast()]);
    assert.equal(dryRun.code, 0, dryRun.err);
    const outlook = JSON.parse(dryRun.out);
    assert.deepEqual(outlook.gone, ['n1', 'n2']);
    assert.equal(outlook.majority_lost, true);
    assert.equal(outlook.needs_acceptance, true);
    const refused = await pgkeeper(['failover', 'n3', '--yes', ...onLast()]);
    assert.equal(refused.code, 4);
    assert.match(refused.err, /--accept-data-loss/);
    await assert.rejects(
      three.node('n3').server.query(`select pgkeeper.failover('n3')`),
      /standby, so it cannot store the request/,
    );
    const unconfirmed = await pgkeeper(['failover', 'n3', '--accept-data-loss', ...onLast()]);
    assert.equal(unconfirmed.code, 2);
    assert.match(unconfirmed.err, /no terminal to confirm on/);
  });

  step('a confirmation is void if the cluster has changed since the prompt', async () => {
    const asking = startOnTerminal(['failover', 'n3', '--accept-data-loss', ...onLast()]);
    await until('it asks', () => asking.out().includes('Type n3'));
    const { server } = three.node('n2');
    await server.start();
    asking.child.stdin?.write('n3\n');
    assert.equal(await asking.ended, 4, asking.out());
    assert.match(asking.out(), /has changed meanwhile; nothing was done/);
    server.kill();
  });

  step('with --accept-data-loss the last node becomes master, and the lost nodes are removed', async () => {
    const before = await registryOf(three.node('n3'));
    const done = await pgkeeper([
      'failover',
      'n3',
      '--accept-data-loss',
      '--yes',
      '--timeout',
      '60s',
      ...onLast(),
    ]);
    assert.equal(done.code, 0, done.err);
    assert.match(done.err, /No standby is left: new commits would be on n3 alone/);
    assert.match(done.out, /n3 is master/);
    const { server, worker } = three.node('n3');
    const after = await registryOf(three.node('n3'));
    assert.ok(after.epoch > before.epoch);
    assert.equal(after.master, 'n3');
    const names = await server.query<{ name: string }>('select name from pgkeeper.node_info');
    assert.deepEqual(names, [{ name: 'n3' }]);
    await three.untilWriting();
    assert.ok(worker.decisions().some(({ reason }) => reason === 'operator-failover'));
    const [event] = await until('the event is written', async () => {
      const rows = await server.query<{ sentence: string }>(
        `select sentence from pgkeeper.events where code = 'operator-failover'`,
      );
      return rows.length > 0 ? rows : undefined;
    });
    assert.match(event?.sentence ?? '', /without n1, n2/);
  });

  step('a removed node that returns and reaches the master accepts no writes', async () => {
    const old = three.node('n1');
    const pinned = three.pin(old);
    const wall = Date.now();
    await old.server.start();
    old.worker.start();
    await old.worker.untilDecision('removed', wall);
    await until('it is a standby again', async () => {
      const [row] = await old.server.query<{ standby: boolean }>('select pg_is_in_recovery() as standby');
      return row?.standby;
    });
    assertNoneAcknowledged(pinned.acknowledged);
    await three.untilWriting();
    assert.equal((await registryOf(three.node('n3'))).master, 'n3');
  });

  step('two new clones are registered and vote', async () => {
    const { server } = three.node('n3');
    for (const name of ['n4', 'n5']) {
      const { server: own, worker } = await three.addServer(name);
      const settings = [`port=${own.port}`, `unix_socket_directories=${own.folder}`, `cluster_name=${name}`];
      const cloned = await pgkeeper([
        ...['clone', '--from', server.conninfo(keeperRole), '-D', own.dataDirectory, '--name', name],
        ...['--bin-directory', own.installation.binDirectory, '--register'],
        ...settings.flatMap((one) => ['--set', one]),
      ]);
      assert.equal(cloned.code, 0, cloned.err);
      worker.start();
    }
    for (const name of ['n4', 'n5', 'n3'])
      await three.node(name).server.changeSettings({ synchronous_standby_names: 'ANY 1 (n3, n4, n5)' });
    await three.untilAllVote('n3');
    const checked = await pgkeeper(['check', ...onLast()]);
    assert.equal(checked.code, 0, checked.out);
  });

  step('failover is automatic again', async () => {
    const old = three.node('n3');
    const since = performance.now();
    const next = await three.crash(old);
    assert.ok(['n4', 'n5'].includes(next.name), next.name);
    await three.cluster.untilSettled(next.name);
    await three.assertNothingLost(next);
    three.assertNoOverlap(since);
  });
});
