/** Follows docs/second-site.md: replicas take over from a lost site, which then returns and gets the master back. */
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { requestPromotion, writeTakeOver } from '../../../src/postgres/voting/take-over.js';
import { keeperRole } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { type Outcome, pgkeeper } from '../../support/command-line.js';
import { FailoverCluster, failoverTimeMs, leaseTtlMs, stepsOn } from '../../support/failover-cluster.js';
import { startKilled } from '../../support/start-killed.js';
import { watchForTakeOver } from '../../support/take-over-watch.js';

describe('a second site', { concurrency: false }, () => {
  let sites: FailoverCluster;

  before(async () => {
    sites = await FailoverCluster.create({ nodes: 2, syncNames: 'ANY 1 (n1, n2)' });
  });

  after(async () => {
    await sites?.remove();
  });

  const step = stepsOn(() => sites);
  const server = (name: string) => sites.node(name).server;
  const conninfo = (name: string) => server(name).conninfo(keeperRole);

  async function on(name: string, args: readonly string[], code = 0, said = /./): Promise<Outcome> {
    const outcome = await pgkeeper([...args, '-d', conninfo(name)]);
    assert.equal(outcome.code, code, `${args.join(' ')}: ${outcome.err}`);
    assert.match(outcome.err, said);
    return outcome;
  }

  const untilStreams = (name: string, from: string) =>
    until(
      `${name} streams from ${from}`,
      async () => {
        const sql = "select from pg_stat_replication where application_name = $1 and state = 'streaming'";
        return (await server(from).poll(sql, [name])).length === 1;
      },
      30_000,
      200,
    );

  const untilMarked = (name: string, mark: string) =>
    until(
      `${name} has ${mark}`,
      async () => (await server(name).poll(`select from public.${mark}`)).length === 0,
      30_000,
      200,
    );

  async function members(name: string): Promise<unknown> {
    const [row] = await server(name).query(`select c.master,
      array(select v ->> 'name' from jsonb_array_elements(c.voters) v order by 1) as voters,
      array(select r.name || '<' || coalesce(r.upstream, '') from pgkeeper.replica_info r order by 1) as replicas
      from pgkeeper.cluster_state c`);
    return row;
  }

  async function lose(name: string): Promise<void> {
    await sites.node(name).worker.kill();
    server(name).kill();
  }

  step('replicas are registered, and follow their upstream', async () => {
    await sites.writer.stop();
    for (const name of ['r1', 'r2', 'r3']) {
      const replica = await sites.cluster.addServer(name);
      await replica.server.copyOf(server('n1'), keeperRole);
      await replica.server.changeSettings({ synchronous_standby_names: 'ANY 1 (n1, n2)' });
      await replica.server.start();
      await on(name, ['add-replica', name, conninfo(name), ...(name === 'r1' ? [] : ['--upstream', 'r1'])]);
      replica.worker.start();
    }
    await on('n1', ['set-upstream', 'r1', 'r2'], 2, /cycle/);
    await on('n1', ['set-upstream', 'r1'], 2, /either the name of the upstream or --master/);
    await on('n1', ['del-node', 'r1'], 2, /pgkeeper del-replica r1/);
    await on('n1', ['del-replica', 'n2'], 2, /pgkeeper del-node n2/);
    await on('n1', ['make-node', 'r2'], 4, /pgkeeper set-upstream r2 --master/);
    await on('n1', ['make-replica', 'n1'], 4, /is the master/);
    await untilStreams('r2', 'r1');
    await on('n2', ['set-upstream', 'r3', 'n2']);
    await on('n2', ['zone', 'r1', 'second'], 0, /its zone counts only once it is a node/);
    await untilStreams('r3', 'n2');
  });

  step('take-over is refused while a node runs, and on a replica that lacks WAL', async () => {
    await on('r1', ['take-over', '--yes', '--accept-data-loss'], 4, /n1 answers as master/);
    await on('n2', ['take-over', '--yes'], 4, /n2 is a node, not a replica/);
    await sites.node('r3').worker.kill();
    await server('r3').stop();
    // This makes the last statement of the first take-over fail.
    await server('n1').query(`create function interrupt() returns trigger language plpgsql
        as $$ begin raise 'interrupted'; end $$;
      create trigger interrupt before insert on pgkeeper.events
        for each row when (new.code = 'operator-failover') execute function interrupt()`);
    await server('n1').query('create table before_loss ()');
    await untilMarked('r2', 'before_loss');
    await sites.node('n2').worker.kill();
    await lose('n1');
    await on('r1', ['take-over', '--yes'], 4, /node n2 is still running/);
    await lose('n2');
    await server('r3').start();
    sites.node('r3').worker.start();
    await on('r3', ['take-over', '--yes'], 4, /r[12] has more WAL than r3/);
    await on('r1', ['take-over'], 2, /no terminal to confirm on/);
    const { out } = await on('r1', ['take-over', '--dry-run', '--json']);
    const { removed, ahead, promoted } = JSON.parse(out);
    assert.deepEqual({ removed, ahead, promoted }, { removed: ['n1', 'n2'], ahead: [], promoted: false });
  });

  step('take-over makes the replica the only node, also after an interruption', async () => {
    await on('r1', ['take-over', '--yes'], 1, /interrupted[\s\S]*Run this command again/);
    assert.equal(((await members('r1')) as { master: string }).master, 'n1');
    await server('r1').query('set synchronous_commit = local; drop function interrupt cascade');
    await on('r2', ['take-over', '--yes'], 4, /r1 has been promoted/);
    const { out } = await on('r1', ['take-over', '--yes', '--json'], 0, /r1 is the master and the only node/);
    assert.ok(JSON.parse(out).epoch > 1_000_000);
    await on('r1', ['take-over', '--yes'], 0, /the master already/);
    assert.deepEqual(await members('r1'), { master: 'r1', voters: ['r1'], replicas: ['r2<r1', 'r3<'] });
    assert.deepEqual(await server('r1').query('select * from pgkeeper.zones'), [
      { name: 'r1', zone: 'second' },
    ]);
    await sites.assertNothingLost(sites.node('r1'));
    await server('r1').query('create table after_loss ()');
    for (const name of ['r2', 'r3']) await untilMarked(name, 'after_loss');
    const reasons = sites
      .node('r1')
      .worker.decisions()
      .map(({ reason }) => reason);
    assert.ok(!reasons.includes('server-retired'), 'the worker of r1 has not fenced it');
    assert.deepEqual(
      await server('r1').query('select old_master, new_master, reason from pgkeeper.history'),
      [{ old_master: 'n1', new_master: 'r1', reason: 'operator-failover' }],
    );
  });

  step('the other replicas become nodes', async () => {
    for (const name of ['r2', 'r3']) await on(name, ['make-node', name], 0, /is a node and has a vote/);
    for (const name of ['r1', 'r2', 'r3'])
      await server(name).changeSettings({ synchronous_standby_names: 'ANY 1 (n1, n2, r1, r2, r3)' });
    await sites.cluster.untilSettled('r1');
    assert.deepEqual(await members('r1'), { master: 'r1', voters: ['r1', 'r2', 'r3'], replicas: [] });
  });

  step('the first site returns with its old data, and takes no writes', async () => {
    const [old, wall] = [['n1', 'n2'].map((name) => sites.node(name)), Date.now()];
    // After a power cut, no guard has fenced the master.
    rmSync(join(server('n1').dataDirectory, 'standby.signal'), { force: true });
    for (const { server } of old) await startKilled(server);
    for (const { worker } of old) worker.start();
    for (const { worker } of old) await worker.untilDecision('site-replaced', wall);
    await sites.node('n1').worker.untilDecision('server-retired', wall);
    await delay(failoverTimeMs + leaseTtlMs);
    for (const { server, worker } of old) {
      assert.ok(!worker.decisions(wall).some(({ reason }) => reason === 'promoting'));
      await worker.stop();
      if (!server.isRunning()) continue;
      assert.deepEqual(await server.query('select pg_is_in_recovery() as standby'), [{ standby: true }]);
      await server.stop();
    }
  });

  step('an old node returns as a replica, and gets the master back', async () => {
    const copy = await pgkeeper([
      'clone',
      '--from',
      conninfo('r1'),
      '-D',
      server('n1').dataDirectory,
      '--force',
      '--name',
      'n1',
      '--bin-directory',
      server('n1').installation.binDirectory,
    ]);
    assert.equal(copy.code, 0, copy.err);
    await server('n1').start();
    await on('r1', ['add-replica', 'n1', conninfo('n1')]);
    sites.node('n1').worker.start();
    await server('n1').changeSettings({ synchronous_standby_names: 'ANY 1 (n1, n2, r1, r2, r3)' });
    await on('r1', ['make-node', 'n1']);
    await sites.cluster.untilSettled('r1');
    await on('r1', ['make-replica', 'r3', '--upstream', 'r2'], 0, /is a replica and has no vote any more/);
    await untilStreams('r3', 'r2');
    await until('n1 can take over', () => on('r1', ['switchover', 'n1', '--dry-run'], 0, /^/), 30_000, 1000);
    await on('r1', ['switchover', 'n1']);
    await server('n1').query('create table moved_back ()');
    await untilMarked('r3', 'moved_back');
    assert.deepEqual(await members('n1'), { master: 'n1', voters: ['n1', 'r1', 'r2'], replicas: ['r3<r2'] });
    await sites.assertNothingLost(sites.node('n1'));
  });

  step('a take-over does not stop a site that has kept running, and both sites report it', async () => {
    await sites.node('r3').worker.kill();
    const client = await server('r3').connect();
    await requestPromotion(client);
    await until(
      'r3 is promoted',
      async () => (await client.query('select where not pg_is_in_recovery()')).rowCount === 1,
    );
    await client.query('set synchronous_commit = local');
    await writeTakeOver(client, 'r3', 3_000_000).finally(() => client.end());
    const found: unknown[] = [];
    await watchForTakeOver({
      nodeName: 'n1',
      ownConninfo: conninfo('n1'),
      onTakeOver: (registry) => found.push(registry),
    });
    assert.deepEqual(found, []);
    await server('r3').changeSettings({ synchronous_standby_names: '' });
    sites.node('r3').worker.start();
    for (const [name, code] of [
      ['n1', 'replica-took-over'],
      ['r3', 'removed-master-runs'],
    ] as const) {
      const sql = 'select from pgkeeper.events where code = $1 and node = $2';
      await until(code, async () => (await server(name).poll(sql, [code, name])).length === 1, 60_000, 500);
    }
    const { out } = await pgkeeper(['check', '--json', '-d', conninfo('r3')]);
    assert.deepEqual(out.match(/\w+ was removed as lost.{23}/g), [
      'n1 was removed as lost, but answers as master',
    ]);
    await on('n1', ['del-replica', 'r3']);
  });
});
