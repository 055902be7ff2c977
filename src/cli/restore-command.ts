/** Declares `pgkeeper restore`: its arguments and options. See program.ts. */
import { Argument, type Command, Option } from 'commander';
import type { Finish } from '../terminal/exit-codes.js';
import { collectOption } from './standby-commands.js';
import { addTargetOptions } from './target-flags.js';

export function addRestore(program: Command, finish: Finish): void {
  const command = program
    .command('restore')
    .summary('Open a read-only copy of a past moment, or test a restore')
    .description(
      '"open" restores a backup beside a node, and starts it as a read-only copy of a past moment. "close" ' +
        'removes the copy. "test" restores the newest backup, verifies it and removes it. The cluster keeps running. ' +
        "Run it on the node's host.",
    )
    .addArgument(new Argument('<step>', 'what to do').choices(['open', 'close', 'test']))
    .addOption(
      new Option(
        '-D, --data-directory <dir>',
        "the node's data directory, or Debian's /etc/postgresql/VERSION/NAME (default: the host's only node)",
      ).env('PGDATA'),
    );
  addTargetOptions(command)
    .option(
      '--from-backup <command>',
      'shell command that restores a backup into %d (default: pgBackRest, as in archive_command)',
    )
    .option('--copy-directory <dir>', "put the copy below this directory (default: on the node's disk)")
    .option(
      '--set <NAME=VALUE>',
      'setting for the copy, such as restore_command; may be repeated',
      collectOption,
    )
    .option('-U, --username <user>', 'superuser in the backup (default: the oldest one)')
    .option('--accept-data-loss', 'keep a copy that has missed WAL of a damaged archive')
    .option('--timeout <duration>', "how long to wait for the master's WAL to be archived", '30s')
    .option('--json', 'print JSON')
    .action(async (step, options) => {
      const { runRestore } = await import('../setup/restore-copy/command.js');
      finish(await runRestore(step, options));
    });
}
