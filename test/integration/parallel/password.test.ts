/** `pgkeeper password`. The nodes share one host, and so one password file. */
import assert from 'node:assert/strict';
import { after, before } from 'node:test';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { untilReplayed } from '../../support/advice.js';
import { program } from '../../support/command-line.js';
import { InstalledCluster } from '../../support/installed-cluster.js';
import { preparePassword, untilPasswordIs } from '../../support/password-change.js';
import { installation } from '../../support/setup-host.js';

const cluster = new InstalledCluster({ nodes: 3, installation, program, syncNames: 'ANY 1 (*)' });
let master: TestNode;

const prepare = (password: string) => preparePassword(cluster, master, password);
const untilFileHas = (field: string) => untilPasswordIs(cluster, field);

before(async () => {
  await cluster.create();
  master = cluster.node('n1');
});

after(() => cluster.remove());

cluster.step('apply refuses until every worker is prepared', async () => {
  assert.match((await cluster.attempt(master, 'password', 'apply')).text, /no new password is prepared/);
  const { worker } = cluster.node('n3');
  await worker.stop();
  await prepare(`it's: a \\ secret`);
  assert.match(
    (await cluster.attempt(master, 'password', 'apply', '--timeout', '1s')).text,
    /not prepared on .*n3; nothing was changed/,
  );
  worker.start();
  await cluster.untilSettled('n1');
});

cluster.step('a failover works while the servers have different passwords', async () => {
  await cluster.node('n3').server.query('select pg_wal_replay_pause()');
  assert.match(
    (await cluster.attempt(cluster.node('n2'), 'password', 'apply')).text,
    /Run this on the master/,
  );
  const { code, text } = await cluster.attempt(master, 'password', 'apply', '--timeout', '6s');
  assert.equal(code, 0, text);
  assert.match(text, /some servers still have the old one.* n3: /);
  const old = master;
  await cluster.switchOff(old);
  master = await cluster.untilMaster(old);
  old.worker.start();
  await cluster.untilSettled(master.name);
  await untilFileHas(`it's\\: a \\\\ secret`);
});

cluster.step('prepare adopts a password that was changed by hand, without a master', async () => {
  const old = master;
  await old.server.query(`alter role pgkeeper password 'by hand'`);
  for (const node of cluster.nodes) if (node !== old) await untilReplayed(old, node);
  await cluster.switchOff(old);
  await prepare('by hand');
  master = await cluster.untilMaster(old);
  old.worker.start();
  await cluster.untilSettled(master.name);
  await untilFileHas('by hand');
});
