/** Role checks with `wait`: when the worker holds them, what releases them, and the listener's limits. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import * as tls from 'node:tls';
import { type NodeView, nodeView } from '../../../src/core/node-view.js';
import { limits } from '../../../src/http/connections.js';
import { HeldChecks, maxHeldChecks } from '../../../src/http/held-checks.js';
import { listen } from '../../../src/http/listener.js';
import { roleChecks } from '../../../src/http/role-checks.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { until } from '../../../src/testbed/until.js';
import { makeCertificates } from '../../support/certificates.js';
import { replyOn, requestText } from '../../support/http-client.js';
import { keeperOf, stepAt } from '../../support/node-views.js';

const master: NodeView = { ...nodeView(keeperOf('n1'), stepAt), hasPermit: true, leaseLeftMs: 60_000 };
const standby = nodeView(keeperOf('n2'), stepAt);
const spared: NodeView = { ...master, isPrimary: false, leaseLeftMs: 0 };

function nodeWith(view: NodeView, failoverMs = 15_000) {
  const state = { view, arrivals: 0 };
  const heldChecks = new HeldChecks(
    () => state.view,
    () => failoverMs,
  );
  const routes = roleChecks({
    view: () => state.view,
    clusterName: () => 'shop',
    isLive: () => true,
    version: '',
    heldChecks,
    onRoleCheck: () => state.arrivals++,
  });
  return {
    state,
    routes,
    change: (next: NodeView): void => {
      state.view = next;
      heldChecks.review();
    },
    /** Returns a function that gives the status, or 'held'. */
    ask: (url: string): (() => Promise<number | 'held'>) => {
      const [path = '', query] = url.split('?');
      const answer = Promise.resolve(routes.get(path)?.answer(new URLSearchParams(query), false, '10.0.0.1'));
      const status = answer.then((found) => found?.status ?? 404);
      return () => Promise.race([status, nextTurn('held' as const)]);
    },
  };
}

function mockTimeouts(context: TestContext): (ms: number) => void {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  return (ms) => context.mock.timers.tick(ms);
}

test('a check is held only if it asks for that, and already has the answer', async () => {
  for (const [view, url, expected] of [
    [master, '/primary?wait=600&seen=1', 'held'],
    [master, '/replica?wait=600&seen=0', 'held'],
    [master, '/stepped-down?wait=600&seen=1', 'held'],
    [standby, '/stepped-down?wait=600&seen=0', 'held'],
    [master, '/primary?wait=600&seen=0', 200],
    [master, '/stepped-down?wait=600&seen=', 503],
    [master, '/primary?wait=600', 200],
    [master, '/primary?seen=1', 200],
    [master, '/primary?wait=&seen=1', 200],
    [master, '/primary?wait=-1&seen=1', 200],
    [master, '/primary?wait=soon&seen=1', 200],
    [standby, '/replica?wait=600&seen=0&lag=much', 400],
    [spared, '/primary?wait=600&seen=0', 503],
    [spared, '/stepped-down?wait=600&seen=1', 503],
    [{ ...spared, hasSteppedDown: true }, '/stepped-down?wait=600&seen=0', 200],
  ] as const) {
    const node = nodeWith(view);
    assert.deepEqual([await node.ask(url)(), node.state.arrivals], [expected, 1], url);
  }
  assert.equal(await nodeWith(master, 1500).ask('/primary?wait=600&seen=1')(), 200, 'a short T');
});

test('a change releases the checks whose answer it changes', async (context) => {
  mockTimeouts(context);
  const node = nodeWith(standby);
  const urls = ['/replica?lag=1kB&seen=1', '/replica?seen=1', '/primary?seen=0', '/stepped-down?seen=0'];
  const checks = urls.map((url) => node.ask(`${url}&wait=600`));
  const statuses = () => Promise.all(checks.map((status) => status()));
  node.change({ ...standby, lagBytes: 2000 });
  assert.deepEqual(await statuses(), [503, 'held', 'held', 'held']);
  node.change(master);
  assert.deepEqual(await statuses(), [503, 503, 200, 503]);
});

test('/cut-off is held until the standby is cut off', async (context) => {
  mockTimeouts(context);
  const node = nodeWith(standby);
  const status = node.ask('/cut-off?seen=0&wait=5000');
  assert.equal(await status(), 'held');
  node.change({ ...standby, isCutOff: true });
  assert.equal(await status(), 200);
});

test('the end of the lease releases every check, unless the lease was renewed', async (context) => {
  const tick = mockTimeouts(context);
  const node = nodeWith({ ...master, leaseLeftMs: 100 });
  const checks = [node.ask('/primary?wait=600&seen=1'), node.ask('/stepped-down?wait=5000&seen=1')];
  const statuses = () => Promise.all(checks.map((status) => status()));
  tick(100);
  assert.deepEqual(await statuses(), ['held', 'held']);
  node.state.view = spared;
  tick(100);
  assert.deepEqual(await statuses(), [503, 503]);
});

test('checks with the same wait end together, with the answer of that moment, and none waits for over 5 s', async (context) => {
  const tick = mockTimeouts(context);
  const node = nodeWith(standby);
  const [first, long] = [node.ask('/primary?wait=600&seen=0'), node.ask('/primary?wait=1e9&seen=0')];
  tick(500);
  const second = node.ask('/replica?wait=600&seen=1');
  node.state.view = { ...standby, isReplica: false };
  tick(100);
  assert.deepEqual([await first(), await second(), await long()], [503, 503, 'held']);
  tick(4400);
  assert.equal(await long(), 503);
});

for (const scheme of ['HTTP', 'HTTPS'])
  test(`${scheme}: idle clients close no held check, a check above the limit is answered, and a stop waits for none`, async (context) => {
    const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-'));
    context.after(() => rmSync(folder, { recursive: true }));
    makeCertificates(folder);
    const files = { certFile: join(folder, 'server.crt'), keyFile: join(folder, 'server.key') };
    const address = { host: '127.0.0.1', port: await freePort('127.0.0.1') };
    const node = nodeWith(standby);
    const options = { ...address, tls: scheme === 'HTTP' ? null : files, tokenFile: null };
    const listener = await listen(options, node.routes, assert.ifError);
    context.after(() => listener.close());
    const statusOf = async (path: string, state: string): Promise<number> => {
      const socket =
        scheme === 'HTTP' ? connect(address) : tls.connect({ ...address, rejectUnauthorized: false });
      socket.write(requestText(`${path}?wait=5000`, 'HEAD', `X-Haproxy-Server-State: ${state}; name=a/b`));
      return (await replyOn(socket)).status;
    };
    // No wait may end by itself on a slow machine.
    const realTimeout = setTimeout;
    context.mock.method(globalThis, 'setTimeout', (run: () => void, ms: number) =>
      realTimeout(run, ms === 5000 ? 60_000 : ms),
    );
    const unchanged = statusOf('/replica', 'UP');
    const held: Promise<number>[] = [];
    while (held.length < maxHeldChecks - 1) {
      held.push(statusOf('/primary', 'DOWN'));
      await until('the check has arrived', () => node.state.arrivals > held.length, 10_000, 1);
    }
    assert.equal(await statusOf('/primary', 'DOWN'), 503);
    const idle: Promise<unknown>[] = [];
    while (idle.length < limits.connections) {
      const socket = connect(address);
      idle.push(replyOn(socket));
      await once(socket, 'connect');
    }
    await idle[0];
    node.change({ ...master, isReplica: true });
    assert.deepEqual(new Set(await Promise.all(held)), new Set([200]));
    listener.close();
    assert.equal(await unchanged, 0);
    await Promise.all(idle);
  });

test('a check whose connection was reset before it was read names no proxy', async () => {
  const { routes, state } = nodeWith(master);
  for (const path of ['/primary', '/stepped-down'])
    await routes.get(path)?.answer(new URLSearchParams('proxy=a'), false);
  assert.equal(state.arrivals, 0);
});
