/** A virtual IP (deploy/keepalived.conf) and HAProxy (deploy/haproxy.cfg) in front of three hosts. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import type { TestNode } from '../../src/testbed/cluster.js';
import { until } from '../../src/testbed/until.js';
import type { FaultScene } from '../support/fault-scene.js';
import { type Expected, faultSuite } from '../support/fault-suite.js';
import { TestHaproxy } from '../support/haproxy.js';
import { TestKeepalived } from '../support/keepalived.js';
import { connectTo, nodeAt, nodeOf } from '../support/one-address.js';
import { whyMissing } from '../support/shipped-config.js';

const options = {
  nodes: 3,
  syncNames: 'ANY 1 (n1, n2, n3)',
  settings: { listen_addresses: '*', 'pg_keeper.http_listen': '*:8008' },
};
const moved: Expected = { master: 'another', codes: ['master-ready'] };

async function untilOnlyOn(vip: TestKeepalived, { name }: TestNode): Promise<void> {
  await until(`only ${name} has the virtual IP, and a client reaches it there`, async () => {
    assert.deepEqual(vip.holders(), [name]);
    return (await nodeAt(vip.address, 1000)) === name;
  });
}

function withVirtualIp(
  run: (scene: FaultScene, vip: TestKeepalived) => Promise<Expected>,
): (scene: FaultScene) => Promise<Expected> {
  return async (scene) => {
    const vip = new TestKeepalived(scene);
    try {
      await untilOnlyOn(vip, scene.master);
      scene.strike();
      return await run(scene, vip);
    } finally {
      await vip.stop();
    }
  };
}

faultSuite('one address for three hosts', options, (step) => {
  const keepalived = { whyNot: whyMissing('keepalived', 'curl') };

  step(
    'virtual IP: worker of the master restarted; the address returns, and a session survives',
    keepalived,
    withVirtualIp(async ({ master }, vip) => {
      const session = await connectTo(vip.address);
      await master.worker.stop();
      await until('no node has the virtual IP', () => vip.holders().length === 0);
      master.worker.start();
      assert.equal(await nodeOf(session), master.name);
      await session.end();
      await untilOnlyOn(vip, master);
      return { master: 'same', codes: [] };
    }),
  );

  step(
    'virtual IP: master killed; the address follows',
    keepalived,
    withVirtualIp(async (scene, vip) => {
      await scene.killAll(scene.master);
      await untilOnlyOn(vip, await scene.untilTakenOver());
      return moved;
    }),
  );

  step(
    'virtual IP: master cut off from all; the address leaves it and follows',
    keepalived,
    withVirtualIp(async (scene, vip) => {
      scene.hosts.isolate(scene.master.name);
      await untilOnlyOn(vip, await scene.untilTakenOver());
      return moved;
    }),
  );

  step(
    'virtual IP: switchover; the address follows',
    keepalived,
    withVirtualIp(async (scene, vip) => {
      await scene.master.server.query('select pgkeeper.switchover()');
      await untilOnlyOn(vip, await scene.untilTakenOver());
      return moved;
    }),
  );

  step(
    'HAProxy: host of the master silent; its sessions end, and an idle one on a standby stays',
    { whyNot: whyMissing('haproxy') },
    async (scene) => {
      const proxy = await TestHaproxy.start(scene.cluster);
      const { namespace } = scene.hosts.placeOf(scene.master.name);
      const setLink = (state: string) => execFileSync('ip', ['-n', namespace, 'link', 'set', 'eth0', state]);
      try {
        const reader = await until('a session reaches a standby', async () => {
          const session = await connectTo(proxy.read);
          return (await nodeOf(session)) === scene.master.name ? session.end().then(() => null) : session;
        });
        const [idle, busy] = [await connectTo(proxy.write), await connectTo(proxy.write)];
        let ended = 0;
        for (const session of [idle, busy]) session.once('end', () => ended++);
        scene.strike();
        setLink('down');
        nodeOf(busy).catch(() => undefined);
        const next = await scene.untilTakenOver();
        assert.equal(await nodeAt(proxy.write), next.name);
        await until('both sessions on the silent host have ended', () => ended === 2, 40_000);
        assert.notEqual(await nodeOf(reader), scene.master.name);
        return moved;
      } finally {
        setLink('up');
        proxy.remove();
      }
    },
  );
});
