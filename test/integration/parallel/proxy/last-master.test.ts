/** Where HAProxy and keepalived's check send clients while no node answers /primary. The nodes are fakes. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, type TestContext, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { until } from '../../../../src/testbed/until.js';
import { pgkeeper } from '../../../support/command-line.js';
import { FakeNode, type FakeWorker } from '../../../support/fake-node.js';
import { get } from '../../../support/http-client.js';
import { folderFor, ProxyOfFakes } from '../../../support/proxy-of-fakes.js';
import { shippedConfig, whyMissing } from '../../../support/shipped-config.js';

const host = '127.0.0.1';
/** Long enough for HAProxy to take a wrong decision. */
const settleMs = 1500;

async function sceneOf(context: TestContext, program: string, first: FakeWorker, second: FakeWorker) {
  const [a, b] = [await FakeNode.start('-a', first), await FakeNode.start('b', second)];
  const proxy = await ProxyOfFakes.start(context, program, [a, b], { failoverMs: 60_000 });
  const write = () => proxy.write();
  if (first.endsWith('master')) {
    assert.equal(await write(), '-a');
    await delay(500);
  }
  return {
    a,
    b,
    write,
    read: () => proxy.read(),
    /** Returns once HAProxy has noticed that the first node lacks its lease. */
    lapse: async (worker: FakeWorker) => {
      const from = proxy.log.length;
      await a.become(worker);
      await until('HAProxy has no master', () => proxy.log.includes('write/-a is stopping', from));
    },
    /** Connections that are opened from now on get no error, and reach only the next master. */
    assertWaitFor: async (next: FakeNode) => {
      const waiting: Promise<string>[] = [];
      for (; waiting.length < 15; await delay(settleMs / 15)) waiting.push(write());
      await next.become('master');
      assert.deepEqual(new Set(await Promise.all(waiting)), new Set([next.place.name]));
    },
  };
}

for (const program of ['haproxy', 'haproxy-13'])
  describe(program, { skip: whyMissing(program) ?? false }, () => {
    for (const worker of ['dead', 'stalled', 'spared'] as const)
      test(`a master whose worker is ${worker} gets writes and reads, until it has a successor`, async (context) => {
        const { a, b, write, read, lapse } = await sceneOf(context, program, 'master', 'standby');
        await b.become('dead');
        await lapse(worker);
        assert.equal(await write(), '-a');
        await until('the master serves the reads', async () => (await read()) === '-a');
        assert.equal(b.probes, 1, 'only the kept server is probed often');
        assert.ok(a.requests.every(({ check, query }) => check === 'other' || query.has('permit')));
        await b.become('master');
        await until('writes reach the successor', async () => (await write()) === 'b');
        // HAProxy keeps only a master whose worker has said that it stays, which is a separate check.
        await until('HAProxy knows that the successor stays', () =>
          b.requests.some(({ check, query }) => check === 'stepped-down' && query.get('seen') === '1'),
        );
        await b.become('dead');
        await delay(settleMs);
        assert.equal(await write(), 'b');
      });

    test('after a start without workers, writes wait, also beside one silent node', async (context) => {
      const { b, assertWaitFor } = await sceneOf(context, program, 'stalled', 'dead');
      await assertWaitFor(b);
    });

    for (const other of ['standby', 'dead', 'stalled'] as const)
      test(`after a start during a lapse, writes reach the master that stays, beside a worker that is ${other}`, async (context) => {
        const { a, write } = await sceneOf(context, program, 'spared', other);
        assert.equal(await write(), '-a');
        await a.become('dead');
        await delay(settleMs);
        assert.equal(await write(), '-a');
      });

    test('after a start beside two masters that stay, writes wait', async (context) => {
      const { b, assertWaitFor } = await sceneOf(context, program, 'spared', 'spared');
      await assertWaitFor(b);
    });

    test('writes wait for the successor of a frozen master', async (context) => {
      const { a, b, lapse, assertWaitFor } = await sceneOf(context, program, 'master', 'standby');
      a.isFrozen = true;
      await lapse('stalled');
      await assertWaitFor(b);
    });

    test('writes wait in a switchover, also if the old worker then exits', async (context) => {
      const { a, b, lapse, assertWaitFor } = await sceneOf(context, program, 'master', 'standby');
      await lapse('standby');
      a.requests.length = 0;
      const asked = until('HAProxy asks', () => a.requests.some(({ check }) => check === 'stepped-down'));
      await Promise.all([assertWaitFor(b), asked.then(() => a.become('dead'))]);
    });
  });

test('a role check tells the worker who has asked', async (context) => {
  const node = await FakeNode.start('a', 'master');
  context.after(() => node.remove());
  await get(node.place.listener, '/is-master');
  assert.deepEqual(
    node.requests.map(({ check, address }) => [check, address]),
    [['primary', host]],
  );
});

test("keepalived's check takes the watcher's report, unless the worker knows better", {
  skip: whyMissing('curl') ?? false,
}, async (context) => {
  const node = await FakeNode.start('a', 'dead');
  context.after(() => node.remove());
  const folder = folderFor(context);
  writeFileSync(join(folder, 'postmaster.pid'), '');
  writeFileSync(join(folder, 'pgkeeper'), '#!/bin/sh\nexit $REPORT\n', { mode: 0o755 });
  const holds = async (isConfirmed: boolean, data = folder): Promise<boolean> => {
    const args = [
      '-c',
      shippedConfig('keepalived-check.sh'),
      'check',
      `http://${host}:${node.place.listener.port}`,
      data,
    ];
    const env = { PATH: `${folder}:${process.env['PATH']}`, REPORT: isConfirmed ? '0' : '1' };
    return (await once(spawn('sh', args, { env, stdio: 'ignore' }), 'exit'))[0] === 0;
  };
  for (const [worker, ...expected] of [
    ['dead', true, false],
    ['stalled', true, false],
    ['spared', true, false],
    ['standby', false, false],
    ['master', true, true],
  ] as const) {
    await node.become(worker);
    assert.deepEqual([await holds(true), await holds(false)], expected, worker);
  }
  assert.ok(node.requests.every(({ query }) => query.has('permit')));
  assert.ok(await holds(true, join(folder, 'wrong')));
  assert.equal(node.requests.at(-1)?.query.has('permit'), false);
});

test('role --by-permit finds no master in a directory without a server', async (context) => {
  const folder = folderFor(context);
  for (const data of [folder, join(folder, 'missing')]) {
    const { code, out } = await pgkeeper(['role', '--is', 'master', '--by-permit', data]);
    assert.deepEqual([code, out], [1, 'unknown\n']);
  }
});
