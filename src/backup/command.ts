/** Declares `pgkeeper backup`: its arguments and options. See program.ts. */
import type { Command } from 'commander';
import { addConnectionOptions } from '../cluster/connection/connection-flags.js';
import { type Finish, wrongUsage } from '../terminal/exit-codes.js';
import { addStep } from '../terminal/steps.js';
import { addRepositoryOptions, repositoryOptionNames } from './repository-flags.js';

const onlyForSetup = [...repositoryOptionNames, 'reuseRepository', 'restart', 'dryRun'];
const notForSetup = ['full', 'wait', 'host', 'port', 'username', 'dbname', 'password'];

export function addBackup(program: Command, finish: Finish): void {
  const command = program
    .command('backup')
    .summary('Set up backups, take one now, or list what can be restored');
  addConnectionOptions(command, () => command.args[0] === 'setup');
  addRepositoryOptions(command, 'setup: ')
    .option('--restart', 'setup: if archiving needs a restart of the servers, restart them without asking')
    .option(
      '--reuse-repository',
      'setup: use the repository of an earlier cluster; only if that cluster is gone for good',
    )
    .option('--dry-run', 'setup: run the checks, show the plan, and change nothing')
    .option('--full', 'now: take a full backup (default: an incremental one)')
    .option('--no-wait', 'now: request the backup, but do not wait for it')
    .option(
      '--timeout <duration>',
      'setup, now: how long to wait for each step of the setup, or for the backup to start',
      '2min',
    )
    .option('-D, --data-directory <dir>', "setup, list: the node's data directory (default: detected)")
    .option('--json', 'print JSON');
  addStep(command, 'setup', notForSetup)
    .description(
      'Turn on WAL archiving and scheduled backups with pgBackRest. Run it as root on each host. ' +
        'By default, the master takes a backup every day at 02:00 UTC. The setting pg_keeper.backup_at changes ' +
        'the time, and pg_keeper.backup_every changes the interval.',
    )
    .action(async () => {
      refuseOptions(command, 'setup', notForSetup);
      finish(await (await import('./setup/setup.js')).runBackupSetup(command.opts()));
    });
  addStep(command, 'now')
    .description('Let the master take a backup now, and wait until it is done. Run it on any node.')
    .action(async () => {
      refuseOptions(command, 'now', onlyForSetup);
      finish(await (await import('./commands/now.js')).runBackupNow(command.opts()));
    });
  addStep(command, 'list')
    .description(
      "Show the backups, the times that you can restore, and the result of the last restore test. Run it on a node's host.",
    )
    .action(async () => {
      refuseOptions(command, 'list', onlyForSetup);
      finish(await (await import('./commands/list.js')).runBackupList(command.opts()));
    });
}

function refuseOptions(command: Command, step: string, names: readonly string[]): void {
  const given = command.options.find(
    (one) =>
      names.includes(one.attributeName()) && command.getOptionValueSource(one.attributeName()) === 'cli',
  );
  if (given !== undefined) throw wrongUsage(`backup ${step} takes no ${given.long}`);
}
