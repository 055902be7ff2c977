// Finds the test files of a changed path, for `npm test -- --changed` and `--ci`.
import { basename } from 'node:path';
import { jobsIn, sourceOf } from './jobs.mjs';
import { mainPaths } from './plan.mjs';

const parallel = (...names) => names.map((name) => `integration/parallel/${name}`);
const servers = (...names) => names.map((name) => `integration/servers/${name}`);
/** All integration tests in the folders of that name. */
const feature = (name) => jobsIn('integration', `/${name}/`).map((job) => job.name);

/** The files that test a folder beyond the unit tests. The longest matching beginning of a path decides. */
export const testsOfFolders = {
  'site/': parallel('manual-site'),
  'deploy/helm/': parallel('chart-values', 'chart-scripts', 'backup/chart-backups'),
  'extension/src/': mainPaths.gate,
  'extension/': [...mainPaths.registry, ...servers('registry-upgrade', 'registry-rights')],
  'migrations/': servers('registry-install', 'registry-upgrade'),
  'src/core/': [...mainPaths.simulation, ...mainPaths.failover],
  'src/text/': [],
  'src/http/dashboard/': parallel('dashboard'),
  'src/http/': [...mainPaths.HTTP, ...parallel('monitoring')],
  'src/worker/': mainPaths.failover,
  'src/postgres/client/': [...servers('libpq', 'poll'), ...mainPaths.failover],
  'src/postgres/registry/': [...mainPaths.registry, ...servers('registry-upgrade')],
  'src/postgres/upkeep/': [
    ...servers('warm-cache', 'proxy/pool-resume'),
    ...parallel('slots', 'lags-and-history'),
  ],
  'src/postgres/': [...servers('vote-sessions', 'poll'), ...mainPaths.failover],
  'src/process/archive/': parallel('backup/archive', 'backup/archive-guard'),
  'src/process/copy/': [
    ...servers('copy-source'),
    ...parallel('clone', 'rebuild-old-data'),
    ...mainPaths.rejoin,
  ],
  'src/process/guard/': ['integration/serial/guard-process', 'integration/serial/guard'],
  'src/process/systemd/': [...servers('server-unit'), ...parallel('service-manager')],
  'src/process/': [...mainPaths.failover, ...mainPaths.rejoin],
  'src/settings/lost-lines/': parallel('check/replaced-configuration'),
  'src/settings/hba/': [...servers('hba-trial'), ...parallel('hba')],
  'src/settings/': mainPaths.set,
  'src/testbed/': [...mainPaths.failover, ...parallel('demo')],
  'src/terminal/': servers('commands-refused'),
  'src/cluster/requests/restart/': parallel('restart'),
  'src/cluster/requests/rules/': parallel('hba', 'proxy/pool-rules', 'proxy/run-pool-rules'),
  'src/cluster/requests/settings/': mainPaths.set,
  'src/cluster/': parallel('commands', 'check/advice'),
  'src/jobs/': [...mainPaths.failover, ...mainPaths.set],
  'src/upgrade/': parallel('major-upgrade'),
  'src/host/': [...mainPaths['init and join'], ...parallel('empty-hosts')],
  'src/proxy/': feature('proxy'),
  'src/backup/': feature('backup'),
  'src/restore/': feature('restore'),
  'src/diagnosis/': parallel('commands', 'check/advice'),
  'src/check/': feature('check'),
  'src/setup/host-setup/': parallel('host-setup', 'host-setup-s3'),
  'src/setup/set-address/': parallel('new-addresses'),
  'src/setup/': [...mainPaths['init and join'], ...parallel('empty-hosts')],
  'src/daemon/http/': mainPaths.HTTP,
  'src/daemon/': [...mainPaths.failover, ...mainPaths.set, ...parallel('slots', 'lost-sync-lines')],
  'src/run/': [
    ...mainPaths.run,
    ...parallel('run-volume', 'run-changes', 'run-one-container', 'backup/run-backups'),
  ],
  'src/cli/commands/clone/': parallel('clone'),
  'src/cli/commands/hba/': parallel('hba', 'proxy/pool-rules'),
  'src/cli/commands/rejoin/': [...mainPaths.rejoin, ...parallel('rejoin-failures', 'damaged-node')],
  'src/cli/commands/password/': parallel('password', 'password-logins', 'password-master-loss'),
  'src/cli/commands/restart/': parallel('restart'),
  'src/cli/commands/set/': mainPaths.set,
  'src/cli/commands/switchover/': [...mainPaths.switchover, ...parallel('switchover-exceptions')],
  'src/cli/commands/take-over/': parallel('second-site'),
  'src/cli/commands/zone.ts': parallel('zones'),
  'src/cli/': [...servers('commands-refused'), ...parallel('commands')],
  'test/simulation/': mainPaths.simulation,
};

/** The test files that import a file of test/support. If those are many, or none, two main paths stand in. */
function usersOf(path) {
  const imported = `/support/${basename(path, '.ts')}.js'`;
  const names = [...jobsIn('integration'), ...jobsIn('faults')]
    .filter((job) => sourceOf(job).includes(imported))
    .map(({ name }) => name);
  return names.length === 0 || names.length > 4 ? [...mainPaths.failover, ...mainPaths.switchover] : names;
}

/** The names of the test files for a changed path, apart from the unit tests. */
export function testsOf(path) {
  if (/^test\/.*\.test\.ts$/.test(path)) return [path.slice('test/'.length, -'.test.ts'.length)];
  if (path.startsWith('test/support/')) return usersOf(path);
  if (path.endsWith('.md')) return [];
  const folders = Object.keys(testsOfFolders).filter((folder) => path.startsWith(folder));
  return testsOfFolders[folders.sort((a, b) => b.length - a.length)[0]] ?? [];
}
