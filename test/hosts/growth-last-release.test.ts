/** A cluster that the guide of the last release has set up is upgraded, and then grows. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { packageFolder } from '../support/extension-files.js';
import { testGrowth } from '../support/growth.js';
import { adapt, installByGuide, startPager } from '../support/guide-hosts.js';
import { blocksOf, manualBlock } from '../support/manual.js';
import { asPostgres } from '../support/packaged-cluster.js';
import { lastRelease, releases } from '../support/released-program.js';

const show = ['-C', packageFolder, 'show', `${releases[lastRelease]}:docs/guide.md`];
const guide = blocksOf(execFileSync('git', show, { encoding: 'utf8' }));
const oldExample = (words: string) => adapt(guide.find((one) => one.includes(words)) ?? assert.fail(words));

testGrowth(`the guide of ${lastRelease}, and the upgrade`, async ({ cluster, load }) => {
  startPager();
  const { [lastRelease]: oldPackage = '' } = JSON.parse(process.env['PGKEEPER_HOSTS_OTHER_DEBS'] ?? '{}');
  await cluster.onAll((host) => host.receive(oldPackage, `/root/pgkeeper_${lastRelease}_amd64.deb`));
  await installByGuide(cluster.hosts, oldExample);
  const { master, standbys } = await cluster.untilWhole();
  for (const host of cluster.hosts) load.add(host);

  for (const host of [...standbys, master]) {
    await host.run(`cd; ${manualBlock('upgrade.md', 'apt install').replace('install', 'install -y')}`);
    await cluster.untilWhole();
  }
  await master.run(
    `pgkeeper migrate && ${asPostgres} psql -v role=pgkeeper -f /usr/share/pgkeeper/grants.sql`,
  );
  await master.run('pgkeeper restart');
  const checked = await master.attempt('pgkeeper check');
  assert.match(checked.text.replace(/\s+/g, ' '), /can pass one client's settings on to another/);
  // The restart of a pool disconnects its clients.
  await load.stop();
  for (const host of cluster.hosts) await host.run(manualBlock('upgrade.md', '--install --restart'));
  await master.run('pgkeeper check');
  for (const host of cluster.hosts) load.add(host);
});
