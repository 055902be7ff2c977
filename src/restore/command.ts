/** Declares `pgkeeper restore`: its arguments and options. See program.ts. */
import { type Command, Option } from 'commander';
import { collectOption } from '../terminal/collect-option.js';
import type { Finish } from '../terminal/exit-codes.js';
import { addStep } from '../terminal/steps.js';
import { addTargetOptions } from './target-flags.js';

const steps = [
  [
    'open',
    "Restore a backup into a separate directory, and start it as a read-only copy of your data at a past moment. The cluster keeps running. Run it on a node's host.",
  ],
  ['close', 'Stop and remove the copy that "pgkeeper restore open" has made on this host.'],
  [
    'test',
    "Restore the newest backup into a separate directory, verify it, and remove it again. The cluster keeps running. Run it on a node's host.",
  ],
] as const;

export function addRestore(program: Command, finish: Finish): void {
  const command = program
    .command('restore')
    .summary('Open a read-only copy of a past moment, or test a restore');
  command.addOption(
    new Option(
      '-D, --data-directory <dir>',
      "the node's data directory, or Debian's /etc/postgresql/VERSION/NAME (default: the host's only node)",
    ).env('PGDATA'),
  );
  addTargetOptions(command, 'open: ')
    .option(
      '--from-backup <command>',
      'open, test: shell command that restores a backup into %d (default: pgBackRest, as in archive_command)',
    )
    .option(
      '--copy-directory <dir>',
      "open, test: put the copy below this directory (default: on the node's disk)",
    )
    .option(
      '--set <NAME=VALUE>',
      'open, test: a setting for the copy, such as restore_command; may be repeated',
      collectOption,
    )
    .option('-U, --username <user>', 'open, test: superuser in the backup (default: the oldest one)')
    .option('--accept-data-loss', 'open: keep the copy even if the archive is damaged and WAL is missing')
    .option('--timeout <duration>', "open, test: how long to wait for the master's WAL to be archived", '30s')
    .option('--json', 'print JSON');
  for (const [step, description] of steps)
    addStep(command, step)
      .description(description)
      .action(async () => {
        const { runRestore } = await import('./copy/command.js');
        finish(await runRestore(step, command.opts()));
      });
}
