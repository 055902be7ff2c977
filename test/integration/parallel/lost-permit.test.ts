/** What operators are told when a change of the voters costs the permit, and when a permit leaves two masters. */
import assert from 'node:assert/strict';
import { after, before, describe } from 'node:test';
import { program } from '../../support/command-line.js';
import { gateFolder, whyNoGate } from '../../support/gate-module.js';
import { Hosts, whyNoHosts } from '../../support/hosts.js';
import { InstalledCluster } from '../../support/installed-cluster.js';
import { untilPermit, untilSpared } from '../../support/permit.js';
import { installation } from '../../support/setup-host.js';

describe('a cluster from init', {
  skip: whyNoHosts() ?? (gateFolder(installation) === null && whyNoGate),
}, () => {
  const hosts = new Hosts(['n1', 'n2', 'n3', 'n4', 'n5']);
  const cluster = new InstalledCluster({
    nodes: 3,
    installation,
    program,
    syncNames: 'ANY 1 (*)',
    placeOf: (name) => hosts.placeOf(name),
  });
  before(() => {
    hosts.create();
    return cluster.create();
  });
  after(() => cluster.remove().finally(() => hosts.remove()));

  cluster.step('join and del-node warn if, and only if, the master then has no permit', async () => {
    const n1 = cluster.node('n1');
    const remove = async (name: string) => (await cluster.attempt(n1, 'del-node', name)).text;
    for (const [change, state] of [
      [() => cluster.join('n4', n1), 'none'],
      [() => cluster.join('n5', n1), 'ready'],
      [() => remove('n5'), 'none'],
      [() => remove('n4'), 'ready'],
    ] as const) {
      const text = await change();
      assert.equal(/has no permit/.test(text), state === 'none', text);
      await untilPermit(n1.server, state);
    }
    for (const name of ['n4', 'n5']) await cluster.switchOff(cluster.node(name));
  });

  cluster.step('after a forced failover, the new master names the old one while that runs', async () => {
    const [n1, n3] = [cluster.node('n1'), cluster.node('n3')];
    await untilSpared(n1.server);
    hosts.isolate('n3');
    await n1.worker.stop();
    await cluster.run(n3, 'failover', 'n3', '--accept-data-loss', '--yes');
    hosts.heal();
    await n3.worker.untilDecision('removed-master-runs', 0, 45_000);
    for (const command of ['status', 'check'])
      await cluster.untilPrinted(n3, command, /n1 was removed as lost, but answers as master at/);
    await cluster.switchOff(n1);
    await cluster.untilPrinted(n3, 'status', /^(?!.*answers as master).*master n3/);
  });
});
