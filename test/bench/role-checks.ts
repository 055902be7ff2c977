/** Benchmark case `http`: role checks at a fixed rate against a master that takes writes. */
import { setTimeout as delay } from 'node:timers/promises';
import type { TestCluster } from '../../src/testbed/cluster.js';
import { freePort } from '../../src/testbed/free-port.js';
import { until } from '../../src/testbed/until.js';
import { type Address, get } from '../support/http-client.js';
import type { Figure } from './figure.js';

const perSecond = 500;
const warmUpSeconds = 2;

export async function measureRoleChecks(cluster: TestCluster, seconds: number): Promise<readonly Figure[]> {
  const { server, worker } = cluster.node('n1');
  const address = { host: server.host, port: await freePort(server.host) };
  await server.changeSettings({ 'pg_keeper.http_listen': `${address.host}:${address.port}` });
  await until('/primary is 200', async () => (await get(address, '/primary')).status === 200);
  const since = Date.now();
  await sendChecks(address, warmUpSeconds);
  const checks = await sendChecks(address, seconds);
  const times = checks.map(({ ms }) => ms).sort((a, b) => a - b);
  const at = (share: number) => [times[Math.ceil(share * times.length) - 1] ?? Number.NaN];
  const lapses = worker.decisions(since).filter(({ reason }) => reason === 'lease-lapsed');
  const what = `GET /primary, ${perSecond} a second for ${seconds} s`;
  return [
    { name: `${what}: p50`, unit: 'ms', values: at(0.5), digits: 2 },
    { name: `${what}: p99`, unit: 'ms', values: at(0.99), digits: 2 },
    { name: `${what}: slowest`, unit: 'ms', values: at(1), digits: 2 },
    { name: `${what}: not 200`, unit: 'requests', values: [checks.filter(({ ok }) => !ok).length] },
    { name: `${what}: lease lapsed`, unit: 'times', values: [lapses.length] },
  ];
}

interface Check {
  readonly ok: boolean;
  /** From before the connect to the close. */
  readonly ms: number;
}

/** Sends on schedule without waiting for answers, so that a slow answer cannot hide the ones behind it. */
async function sendChecks(address: Address, seconds: number): Promise<readonly Check[]> {
  const start = performance.now();
  const checks: Promise<Check>[] = [];
  for (let i = 0; i < seconds * perSecond; i++) {
    const earlyMs = start + (i * 1000) / perSecond - performance.now();
    if (earlyMs > 0) await delay(earlyMs);
    const sentAt = performance.now();
    checks.push(
      get(address, '/primary').then(({ status }) => ({ ok: status === 200, ms: performance.now() - sentAt })),
    );
  }
  return Promise.all(checks);
}
