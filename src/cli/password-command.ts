/** Declares `pgkeeper password`: its arguments and options. See program.ts. */
import { type Command, Option } from 'commander';
import type { Finish } from '../terminal/exit-codes.js';
import { addStep } from '../terminal/steps.js';

const steps = [
  ['show', 'Print the password with which the workers log in. "pgkeeper join" asks for it.'],
  [
    'prepare',
    'Store a new password on this host, beside the current one. To change the password, run this on every host, and then "pgkeeper password apply" on the master. Failover keeps working throughout.',
  ],
  [
    'apply',
    "Give the workers' role the new password. Run it on the master, after " +
      '"pgkeeper password prepare" on every host.',
  ],
  [
    'restore',
    "Set the password of the workers' role back to the one that is stored on this host. Use it on the master if the password was changed with ALTER ROLE.",
  ],
] as const;

export function addPassword(program: Command, finish: Finish): void {
  const command = program.command('password').summary("Show, change or restore the workers' password");
  command
    .addOption(
      new Option(
        '-D, --data-directory <dir>',
        "data directory, or Debian's /etc/postgresql/VERSION/NAME (default: the host's only node)",
      ).env('PGDATA'),
    )
    .option('--password-file <file>', 'prepare: file with the new password (default: ask)')
    .option(
      '-U, --username <user>',
      'apply, restore: the superuser to connect as (default: the owner of the data)',
    )
    .option('--timeout <duration>', 'apply: how long to wait for the workers in each step', '15s')
    .option('--json', 'print JSON');
  for (const [step, description] of steps)
    addStep(command, step)
      .description(description)
      .action(async () => {
        const { runPassword } = await import('./commands/password/password.js');
        finish(await runPassword(step, command.opts()));
      });
}
