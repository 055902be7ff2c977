/** Declares the options with which `restore` and `init --from-backup` say what to restore. */
import { type Command, Option } from 'commander';

const targets = [
  [
    '--target-time <time>',
    'restore the commits up to this time, which needs a time zone (default: everything in the archive)',
  ],
  ['--before-xid <id>', 'restore up to just before this transaction committed'],
  ['--target-name <name>', 'restore up to this restore point, made with pg_create_restore_point()'],
  ['--target-lsn <lsn>', 'restore the WAL before this position'],
] as const;

export const targetKeys = ['targetTime', 'beforeXid', 'targetName', 'targetLsn', 'targetTimeline', 'backup'];

/** `prefix` begins each description. */
export function addTargetOptions(command: Command, prefix = ''): Command {
  const options = targets.map(([flags, description]) => new Option(flags, prefix + description));
  for (const option of options)
    command.addOption(
      option.conflicts(options.filter((one) => one !== option).map((one) => one.attributeName())),
    );
  return command
    .option(
      '--target-timeline <number>',
      `${prefix}timeline to follow (default: the one that the cluster was on at the target)`,
    )
    .option(
      '--backup <label>',
      `${prefix}the pgBackRest backup to start from (default: the newest before the target)`,
    );
}
