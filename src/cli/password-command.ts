/** Declares `pgkeeper password`: its arguments and options. See program.ts. */
import { Argument, type Command, Option } from 'commander';
import type { Finish } from '../terminal/exit-codes.js';

export function addPassword(program: Command, finish: Finish): void {
  program
    .command('password')
    .summary("Show, change or restore the workers' password")
    .description(
      '"show" prints the password of the workers, which join asks for. ' +
        'To change it, run "prepare" on every host, and then "apply" on the master. Failover ' +
        'works throughout. On the master, "restore" gives the role the password of this host\'s file again.',
    )
    .addArgument(new Argument('<step>', 'what to do').choices(['show', 'prepare', 'apply', 'restore']))
    .addOption(
      new Option(
        '-D, --data-directory <dir>',
        "data directory, or Debian's /etc/postgresql/VERSION/NAME (default: the host's only node)",
      ).env('PGDATA'),
    )
    .option('--password-file <file>', 'with prepare: file with the new password (default: ask)')
    .option('-U, --username <user>', 'with apply and restore: a superuser (default: the owner of the data)')
    .option('--timeout <duration>', 'with apply: how long to wait for the workers in each step', '15s')
    .option('--json', 'print JSON')
    .action(async (step, options) => {
      const { runPassword } = await import('./commands/password/password.js');
      finish(await runPassword(step, options));
    });
}
