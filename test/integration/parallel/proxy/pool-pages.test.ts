/** What the pager gets when the master moves while a real PgBouncer is stopped, or cannot be resumed. */

import assert from 'node:assert/strict';
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { show } from '../../../../src/postgres/upkeep/pool-console.js';
import { fetchPoolPassword, poolRole } from '../../../../src/postgres/upkeep/pool-login.js';
import { until } from '../../../../src/testbed/until.js';
import { succeeds } from '../../../support/loopback-cluster.js';
import { type Page, PagedCluster } from '../../../support/paged-cluster.js';
import type { SetupHost } from '../../../support/setup-host.js';
import { whyMissing } from '../../../support/shipped-config.js';

describe('the pager and a pool', {
  concurrency: false,
  skip: whyMissing('haproxy-13', 'pgbouncer-13') ?? false,
}, () => {
  const cluster = new PagedCluster();
  const { n1, n2, n3 } = cluster;
  /** While this file exists, after_command waits, and so does the new master's RESUME. */
  const hold = join(cluster.folder, 'hold');
  let login = '';

  before(async () => {
    await cluster.create();
    const command = `pg_keeper.after_command=while test -e ${hold}; do sleep 0.1; done`;
    await succeeds(cluster.run(n1, 'set', command));
    const { host, port } = cluster.proxy.pool;
    const password = await fetchPoolPassword(cluster.conninfoOf(n1));
    login = `host=${host} port=${port} dbname=pgbouncer user=${poolRole} password=${password}`;
  });
  after(() => cluster.remove());

  const isPaused = async (): Promise<boolean> =>
    (await show<{ key: string; value: string }>(login, 'STATE')).some(
      ({ key, value }) => key === 'paused' && value === 'yes',
    );

  /** Runs `whilePaused` when `target` is master, and has not sent RESUME yet. */
  async function switchOver(
    old: SetupHost,
    target: SetupHost,
    whilePaused: () => Promise<void>,
  ): Promise<void> {
    writeFileSync(hold, '');
    const [{ id }] = await old.query('select pgkeeper.switchover($1) as id', [target.name]);
    await until(
      'the target is master',
      async () => (await target.query('select where not pg_is_in_recovery()')).length > 0,
    );
    assert.equal(await isPaused(), true);
    await whilePaused();
    rmSync(hold);
    const doneSql = `select from pgkeeper.requests where id = $1 and state = 'done'`;
    await until('the switchover is done', async () => (await target.query(doneSql, [id])).length > 0);
  }

  cluster.step('a pool that is replaced during a switchover pages nobody', async () => {
    await switchOver(n1, n2, async () => {
      await until('the target has logged in to the console beforehand', async () =>
        (await show<{ application_name: string }>(login, 'CLIENTS')).some(
          (one) => one.application_name === 'pgkeeper n2',
        ),
      );
      await cluster.proxy.stop('pgbouncer-13');
    });
    await cluster.proxy.startPool();
    await cluster.untilWhole(n1);
    await cluster.untilHealthy();
    assert.deepEqual(cluster.takePages(), []);
    for (const { workerLog } of cluster.hosts) assert.doesNotMatch(workerLog, /could not resume/);
  });

  /** Freezes the paused pool, so that no RESUME gets an answer until the pager has the pool. */
  async function assertPagedWithEnd(old: SetupHost, target: SetupHost): Promise<void> {
    await switchOver(old, target, async () => cluster.proxy.signal('pgbouncer-13', 'SIGSTOP'));
    const untilEvent = (wanted: string): Promise<readonly Page[]> =>
      cluster.untilPage(wanted, ({ event, findings }) => event === wanted && findings.includes('pool-fails'));
    const pages = [...(await untilEvent('finding-lasts'))];
    await until('the former master has given its warning', () => old.workerLog.includes('could not resume'));
    cluster.proxy.signal('pgbouncer-13', 'SIGCONT');
    pages.push(...(await untilEvent('finding-ended')));
    assert.equal(await isPaused(), false);
    assert.deepEqual(
      pages.filter(({ event }) => !event.startsWith('finding-')),
      [],
    );
  }

  cluster.step('a pool that stays paused pages as a finding, and so does its end', () =>
    assertPagedWithEnd(n2, n3),
  );

  cluster.step('that also holds for a pool that only the former master lists', async () => {
    await n1.killWorker();
    n1.startWorker(undefined, { PGKEEPER_PGBOUNCER: ';' });
    await cluster.untilWhole(n2);
    await until('the worker is back', () => cluster.metricsOf(n1));
    await cluster.untilHealthy();
    cluster.takePages();
    await assertPagedWithEnd(n3, n1);
    assert.doesNotMatch(n1.workerLog, /could not resume/);
  });
});
