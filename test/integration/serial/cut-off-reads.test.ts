/** The read check of a standby that has no master. Each server runs in its own network namespace. */
import assert from 'node:assert/strict';
import { after, before, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { until } from '../../../src/testbed/until.js';
import { FailoverCluster, failoverTimeMs, stepsOn } from '../../support/failover-cluster.js';
import { Hosts, whyNoHosts } from '../../support/hosts.js';
import { exchange, requestText } from '../../support/http-client.js';

const why = whyNoHosts();
if (why !== null) process.stderr.write(`!! NOT TESTED: reads on a cut-off standby: ${why}\n`);

describe('reads on a standby without a master', { concurrency: false, skip: why ?? false }, () => {
  const hosts = new Hosts(['n1', 'n2', 'n3']);
  let three: FailoverCluster;

  before(async () => {
    hosts.create();
    three = await FailoverCluster.create({
      nodes: 3,
      syncNames: 'ANY 1 (n1, n2, n3)',
      placeOf: (name) => hosts.placeOf(name),
      settings: { 'pg_keeper.http_listen': '*:8008' },
    });
    await three.untilAllVote('n1');
    await three.untilStreamingBySlot();
  });

  after(async () => {
    await three?.remove();
    hosts.remove();
  });

  const step = stepsOn(
    () => three,
    () => hosts.heal(),
  );

  async function statusOf(name: string, path = '/replica'): Promise<number> {
    return (await exchange({ host: hosts.placeOf(name).host, port: 8008 }, requestText(path, 'GET'))).status;
  }

  const untilStatus = (name: string, status: number): Promise<unknown> =>
    until(`${name} answers ${status}`, async () => (await statusOf(name)) === status, 60_000, 100);

  async function assertOffered(...names: readonly string[]): Promise<void> {
    for (const end = performance.now() + 3 * failoverTimeMs; performance.now() < end; await delay(200))
      for (const name of names) assert.equal(await statusOf(name), 200, name);
  }

  step('an isolated standby is withdrawn, and returns with the network', async () => {
    await untilStatus('n3', 200);
    hosts.isolate('n3');
    await untilStatus('n3', 503);
    assert.equal(await statusOf('n3', '/read-only'), 503);
    await until('the proxies are told', async () => (await statusOf('n3', '/cut-off')) === 200);
    assert.deepEqual([await statusOf('n2'), await statusOf('n2', '/cut-off')], [200, 503]);
    hosts.heal();
    await untilStatus('n3', 200);
    await three.cluster.untilSettled('n1');
  });

  step('a standby that reaches only another standby is withdrawn too', async () => {
    hosts.cut('n1', 'n3');
    await untilStatus('n3', 503);
    hosts.heal();
    await untilStatus('n3', 200);
    await three.cluster.untilSettled('n1');
  });

  step('the standbys of an idle master are offered', async () => {
    await three.writer.stop();
    await assertOffered('n2', 'n3');
  });

  step('standbys are offered while no node can be master', async () => {
    const n1 = three.node('n1');
    for (const name of ['n2', 'n3']) await n1.server.query('select pgkeeper.set_priority($1, 0)', [name]);
    await delay(failoverTimeMs);
    hosts.isolate('n1');
    await assertOffered('n2', 'n3');
    for (const name of ['n2', 'n3']) assert.equal(await statusOf(name, '/primary'), 503);
  });
});
