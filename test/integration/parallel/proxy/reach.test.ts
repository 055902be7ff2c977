/** A real HAProxy reaches the master, but not a standby. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { freePort } from '../../../../src/testbed/free-port.js';
import { until } from '../../../../src/testbed/until.js';
import { succeeds } from '../../../support/loopback-cluster.js';
import { PagedCluster } from '../../../support/paged-cluster.js';
import { whyMissing } from '../../../support/shipped-config.js';

describe('a standby that a proxy does not reach', {
  concurrency: false,
  skip: whyMissing('haproxy-13', 'pgbouncer-13') ?? false,
}, () => {
  const cluster = new PagedCluster();
  const { n1, n2, n3 } = cluster;
  const sockets = new Set<Socket>();
  /** It never answers, like a port behind a firewall. */
  const silent = createServer((socket) => sockets.add(socket.on('error', () => undefined).resume()));
  let [original, silentPort] = ['', 0];

  const run = async (...args: readonly string[]) => {
    const { code, out, err } = await cluster.run(n1, ...args);
    return { code, text: (out + err).replace(/\s+/g, ' ') };
  };
  const assertRun = async (code: number, pattern: RegExp, ...args: readonly string[]): Promise<void> => {
    const outcome = await run(...args);
    assert.equal(outcome.code, code, outcome.text);
    assert.match(outcome.text, pattern);
  };
  const untilStatus = (pattern: RegExp): Promise<unknown> =>
    until(`status shows ${pattern}`, async () => pattern.test((await run('status')).text), 60_000, 1000);
  const startProxy = async (text: string): Promise<void> => {
    await cluster.proxy.stop('haproxy-13');
    writeFileSync(join(cluster.proxy.folder, 'haproxy.cfg'), text);
    await cluster.proxy.startHaproxy('haproxy-13');
  };
  /** Only the server lines change. */
  const withSilent = (port: number, text = original): string =>
    text.replaceAll(` 127.0.0.1:${port} `, ` 127.0.0.1:${silentPort} `);

  before(async () => {
    await cluster.create();
    original = readFileSync(join(cluster.proxy.folder, 'haproxy.cfg'), 'utf8');
    silentPort = await freePort('127.0.0.1');
    await once(silent.listen(silentPort, '127.0.0.1'), 'listening');
    await succeeds(cluster.run(n1, 'priority', 'n2', '200'));
  });

  after(async () => {
    for (const socket of sockets) socket.destroy();
    silent.close();
    await cluster.remove();
  });

  cluster.step('the start of a worker and of the proxy gives no finding', async () => {
    await n2.killWorker();
    n2.startWorker();
    await startProxy(original);
    const sql = `select from pg_stat_activity where application_name = 'pgkeeper logins' and query ~ 'unreached'`;
    for (const end = performance.now() + 14_000; performance.now() < end; await delay(300))
      assert.deepEqual(await n1.query(sql), []);
    await assertRun(0, /would hand over to n2/, 'switchover', '--dry-run');
  });

  cluster.step('a silent listener is a finding, and no unforced switchover goes there', async () => {
    await startProxy(withSilent(cluster.httpPortOf(n2)));
    const finding = /n2:? cannot be reached on its HTTP listener by the proxy 127\S+ on \S+ \(127.0.0.1\)/;
    const pages = await cluster.untilPage('it', ({ findings }) => findings.includes('unreached-by-proxy'));
    assert.match(pages.at(-1)?.text ?? '', finding);
    assert.match(await cluster.metricsOf(n1), /^pgkeeper_finding\{.*code="unreached-by-proxy"/m);
    assert.match((await run('status')).text, finding);
    await assertRun(0, finding, 'check');
    const refusal = /does not reach the HTTP listener of n2.*switchover n2 --force/;
    await Promise.all([
      assertRun(4, refusal, 'switchover', 'n2', '--dry-run'),
      assertRun(0, /would hand over to n2/, 'switchover', 'n2', '--dry-run', '--force'),
      assertRun(0, /would hand over to n3/, 'switchover', '--dry-run'),
      assertRun(0, /n3/, 'restart', 'n1', '--dry-run'),
    ]);
    await assertRun(4, refusal, 'switchover', 'n2');
  });

  cluster.step('SQL and restart do not take it when no other standby can become master', async () => {
    await succeeds(cluster.run(n1, 'priority', 'n3', '0'));
    await assertRun(4, /HTTP listener of n2.*--in-place/, 'restart', 'n1', '--dry-run');
    await n1.query('select pgkeeper.switchover()');
    const sql = `select state, reason from pgkeeper.requests order by id desc limit 1`;
    const request = await until('the request ends', async () =>
      (await n1.query(sql)).find(({ state }) => state !== 'asked'),
    );
    assert.equal(request.state, 'refused');
    assert.match(request.reason, /does not reach the HTTP listener of n2/);
    await succeeds(cluster.run(n1, 'priority', 'n3', '100'));
  });

  cluster.step('a dead proxy blocks nothing', async () => {
    await cluster.proxy.stop('haproxy-13');
    await assertRun(0, /would hand over to n2/, 'switchover', 'n2', '--dry-run');
  });

  cluster.step('a silent PostgreSQL port is a finding', async () => {
    await startProxy(withSilent(cluster.portOf(n3)));
    await untilStatus(/n3 cannot be reached on its PostgreSQL port/);
    await assertRun(
      0,
      /NOT \[n3\] the proxy .* the PostgreSQL port of n3.*over to n2/,
      'switchover',
      '--dry-run',
    );
  });

  cluster.step('a file of 0.8.0 shows a listener that is off, also after a forced switchover', async () => {
    const older = original.replace(/&alive=\S*&pid=%pid/, '');
    assert.notEqual(older, original);
    await startProxy(older);
    await n2.query(`alter system set pg_keeper.http_listen = 'off'`);
    await n2.query('select pg_reload_conf()');
    await untilStatus(
      /^(?!.*n3 cannot).*n2 cannot be reached on its HTTP listener by the proxy \S+ on 127.0.0.1,/,
    );
    await assertRun(0, /warning: n2 cannot be reached/, 'switchover', 'n2', '--force');
    await untilStatus(/n2 cannot be reached on its HTTP listener .* reach no master/);
    await n2.query('alter system reset pg_keeper.http_listen');
    await n2.query('select pg_reload_conf()');
    await untilStatus(/^(?!.*by the proxy).*n2/);
  });
});
