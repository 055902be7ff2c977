/** A cluster of docs/guide.md gets a database and a fourth node, loses a host, and gives the fourth node up again. */
import assert from 'node:assert/strict';
import { testGrowth } from '../support/growth.js';
import { installByGuide, startPager } from '../support/guide-hosts.js';
import { debianData } from '../support/packaged-cluster.js';

const alerts: string[] = [];

const { cluster, load, step } = testGrowth('the guide sets the cluster up', async () => {
  startPager(alerts);
  assert.doesNotMatch(await installByGuide(cluster.hosts), /^warning/m);
  for (const host of cluster.hosts) load.add(host);
  assert.deepEqual(alerts, []);
});

step("an application's PGPASSWORD in root's shell does not hide the other nodes", async () => {
  const shown = await cluster.named('n1').run('PGPASSWORD=APP_PASSWORD pgkeeper status');
  assert.match(shown, /votes held 4 of 4.*PGPASSWORD is not the workers' password/s);
});

step('a node leaves without an alert, and the rule of its pool goes', async () => {
  const [n1, n4] = [cluster.named('n1'), cluster.named('n4')];
  // Without the wide rule of init, each pool has a rule of its own.
  await n1.run(
    `cd; echo 'hostssl shop,billing app all scram-sha-256' > rules.conf; pgkeeper hba --file rules.conf`,
  );
  await load.stop([n4]);
  await n1.run(`pgkeeper proxy-config --remove-pool ${n4.host}:6432 && cd && pgkeeper hba --file rules.conf`);
  await n4.run('pgkeeper proxy-config --install');
  await n1.run(`pgkeeper proxy-config --remove-pool ${n4.host}:6432`);
  await n4.run(`pgkeeper uninstall -D ${debianData}`);
  cluster.hosts = cluster.hosts.slice(0, 3);
  await cluster.untilWhole();
  assert.doesNotMatch(alerts.join('\n'), /^removed/m);
  const rules = await n1.run(
    'cd; { pgkeeper hba > rules.conf && pgkeeper hba --file rules.conf; } >/dev/null 2>&1 && pgkeeper hba',
  );
  assert.ok(!rules.includes(n4.host), rules);
});

step('join names a wrong password, and an address of its own host', async () => {
  const n3 = cluster.named('n3');
  const join = (from: string) => n3.attempt(`PGPASSWORD=wrong pgkeeper join --from ${from} --dry-run`);
  const { text } = await join(cluster.named('n1').host);
  assert.match(text, /pgkeeper password show/);
  assert.doesNotMatch(text, /scram-sha-256/);
  assert.match((await join(`${n3.host}:5499`)).text, /That address belongs to this host/);
});
