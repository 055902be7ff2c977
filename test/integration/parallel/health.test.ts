/** The views health, findings and status, as a monitoring role reads them on a cluster from `init` and `join`. */

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before } from 'node:test';
import { readFileOrEmpty } from '../../../src/process/read-file-or-empty.js';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { untilReplayed } from '../../support/advice.js';
import { program } from '../../support/command-line.js';
import { packageFolder } from '../../support/extension-files.js';
import { InstalledCluster } from '../../support/installed-cluster.js';
import { installation } from '../../support/setup-host.js';

const cluster = new InstalledCluster({ nodes: 3, installation, program, syncNames: 'ANY 1 (*)' });
const onMaster = async (sql: string) => (await cluster.untilMaster()).server.query(sql);

async function queryAs(role: string, { server }: TestNode, sql: string) {
  const client = await server.connect();
  try {
    await client.query(`set role ${role}`);
    return (await client.query(sql)).rows;
  } finally {
    await client.end();
  }
}
const health = async (node: TestNode) => (await queryAs('monitor', node, 'table pgkeeper.health'))[0];
const untilHealthy = async () => {
  for (const node of cluster.nodes)
    await until(`${node.name} sees no obstacle`, async () => (await health(node)).can_fail_over, 45_000, 300);
};

async function noticesOf(sql: string) {
  const client = await (await cluster.untilMaster()).server.connect();
  const notices: string[] = [];
  client.on('notice', ({ message, hint }) => notices.push(`${message} ${hint}`));
  const { rows } = await client.query(sql).finally(() => client.end());
  return { rows, text: notices.join() };
}

before(async () => {
  await cluster.create();
  const grants =
    /CREATE ROLE monitor.*?\n\n/s.exec(readFileOrEmpty(join(packageFolder, 'docs/monitoring.md')))?.[0] ?? '';
  await onMaster(grants);
  await onMaster(
    grants.replace(/\bmonitor\b/g, 'old_monitor').replace('pgkeeper.health, pgkeeper.findings, ', ''),
  );
  for (const node of cluster.nodes.slice(1)) await untilReplayed(cluster.node('n1'), node);
});
after(() => cluster.remove());

cluster.step('every node gives the same answer, and reading it writes nothing', async () => {
  await untilHealthy();
  const version = () => onMaster('select version from pgkeeper.cluster_state');
  const earlier = await version();
  for (const node of cluster.nodes)
    assert.deepEqual(await health(node), {
      master: 'n1',
      can_fail_over: true,
      next_master: 'n2',
      reason: null,
    });
  assert.deepEqual(await version(), earlier);
});

cluster.step('a pause shows at once, and the grants of 0.5.0 read all of status', async () => {
  const master = cluster.node('n1');
  await cluster.run(master, 'maintenance', 'n3', 'on');
  await cluster.run(master, 'pause');
  assert.notEqual((await health(master)).can_fail_over, true);
  await until('the pause is the reason', async () => /paused/.test((await health(master)).reason));
  assert.ok(
    (await queryAs('monitor', master, 'table pgkeeper.findings')).some(({ fix }) => /resume/.test(fix)),
  );
  const rows = await queryAs('old_monitor', master, 'table pgkeeper.status');
  assert.deepEqual(
    rows.map((row) => [row.address, row.paused, row.maintenance, row.is_nextmaster]),
    cluster.nodes.map(({ name, server }) => [`${server.host}:${server.port}`, true, name === 'n3', false]),
  );
  assert.deepEqual(
    rows.slice(0, 2).map((row) => row.confirms_commits),
    [false, true],
  );
  await cluster.run(master, 'resume');
  await cluster.run(master, 'maintenance', 'n3', 'off');
  await untilHealthy();
});

cluster.step('an answer that no worker keeps current says so', async () => {
  const node = cluster.node('n3');
  const untilUnknown = () =>
    until('the answer is unknown', async () => (await health(node)).can_fail_over === null, 30_000, 300);
  node.worker.freeze();
  await untilUnknown().finally(() => node.worker.kill());
  assert.match((await health(node)).reason, /no worker runs/);
  assert.deepEqual(await queryAs('monitor', node, 'select severity from pgkeeper.findings'), [
    { severity: 'problem' },
  ]);
});

cluster.step('maintenance warns that the other candidate has no worker', async () => {
  const { code, text } = await cluster.attempt(cluster.node('n1'), 'maintenance', 'n2', 'on');
  assert.equal(code, 0, text);
  assert.match(text, /warning: no node could replace the master/);
  await cluster.run(cluster.node('n1'), 'maintenance', 'n2', 'off');
  cluster.node('n3').worker.start();
  await untilHealthy();
});

cluster.step('del_node with a quoted seqno gives a hint', async () => {
  const { rows, text } = await noticesOf(`select pgkeeper.del_node('3')`);
  assert.deepEqual(rows, [{ del_node: false }]);
  assert.match(text, /del_node\(3\)/);
});

cluster.step('standbys that refuse each other make it false, in explain too', async () => {
  const standbys = cluster.nodes.slice(1).map(({ server }) => {
    const path = join(server.dataDirectory, 'pg_hba.conf');
    return { server, path, rules: readFileOrEmpty(path) };
  });
  const setRules = async (first: string) => {
    for (const { server, path, rules } of standbys) {
      writeFileSync(path, `${first}${rules}`);
      await server.query('select pg_reload_conf()');
    }
  };
  await setRules('host replication all all reject\n');
  for (const node of cluster.nodes) {
    await until(`${node.name} knows`, async () => (await health(node)).can_fail_over === false, 45_000, 300);
    assert.match((await health(node)).reason, /pg_hba.conf rejects replication/);
  }
  assert.match(await cluster.run(cluster.node('n2'), 'explain'), /no node would be promoted/);
  await setRules('');
  await untilHealthy();
});

cluster.step('elections that fail for a cause that no trial finds make it false', async () => {
  const [old, node, fenced] = [cluster.node('n1'), cluster.node('n2'), join(cluster.folder, 'fenced')];
  await cluster.run(old, 'set', `pg_keeper.fencing_command=test -e ${fenced}`);
  await cluster.switchOff(old);
  await until(
    'health has the error',
    async () => /keep failing.*fencing_command/.test((await health(node)).reason),
    60_000,
    300,
  );
  assert.equal((await health(node)).can_fail_over, false);
  writeFileSync(fenced, '');
  await cluster.untilMaster(old);
  old.worker.start();
});

cluster.step('after a failover, join prints each step once and takes the next seqno', async () => {
  const master = await cluster.untilMaster(cluster.node('n1'));
  await cluster.untilSettled(master.name);
  const steps = (await cluster.join('n4', master)).match(/^(\[\d+\/\d+\]| +\d+\.) .*/gm) ?? [];
  assert.ok(steps.length > 0 && steps.every((line) => line.includes(`/${steps.length}]`)), steps.join('\n'));
  assert.deepEqual(await onMaster('select max(seqno) from pgkeeper.node_info'), [{ max: 4 }]);
});

cluster.step('without a master, check begins with that, and health gives the reason', async () => {
  const master = await cluster.untilMaster();
  await cluster.untilSettled(master.name);
  await cluster.run(master, 'pause');
  await cluster.switchOff(master);
  const node = cluster.node('n1');
  await cluster.untilPrinted(node, 'check', /^ ?PROBLEM +no master is in sight/i);
  await until('health shows no master', async () => (await health(node)).master === null);
  assert.equal((await health(node)).can_fail_over, false);
});
