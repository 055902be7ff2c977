/** `take-over --drill` beside a first site that runs. */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { keeperRole } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { type Outcome, pgkeeper } from '../../support/command-line.js';
import { FailoverCluster, stepsOn } from '../../support/failover-cluster.js';
import { watchForTakeOver } from '../../support/take-over-watch.js';

describe('a declared drill', { concurrency: false }, () => {
  let sites: FailoverCluster;

  before(async () => {
    sites = await FailoverCluster.create({ nodes: 2, syncNames: '' });
  });

  after(async () => {
    await sites?.remove();
  });

  const step = stepsOn(() => sites);
  const server = (name: string) => sites.node(name).server;
  const conninfo = (name: string) => server(name).conninfo(keeperRole);
  const hookFile = () => join(server('r1').folder, 'hook-ran');

  async function on(name: string, args: readonly string[], code = 0, message = /./): Promise<Outcome> {
    const outcome = await pgkeeper([...args, '-d', conninfo(name)]);
    assert.equal(outcome.code, code, `${args.join(' ')}: ${outcome.err}`);
    assert.match(outcome.err, message);
    return outcome;
  }

  const untilHas = (name: string, table: string) =>
    until(`${name} has ${table}`, () => server(name).poll(`select from public.${table}`), 60_000, 200);

  step('a drill is refused while it would write into the archive', async () => {
    await sites.writer.stop();
    await server('n1').query(`create extension postgres_fdw;
      create server production foreign data wrapper postgres_fdw options (host '127.0.0.1', port '${server('n1').port}');
      create user mapping for current_user server production;
      create table orders (g int); create foreign table far (g int) server production options (table_name 'orders')`);
    for (const name of ['r1', 'r2', 'r3']) {
      const replica = await sites.cluster.addServer(name);
      await replica.server.copyOf(server('n1'), keeperRole);
      if (name === 'r1')
        await replica.server.changeSettings({
          archive_mode: 'on',
          'pg_keeper.role_command': `test %m != r1 || touch ${hookFile()}`,
        });
      await replica.server.start();
      await on(name, ['add-replica', name, conninfo(name), ...(name === 'r2' ? ['--upstream', 'r1'] : [])]);
      replica.worker.start();
    }
    const { err } = await on(
      'r1',
      ['take-over', '--drill', '--yes'],
      4,
      /write its timeline into the WAL archive/,
    );
    await server('r1').query(/ALTER SYSTEM SET [^;]*/.exec(err)?.[0] ?? '');
    await server('r1').restart();
    const senders = "select from pg_stat_replication where application_name = 'r2' and state = 'streaming'";
    await until(
      'r2 streams from r1',
      async () => (await server('r1').poll(senders)).length === 1,
      60_000,
      200,
    );
  });

  step('the drill becomes a cluster with the replicas that stream from it', async () => {
    const { out, err } = await on(
      'r1',
      ['take-over', '--drill', '--yes', '--json'],
      0,
      /pgkeeper del-replica r2/,
    );
    assert.match(err, /foreign tables in postgres may still reach production.*again as a superuser/);
    const again = await pgkeeper(['take-over', '--drill', '--yes', '-d', server('r1').conninfo()]);
    assert.match(again.err, /The foreign server production is disconnected/);
    await assert.rejects(server('r1').query('insert into far values (1)'), /could not connect/);
    const { drill, followers } = JSON.parse(out);
    assert.deepEqual({ drill, followers }, { drill: true, followers: ['r2'] });
    await on('r1', ['take-over', '--drill', '--yes'], 0, /the master already/);
    await on('r1', ['take-over', '--yes'], 4, /belongs to a drill/);
    await server('r1').query('create table after_take_over ()');
    await untilHas('r2', 'after_take_over');
    await on('r1', ['make-node', 'r2']);
    await until('r2 can take over', () => on('r1', ['switchover', 'r2', '--dry-run'], 0, /^/), 60_000, 1000);
    await on('r1', ['switchover', 'r2']);
    await server('r2').query('create table of_drill ()');
    await untilHas('r1', 'of_drill');
    assert.ok(!existsSync(hookFile()));
  });

  step('the first site goes on after a restart of all its servers and workers', async () => {
    const site = ['n1', 'n2'].map((name) => sites.node(name));
    for (const { worker } of site) await worker.kill();
    for (const { server } of site) await server.stop('immediate');
    // The worker of r3 now asks the other replicas for a master.
    for (const { server } of site) await server.start();
    const since = Date.now();
    for (const { worker } of site) worker.start();
    const writes = async (): Promise<boolean> =>
      (await Promise.allSettled(site.map(({ server }) => server.query('create table of_site ()')))).some(
        ({ status }) => status === 'fulfilled',
      );
    await until(
      'a master is ready',
      () =>
        site.some(({ worker }) => worker.decisions(since).some(({ reason }) => reason === 'master-ready')),
      60_000,
    );
    await until('the first site takes writes', writes, 60_000, 200);
    await untilHas('r3', 'of_site');
    await watchForTakeOver({
      nodeName: 'n2',
      ownConninfo: conninfo('n2'),
      onTakeOver: () => assert.fail('the drill was taken for a take-over'),
    });
    for (const { worker } of site)
      assert.ok(!worker.decisions(since).some(({ reason }) => reason === 'site-replaced'));
    const { out, err } = await pgkeeper(['check', '-d', conninfo('n2')]);
    assert.match(out + err, /pgkeeper del-replica r2/);
    for (const name of ['r2', 'r1']) await on('n2', ['del-replica', name]);
  });
});
