/** The commands that make a server a standby, with their options. */

import { type Command, Option } from 'commander';
import { addConnectionOptions } from '../cluster/connection/connection-flags.js';
import { addSettingsOptions, loadRequestOf } from '../cluster/connection/settings-options.js';
import { collectOption } from '../terminal/collect-option.js';
import { type Finish, wrongUsage } from '../terminal/exit-codes.js';

/** Refuses --slot together with --no-slot. commander treats them as one option and would keep the last. */
function slotOrNone(value: string | false, before: string | false | undefined): string | false {
  if (before !== undefined && (before === false) !== (value === false))
    throw wrongUsage('--slot and --no-slot contradict each other: give one of them');
  return value;
}

export function addClone(program: Command, finish: Finish): void {
  program
    .command('clone')
    .summary('Create a standby by copying a running server')
    .description('Create a standby on this host by copying a running server.')
    .requiredOption('--from <conninfo>', 'the server to copy, master or standby; its role needs REPLICATION')
    .requiredOption(
      '-D, --data-directory <dir>',
      "data directory, or Debian's configuration directory of the cluster",
    )
    .option('--name <name>', 'name of the new node (default: pg_keeper.node_name, if configured)')
    .option('--slot <name>', 'stream from this physical slot on the source; created if missing', slotOrNone)
    .addOption(
      new Option(
        '--no-slot',
        'with --register: do not use a temporary slot to keep WAL until the new node streams',
      )
        .preset(false)
        .argParser(slotOrNone),
    )
    .option(
      '--clone-command <command>',
      'shell command that restores a backup into %d (default: pg_keeper.clone_command)',
    )
    .option('--rate-limit <rate>', 'maximum transfer rate in kB/s, or in MB/s with the suffix M')
    .option('--force', 'replace an existing data directory; its contents are moved aside')
    .option('--remove-old', 'with --force: delete the old contents once the copy is complete')
    .addOption(new Option('--checkpoint <how>', 'fast or spread').default('fast'))
    .option('--tablespace-mapping <OLD=NEW>', 'relocate a tablespace; may be repeated', collectOption)
    .option(
      '--set <NAME=VALUE>',
      'setting for postgresql.auto.conf, such as port; may be repeated',
      collectOption,
    )
    .option('--register', 'start the server, wait until it streams, register it, wait for its vote')
    .option('--zone <name>', 'with --register: zone of this node, such as its data centre')
    .option(
      '--conninfo <conninfo>',
      'with --register: how the other nodes reach this one (default: the address that the source sees)',
    )
    .option('--bin-directory <dir>', 'directory of the PostgreSQL programs (default: detected)')
    .option('--timeout <duration>', 'with --register: how long each step may go without progress', '60s')
    .option('--json', 'print JSON')
    .action(async (options) => {
      const { runClone } = await import('./commands/clone/clone.js');
      finish(await runClone(options));
    });
}

/** The settings that rejoin uses. All others matter only to the worker. */
const settingsOfRejoin = [
  'node_name',
  'data_directory',
  'bin_directory',
  'start_command',
  'stop_command',
  'clone_command',
  'lost_wal_limit',
] as const;

export function addRejoin(program: Command, finish: Finish): void {
  const command = program
    .command('rejoin')
    .summary('Bring a stopped server back as a standby')
    .description(
      'Bring the stopped local server back as a standby of the master: with pg_rewind, or by a fresh ' +
        'copy if that is not possible.',
    );
  addSettingsOptions(addConnectionOptions(command), settingsOfRejoin)
    .option('--from <conninfo>', 'the master (default: ask the nodes that this server knows)')
    .option('--copy', 'make a fresh copy without trying pg_rewind')
    .option(
      '--remove-old',
      "with --copy: delete data that cannot start, or a former master's data that leave no room",
    )
    .option('--timeout <duration>', 'how long each step may go without progress', '60s')
    .option('--json', 'print JSON')
    .action(async (options) => {
      const { runRejoin } = await import('./commands/rejoin/rejoin.js');
      finish(await runRejoin(loadRequestOf(options), options));
    });
}

export function addRebuild(program: Command, finish: Finish): void {
  const command = program
    .command('rebuild')
    .summary('Give a standby or replica a fresh copy')
    .description(
      'Replace the data of a standby or replica by a fresh copy of the master. Its worker makes the copy, also ' +
        'if its server cannot start. Run it on any node.',
    )
    .argument('<node>', 'the standby or replica');
  addConnectionOptions(command)
    .option('--dry-run', 'only check that the cluster can run without this server meanwhile')
    .option('--yes', 'do not ask for confirmation')
    .option('--timeout <duration>', 'how long each step may go without progress', '60s')
    .option('--json', 'print JSON')
    .action(async (node: string, options) => {
      const { runRebuild } = await import('./commands/rebuild.js');
      finish(await runRebuild(node, options));
    });
}
