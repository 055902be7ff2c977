/** The commands that make a server a standby, with their options. */
import { type Command, Option } from 'commander';
import { addConnectionOptions } from './connection/connection-options.js';
import { addSettingsOptions, loadRequestOf } from './connection/settings-options.js';
import { CommandFailure, exitCodes, type Finish } from './terminal/exit-codes.js';

const collected = (value: string, before: readonly string[] | undefined) => [...(before ?? []), value];

/** Refuses --slot together with --no-slot. commander treats them as one option and would keep the last. */
function slotOrNone(value: string | false, before: string | false | undefined): string | false {
  if (before !== undefined && (before === false) !== (value === false))
    throw new CommandFailure(exitCodes.usage, '--slot and --no-slot contradict each other: give one of them');
  return value;
}

export function addClone(program: Command, finish: Finish): void {
  program
    .command('clone')
    .description("make this host's data directory a standby of a running server, by a fresh copy")
    .requiredOption('--from <conninfo>', 'the server to copy, master or standby; its role needs REPLICATION')
    .requiredOption(
      '-D, --data-directory <dir>',
      "data directory, or Debian's configuration folder of the cluster",
    )
    .option('--name <name>', 'name of the new node (default: pg_keeper.node_name, if configured)')
    .option(
      '--slot <name>',
      'stream by this physical slot of the source; made if it is not there',
      slotOrNone,
    )
    .addOption(
      new Option(
        '--no-slot',
        'with --register: do not even keep WAL by a temporary slot until the new node streams',
      )
        .preset(false)
        .argParser(slotOrNone),
    )
    .option('--rate-limit <rate>', 'kB a second, or with M: MB a second')
    .option('--force', 'replace what is in the data directory; it is moved aside')
    .option('--remove-old', 'with --force: remove it when the copy is whole')
    .addOption(new Option('--checkpoint <how>', 'fast or spread').default('fast'))
    .option('--tablespace-mapping <OLD=NEW>', 'place of a tablespace here; may be repeated', collected)
    .option(
      '--set <NAME=VALUE>',
      'setting for postgresql.auto.conf, such as port; may be repeated',
      collected,
    )
    .option('--register', 'start the server, wait until it streams, register it, wait for its vote')
    .option(
      '--conninfo <conninfo>',
      'with --register: how every node reaches this one (default: as seen by the source)',
    )
    .option('--bin-directory <dir>', "folder of PostgreSQL's programs (default: found)")
    .option('--timeout <duration>', 'with --register: longest wait without progress, in each step', '60s')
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
  'lost_wal_limit',
] as const;

export function addRejoin(program: Command, finish: Finish): void {
  const command = program
    .command('rejoin')
    .description('bring this stopped server back as a standby of the master: rewind, else copy');
  addSettingsOptions(addConnectionOptions(command), settingsOfRejoin)
    .option('--from <conninfo>', 'the master (default: the nodes that this server knows are asked)')
    .option('--copy', 'a fresh copy at once, without a rewind')
    .option('--timeout <duration>', 'longest wait without progress, in each step', '60s')
    .option('--json', 'print JSON')
    .action(async (options) => {
      const { runRejoin } = await import('./commands/rejoin/rejoin.js');
      finish(await runRejoin(loadRequestOf(options), options));
    });
}
