/** A cluster that the guide of release 0.8.0 has set up is upgraded, opts in to pg_keeper.host_setup, and then grows. */
import { execFileSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { testGrowth } from '../support/growth.js';
import { adapt, startPager } from '../support/guide-hosts.js';
import { blocksOf, manualBlock } from '../support/manual.js';
import { asPostgres } from '../support/packaged-cluster.js';

const cwd = fileURLToPath(new URL('../../../', import.meta.url));
const guide = blocksOf(execFileSync('git', ['show', 'e4fb6a32:docs/guide.md'], { cwd, encoding: 'utf8' }));

testGrowth('the guide of 0.8.0, the upgrade, and opting in', async ({ cluster, load }) => {
  startPager();
  const { '0.8.0': oldPackage = '' } = JSON.parse(process.env['PGKEEPER_HOSTS_OTHER_DEBS'] ?? '{}');
  await cluster.onAll((host) => host.receive(oldPackage, '/root/pgkeeper_0.8.0_amd64.deb'));
  // The shared folder stands in for scp.
  const typed = (block: string) =>
    adapt(block)
      .replace(/^scp .*/gm, 'cp pgkeeper-password /srv/share/')
      .replace(/^pgkeeper join/m, 'cp /srv/share/pgkeeper-password .\n$&');
  for (const block of guide.slice(
    0,
    guide.findIndex((one) => one.includes('-m immediate')),
  )) {
    const place = /^# on (.*)/.exec(block)?.[1] ?? '';
    const hosts =
      place === 'each host' ? cluster.hosts : [cluster.named(place === 'any host' ? 'n2' : place)];
    const type = (host: (typeof hosts)[number]) => host.run(`set -e; cd\n${typed(block)}`);
    if (block.includes('apt install')) await cluster.onAll(type);
    else for (const host of hosts) await type(host);
  }
  const { master, standbys } = await cluster.untilWhole();
  await master.run('cd; [ -e rules.conf ] || pgkeeper hba > rules.conf');
  for (const host of cluster.hosts) load.add(host);

  for (const host of [...standbys, master]) {
    await host.run('cd; apt-get -y install ./pgkeeper_0.9.0_amd64.deb');
    await cluster.untilWhole();
  }
  await master.run(
    `pgkeeper migrate && ${asPostgres} psql -v role=pgkeeper -f /usr/share/pgkeeper/grants.sql`,
  );
  await master.run('pgkeeper restart');
  const now = await cluster.untilWhole();
  if (now.master !== master) await now.master.run('cd; pgkeeper hba > rules.conf');
  await now.master.run(manualBlock('pgbouncer.md', 'host_setup').replace('=pool', "='pool, backups'"));
  for (const host of cluster.hosts) await host.run(manualBlock('pgbouncer.md', '--install'));
});
