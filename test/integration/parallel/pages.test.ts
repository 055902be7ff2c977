/** What the pager gets for planned work, a crash, a failover and a removal. */

import assert from 'node:assert/strict';
import { chmodSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { openClient } from '../../../src/postgres/client/connect.js';
import { until } from '../../../src/testbed/until.js';
import { succeeds } from '../../support/loopback-cluster.js';
import { type Page, PagedCluster } from '../../support/paged-cluster.js';
import type { SetupHost } from '../../support/setup-host.js';
import { whyMissing } from '../../support/shipped-config.js';

describe('the pager', { concurrency: false, skip: whyMissing('haproxy-13', 'pgbouncer-13') ?? false }, () => {
  const cluster = new PagedCluster();
  const run = (...args: readonly string[]) => succeeds(cluster.run(master, ...args));
  const standbys = (): readonly SetupHost[] => cluster.hosts.filter((host) => host !== master);
  let master = cluster.n1;

  before(() => cluster.create(['max_prepared_transactions=2']));
  after(() => cluster.remove());

  cluster.step('a test page comes from every node', async () => {
    assert.equal(JSON.parse((await run('test-page', '--json')).out).ok, true);
    assert.deepEqual(
      cluster.takePages().map(({ node, event }) => `${node} ${event}`),
      ['n1 test-page', 'n2 test-page', 'n3 test-page'],
    );
  });

  cluster.step('restart waits for a transaction that would keep a standby closed, and names it', async () => {
    await master.query('create table items (id int)');
    await master.query('grant all on items to pgkeeper');
    const client = await openClient(cluster.conninfoOf(master), {
      applicationName: 'batch',
      connectTimeoutMs: 10_000,
    });
    try {
      await client.query(`set idle_in_transaction_session_timeout = 0; begin; do $$ begin for i in 1..100 loop
        begin insert into public.items values (i); exception when others then null; end; end loop; end $$`);
      const [{ pid }] = (await client.query('select pg_backend_pid() as pid')).rows;
      await master.query('insert into items values (0)');
      await delay(5100);
      const named = new RegExp(`pid ${pid} .*more than 64 subtransactions`, 's');
      assert.match((await run('check')).out.replace(/\s+/g, ' '), named);
      const [started] = await cluster.n2.query('select pg_postmaster_start_time()');
      const { code, err } = await cluster.run(master, 'restart', 'n2', '--timeout', '3s');
      assert.equal(code, 5, err);
      assert.match(err, new RegExp(`the restart waits, because .*${named.source}`, 's'));
      assert.deepEqual(await cluster.n2.query('select pg_postmaster_start_time()'), [started]);
    } finally {
      await client.end();
    }
  });

  cluster.step(
    'restart waits for such a prepared transaction too, and check and rebuild name it',
    async () => {
      await master.query(`begin; do $$ begin for i in 1..100 loop
      begin insert into public.items values (i); exception when others then null; end; end loop; end $$;
      prepare transaction 'batch'`);
      try {
        const named =
          /prepared transaction 'batch' .*more than 64 subtransactions.*ROLLBACK PREPARED 'batch'/s;
        const [started] = await cluster.n2.query('select pg_postmaster_start_time()');
        const { code, err } = await cluster.run(master, 'restart', 'n2', '--timeout', '3s');
        assert.equal(code, 5, err);
        assert.match(err, named);
        assert.deepEqual(await cluster.n2.query('select pg_postmaster_start_time()'), [started]);
        assert.match((await run('check')).out.replace(/\s+/g, ' '), named);
        assert.match((await run('rebuild', 'n2', '--dry-run')).err, named);
      } finally {
        await master.query(`rollback prepared 'batch'`);
      }
    },
  );

  cluster.step('a rolling restart and the maintenance of a node page nobody', async () => {
    await run('restart');
    master = await cluster.untilWhole(master);
    const [host = master] = standbys();
    await run('maintenance', host.name, 'on');
    await host.switchOff();
    await until('the master misses it', async () =>
      /code="unreachable"/.test(await cluster.metricsOf(master)),
    );
    // More than twice the delay of a page.
    await delay(12_000);
    await host.boot();
    host.startWorker();
    await cluster.untilWhole();
    await run('maintenance', host.name, 'off');
    await cluster.untilHealthy();
    assert.deepEqual(cluster.takePages(), []);
  });

  cluster.step("a standby pages a fault and its end while the master's command fails", async () => {
    const block = join(cluster.pagerFolder, master.name);
    const pageOf = async (event: string): Promise<readonly Page[]> => {
      const matches = (one: Page): boolean => one.event === event && one.findings.includes('pool-fails');
      return (await cluster.untilPage(event, matches)).filter(matches);
    };
    writeFileSync(block, '');
    await cluster.proxy.stop('pgbouncer-13');
    assert.match((await pageOf('finding-lasts'))[0]?.text ?? '', /\[pool-fails\] warning: /);
    await cluster.proxy.startPool();
    await pageOf('finding-ended');
    rmSync(block);
    await run('test-page');
    await cluster.untilHealthy();
    assert.deepEqual(
      cluster.takePages().filter(({ findings }) => findings.includes('pool-fails')),
      [],
    );
  });

  cluster.step('the crash of a backend is named as crash recovery', async () => {
    const [host = master] = standbys();
    const client = await openClient(cluster.conninfoOf(host), {
      applicationName: 'victim',
      connectTimeoutMs: 10_000,
    });
    client.on('error', () => undefined);
    process.kill((await client.query('select pg_backend_pid() as pid')).rows[0].pid, 'SIGKILL');
    const pages = await cluster.untilPage('the end', ({ text }) => text.includes('healthy again'));
    assert.match(
      pages.find(({ node, event }) => node === host.name && event === 'crash-recovery')?.text ?? '',
      /crash recovery/,
    );
  });

  cluster.step(
    'a failover pages with its outcome, and the next master reports the end of an older fault',
    async () => {
      await cluster.untilHealthy();
      await cluster.proxy.stop('pgbouncer-13');
      await cluster.untilPage('the pool', ({ findings }) => findings.includes('pool-fails'));
      const old = master;
      await old.switchOff();
      const pages = [
        ...(await cluster.untilPage('the lost host', ({ findings }) => findings.includes('unreachable'))),
      ];
      const outcomes = pages.filter(({ event }) => event === 'failed-over');
      assert.equal(outcomes.length, 1, JSON.stringify(pages));
      assert.match(
        outcomes[0]?.text ?? '',
        new RegExp(`^n\\d has taken over from ${old.name} after [\\d.]+ s, because`),
      );
      await cluster.proxy.startPool();
      await old.boot();
      old.startWorker();
      pages.push(...(await cluster.untilPage('the end', ({ text }) => text.includes('healthy again'))));
      await cluster.untilHealthy();
      const ofPool = () =>
        pages.filter(({ findings }) => findings.includes('pool-fails')).map(({ event }) => event);
      await until(
        'the end of the fault is paged',
        () => pages.push(...cluster.takePages()) && ofPool().at(-1) === 'finding-ended',
      );
    },
  );

  cluster.step('if all servers are stopped, each worker pages, and the end is reported', async () => {
    master = await cluster.untilWhole();
    // PostgreSQL does not start with this mode.
    for (const host of cluster.hosts) chmodSync(host.data, 0o777);
    await Promise.all(cluster.hosts.map((host) => host.pgCtl('stop')));
    const pages: Page[] = [];
    // The master's finding names the cause once its worker has tried a start.
    const has = (event: string) => (host: SetupHost) =>
      pages.some(
        (one) => one.event === event && one.text.match(`${host.name} (cannot be reached|does not start)`),
      );
    const untilPaged = (event: string) => () => {
      pages.push(...cluster.takePages());
      return cluster.hosts.every(has(event)) || assert.fail(JSON.stringify(pages));
    };
    await until('each server is paged', untilPaged('finding-lasts'), 60_000, 200);
    for (const host of cluster.hosts) chmodSync(host.data, 0o700);
    // The master's worker starts its own server.
    for (const host of standbys()) await host.pgCtl('start', '-l', `${host.data}.start.log`);
    await until('each end is paged', untilPaged('finding-ended'), 120_000, 200);
  });

  cluster.step(
    'a node that del-node has removed raises no alert, and one that is dropped by hand does',
    async () => {
      master = await cluster.untilWhole();
      const [host = master] = standbys();
      const removals = (): number => host.workerLog.split('cannot find this node in the registry').length - 1;
      const pagesOfHost = (): readonly Page[] => cluster.takePages().filter(({ node }) => node === host.name);
      const isSilent = async (): Promise<boolean> =>
        (await cluster.metricsOf(host)).match(/^pgkeeper_\w+/gm)?.join() === 'pgkeeper_build_info';
      await cluster.untilHealthy();
      cluster.takePages();
      await run('del-node', host.name);
      await until('the worker notices its removal', () => removals() > 0);
      await until('it has no metric to alert on', isSilent);
      // More than the delay of a page.
      await delay(8000);
      assert.deepEqual(pagesOfHost(), []);
      await host.killWorker();
      host.startWorker();
      await until('its next worker has no such metric either', isSilent);

      await run('add-node', host.name, cluster.conninfoOf(host));
      await cluster.untilWhole();
      await until('it has its metrics again', async () =>
        /^pgkeeper_is_standby.* 1$/m.test(await cluster.metricsOf(host)),
      );
      await until('it votes again', async () =>
        /^pgkeeper_votes_held.* 3$/m.test(await cluster.metricsOf(master)),
      );
      assert.deepEqual(pagesOfHost(), []);
      await master.query(
        `set pg_keeper.edit_node_info = on; delete from pgkeeper.node_info where name = '${host.name}'`,
      );
      await cluster.untilPage('the removal', ({ node, event }) => node === host.name && event === 'removed');
      const metrics = await until('it has a finding', async () => {
        const text = await cluster.metricsOf(host);
        return text.includes('level="problem",code="removed"') && text;
      });
      cluster.assertAlertFires((await cluster.metricsOf(master)) + metrics, 'removed');
    },
  );
});
