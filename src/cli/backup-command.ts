/** Declares `pgkeeper backup`: its arguments and options. See program.ts. */
import { Argument, type Command } from 'commander';
import type { Finish } from '../terminal/exit-codes.js';
import { addConnectionOptions } from './connection-flags.js';

export function addBackup(program: Command, finish: Finish): void {
  const command = program
    .command('backup')
    .summary('Take a backup now, or list the times that can be restored')
    .description(
      '"now" lets the master take a backup, and waits for it. Run it on any node. "list" shows the backups, the ' +
        "times that can be restored, and the last restore test. Run it on a node's host.",
    )
    .addArgument(new Argument('<step>', 'what to do').choices(['now', 'list']));
  addConnectionOptions(command)
    .option('--full', 'now: take a full backup (default: an incremental one)')
    .option('--no-wait', 'now: only request the backup')
    .option('--timeout <duration>', 'now: how long to wait for the backup to start', '2min')
    .option('-D, --data-directory <dir>', "list: the node's data directory, if its server is down")
    .option('--json', 'print JSON')
    .action(async (step, options) => {
      if (step === 'now') finish(await (await import('./commands/backup/now.js')).runBackupNow(options));
      else finish(await (await import('./commands/backup/list.js')).runBackupList(options));
    });
}
