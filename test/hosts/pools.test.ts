/** The pools and the pager of docs/guide.md, when HAProxy fails on one host and when the master's host reboots. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { findingDelayMs } from '../../src/daemon/jobs/findings/finding-watch.js';
import { until } from '../../src/testbed/until.js';
import { prepareEmptyHost } from '../support/empty-hosts.js';
import { example, installByGuide, poolsUri, startPager } from '../support/guide-hosts.js';
import { debian, PackagedCluster } from '../support/packaged-cluster.js';
import type { SystemdHost } from '../support/systemd-hosts.js';

const cluster = new PackagedCluster();
const alerts: string[] = [];
after(() => cluster.end());

/** A new client with the manual's URI of all pools, which tries n1 first. Returns the address of the pool that has taken the client. */
function connectByUri() {
  const inOrder = poolsUri.replace('load_balance_hosts=random', 'load_balance_hosts=disable');
  const commands = `-v ON_ERROR_STOP=1 -o /dev/null -c 'select txid_current()' -c '\\echo :HOST'`;
  return cluster.named('n3').run(`PGPASSWORD=APP_PASSWORD timeout 20 psql -X ${commands} '${inOrder}'`);
}

const untilJournal = (host: SystemdHost, since: number, words: string) =>
  until(
    `the worker of ${host.name} logs "${words}"`,
    () => host.run(`journalctl -u pgkeeper --since @${Math.floor(since / 1000)} | grep '${words}'`),
    60_000,
    500,
  );

cluster.step('install', async () => {
  await cluster.bootEmpty([debian, debian, debian]);
  startPager(alerts);
  await cluster.onAll(prepareEmptyHost);
  await installByGuide(cluster.hosts);
  await cluster.admitWriter();
  const n1 = cluster.named('n1');
  await n1.run(`set -e\n${example('test-page')}`);
  assert.equal(alerts.splice(0).filter((one) => one.startsWith('test-page: ')).length, 3);
  assert.equal(await connectByUri(), n1.host);
});

cluster.step("a reboot of the master's host alerts nobody", async () => {
  const { master } = await cluster.untilWhole();
  await master.reboot();
  await cluster.untilWhole();
  // A fault that had begun with the reboot would have paged by then.
  await delay(findingDelayMs + 30_000);
  assert.deepEqual(alerts, []);
});

cluster.step('HAProxy cannot start on the first host of the URI', async (note) => {
  const n1 = cluster.named('n1');
  const since = Date.now();
  const override = '/etc/systemd/system/haproxy.service.d/override.conf';
  await n1.run(`printf '[Service]\\nExecStartPre=/bin/false\\n' > ${override}; systemctl daemon-reload`);
  await n1.attempt('systemctl restart haproxy');
  await untilJournal(n1, since, 'closed the pool');
  assert.notEqual(await connectByUri(), n1.host);
  note(`a new client reached the master after ${Math.round((Date.now() - since) / 1000)} s`);
  assert.match((await n1.run('pgkeeper check')).replace(/\s+/g, ' '), /it is closed to new clients/);

  const killedAt = Date.now();
  await n1.run('kill -KILL $(systemctl show -P MainPID pgkeeper)');
  await until('PgBouncer was resumed', () =>
    n1.run(`journalctl -u pgbouncer | grep "RESUME 'pgkeeper_auth'"`),
  );
  await untilJournal(n1, killedAt + 1000, 'closed the pool');

  await n1.run(`rm ${override}; systemctl daemon-reload; pgkeeper proxy-config --install`);
  assert.equal(await connectByUri(), n1.host);
});
