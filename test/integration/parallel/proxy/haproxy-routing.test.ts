/** Where HAProxy sends new connections, how long they wait, and its held role checks. The nodes are fakes. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import { describe, type TestContext, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { ListenerOptions } from '../../../../src/http/listener.js';
import { type ProxyNode, waitMsOf } from '../../../../src/proxy/files/haproxy-cfg.js';
import { freePort } from '../../../../src/testbed/free-port.js';
import { until } from '../../../../src/testbed/until.js';
import { makeCertificates } from '../../../support/certificates.js';
import { FakeNode } from '../../../support/fake-node.js';
import { folderFor, ProxyOfFakes } from '../../../support/proxy-of-fakes.js';
import { whyMissing } from '../../../support/shipped-config.js';

const programs = ['haproxy', 'haproxy-13'];

async function threeNodes(tls: ListenerOptions['tls'] = null): Promise<[FakeNode, FakeNode, FakeNode]> {
  return [
    await FakeNode.start('a', 'master', tls),
    await FakeNode.start('b', 'standby', tls),
    await FakeNode.start('c', 'standby', tls),
  ];
}

function certificateFor(context: TestContext): ListenerOptions['tls'] {
  const folder = folderFor(context);
  makeCertificates(folder);
  return { certFile: join(folder, 'server.crt'), keyFile: join(folder, 'server.key') };
}

/** The node with another port for its listener, on which each connection is accepted at once and served later. */
async function withSlowListener(context: TestContext, node: ProxyNode, delayMs: number): Promise<ProxyNode> {
  const listener = { ...node.listener, port: await freePort(node.listener.host) };
  const relay = createServer((socket) => {
    socket.on('error', () => undefined);
    setTimeout(() => pipeline(socket, connect(node.listener), socket, () => socket.destroy()), delayMs);
  });
  await once(relay.listen(listener), 'listening');
  context.after(() => relay.close());
  return { ...node, listener };
}

/** The nodes that connections reach which are opened during `work`, one every 2 ms. */
async function reachedDuring(
  open: () => Promise<string>,
  work: () => Promise<unknown>,
): Promise<Set<string>> {
  const connections: Promise<string>[] = [];
  const timer = setInterval(() => connections.push(open()), 2);
  await work().finally(() => clearInterval(timer));
  return new Set(await Promise.all(connections));
}

for (const program of programs)
  describe(program, { skip: whyMissing(program) ?? false }, () => {
    test('during reloads, every write connection reaches the master', async (context) => {
      const nodes = await threeNodes();
      const proxy = await ProxyOfFakes.start(context, program, nodes);
      const reached = await reachedDuring(
        () => proxy.write(),
        async () => {
          for (let i = 0; i < 10; i++) await delay(300).then(() => proxy.reload(nodes[2]));
        },
      );
      assert.deepEqual(reached, new Set(['a']));
    });

    test('the sessions on a standby end when it is cut off, but not when its worker dies', async (context) => {
      const [a, b, c] = await threeNodes();
      await c.become('dead');
      const proxy = await ProxyOfFakes.start(context, program, [a, b, c]);
      await until('only b serves reads', () => proxy.log.includes('read/c is stopping'));
      const session = connect(proxy.plan.readPort, '127.0.0.1')
        .on('error', () => undefined)
        .resume();
      await delay(1000);
      await b.become('dead');
      await until('b gets no new sessions', () => proxy.log.includes('read/b is stopping'));
      await delay(2000);
      assert.equal(session.closed, false);
      await b.become('cut off');
      await until('the session ends', () => session.closed);
      assert.equal(await proxy.read(), 'a');
    });

    test('when both standbys die, new read connections reach the master', async (context) => {
      const [a, b, c] = await threeNodes();
      const proxy = await ProxyOfFakes.start(context, program, [a, b, c]);
      await until('the master serves no reads', () => proxy.log.includes('read/a is stopping'));
      await delay(1000);
      for (const { requests } of [b, c]) requests.length = 0;
      const isAsked = ({ requests }: FakeNode): boolean => requests.some(({ check }) => check === 'other');
      await until('HAProxy asks both for /replica', () => [b, c].every(isAsked), 10_000, 1);
      const [from, since] = [proxy.log.length, performance.now()];
      for (const node of [b, c]) node.remove();
      // Nothing protects a connection that arrives before the role checks have failed. Held checks fail at once.
      const hasFailed = (name: string): boolean => proxy.log.includes(`replica/${name} is DOWN`, from);
      while (!['b', 'c'].every(hasFailed) && performance.now() - since < 100) await delay(1);
      const reads = [0, 50, 100, 150, 200].map((ms) => delay(ms).then(() => proxy.read()));
      assert.deepEqual(new Set(await Promise.all(reads)), new Set(['a']));
    });

    test('over HTTPS, workers that need 300 ms for each handshake keep their roles', async (context) => {
      const [a, b, c] = await threeNodes(certificateFor(context));
      const nodes = await Promise.all([a, b, c].map(({ place }) => withSlowListener(context, place, 300)));
      const proxy = await ProxyOfFakes.start(context, program, [a, b, c], { nodes });
      assert.equal(await proxy.write(), 'a');
      await until('the master serves no reads', () => proxy.log.includes('replica/a is DOWN'));
      await delay(2000);
      assert.doesNotMatch(proxy.log, /Layer6 timeout/);
      assert.notEqual(await proxy.read(), 'a');
      // Only the check of /stepped-down has told HAProxy that this master stays without its worker.
      await a.become('dead');
      await until('the role check has failed', () => proxy.log.includes('primary/a is DOWN'));
      assert.equal(await proxy.write(), 'a');
    });

    for (const scheme of ['HTTP', 'HTTPS'])
      test(`over ${scheme}, the workers hold the checks, and HAProxy follows the role and the lag`, async (context) => {
        const [a, b, c] = await threeNodes(scheme === 'HTTP' ? null : certificateFor(context));
        const proxy = await ProxyOfFakes.start(context, program, [a, b, c], { maxLagBytes: 1000 });
        assert.equal(await proxy.write(), 'a');
        await delay(1000);
        const [from, since] = [proxy.log.length, performance.now()];
        for (const { requests } of [a, b, c]) requests.length = 0;
        await delay(2100);
        // Each of the three checks comes at most once in 700 ms.
        const most = 3 * Math.ceil((performance.now() - since) / 700);
        for (const { requests } of [a, b, c]) assert.ok(requests.length <= most, `${requests.length} checks`);
        assert.doesNotMatch(
          proxy.log.slice(from),
          /(primary|replica)\/\w is DOWN/,
          'no held check has failed',
        );
        c.lagBytes = 1001;
        await until('the lagging standby gets no reads', () =>
          proxy.log.includes('read/c is stopping', from),
        );
        assert.deepEqual(await Promise.all([proxy.read(), proxy.read()]), ['b', 'b']);
        await a.become('standby');
        await b.become('master');
        await until('the old master is down', () => proxy.log.includes('write/a is DOWN', from));
        assert.equal(await proxy.write(), 'b');
      });
  });

describe('without a master, a connection waits for as long as the manual says', { concurrency: true }, () => {
  for (const program of programs)
    for (const checkMs of [20, 100, 5000])
      test(`${program}, checks every ${checkMs} ms`, {
        skip: whyMissing(program) ?? false,
      }, async (context) => {
        const nodes = [await FakeNode.start('a', 'standby'), await FakeNode.start('b', 'dead')];
        const proxy = await ProxyOfFakes.start(context, program, nodes, { checkMs });
        const since = performance.now();
        assert.equal(await proxy.write(), '');
        const waitedMs = performance.now() - since;
        assert.ok(waitedMs >= waitMsOf(proxy.plan.failoverMs), `closed after ${waitedMs} ms`);
      });
});
