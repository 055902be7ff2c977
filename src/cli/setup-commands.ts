/** The commands that put pgkeeper on a host and take it off again, with their options. */
import type { Command } from 'commander';
import type { Finish } from '../terminal/exit-codes.js';
import { addRepositoryOptions } from './repository-flags.js';
import { addRun, addRunPool, forwardedOption } from './run-command.js';
import { collectOption } from './standby-commands.js';
import { addTargetOptions, targetKeys } from './target-flags.js';

const directoryHelp = "data directory, or Debian's /etc/postgresql/VERSION/NAME";

export function addNewNode(program: Command, finish: Finish): void {
  addInit(program, finish);
  addJoin(program, finish);
  addRun(program, finish);
  addRunPool(program, finish);
}

export function addInstallation(program: Command, finish: Finish): void {
  addUninstall(program, finish);
  addInstallUnits(program, finish);
  addBeforeStop(program, finish);
  addSwitchVersion(program, finish);
}

function addNodeOptions(command: Command, defaultHost: string): Command {
  // Patroni's configuration has what is otherwise required.
  command.on('option:from-patroni', () => {
    for (const option of command.options) option.makeOptionMandatory(false);
  });
  return command
    .option('-D, --data-directory <dir>', `${directoryHelp} (default: the host's only server)`)
    .option('--name <name>', 'name of this node (default: the short host name)')
    .option(
      '-h, --host <address>',
      `address at which the other nodes reach this one (default: ${defaultHost})`,
    )
    .option('--replication-host <address>', 'separate address at which standbys replicate from this node')
    .option('--zone <name>', 'zone of this node, such as its data centre')
    .option('-p, --port <port>', 'port of a new server (default: the configured one, or 5432)')
    .option('--password-file <file>', 'file with the password of the role pgkeeper')
    .option('-W, --password', 'prompt for that password')
    .option('-w, --no-password', 'never prompt for a password')
    .option('--set <NAME=VALUE>', 'further setting for postgresql.conf; may be repeated', collectOption)
    .option('--bin-directory <dir>', 'directory of the PostgreSQL programs (default: detected)')
    .option('--restart', 'restart a running server, if a setting needs that, without asking')
    .option(
      '--from-patroni <file>',
      "take the running server over from Patroni; -D and --name are in Patroni's file",
    )
    .option('--accept-losses', 'with --from-patroni, go on without what cannot be carried over')
    .option('--no-service', 'install no systemd unit; run "pgkeeper worker -D DIR" yourself')
    .option('--timeout <duration>', 'how long each step may go without progress', '60s')
    .option('--dry-run', 'only check everything and show the plan')
    .option('--json', 'print JSON');
}

function isFromPatroni(options: object): boolean {
  return ['fromPatroni', 'acceptLosses', 'witness'].some((name) => name in options);
}

const restoreFlags = ['fromBackup', 'force', 'acceptDataLoss', 'reuseRepository', ...targetKeys];

function addInit(program: Command, finish: Finish): void {
  const command = program
    .command('init')
    .summary('Create the first node of a cluster')
    .description(
      'Create the first node of a cluster, from an empty directory, from a backup, or from the running ' +
        'master whose directory this is. Prints the command for the other hosts. Run it as root.',
    );
  addNodeOptions(command, "this host's only address")
    .option(
      '--network <cidr>',
      'network of the nodes; may be repeated (default: that of the address)',
      collectOption,
    )
    .option('--cluster <name>', 'name of the cluster')
    .option('--pooler', 'also run HAProxy and PgBouncer here, and on each host that joins')
    .option('--async', 'do not switch synchronous replication on as standbys join')
    .option('--passfile <file>', 'where every host keeps the password (default: in ~postgres/.pgkeeper)')
    .option('-U, --username <user>', 'superuser of a running server (default: the owner of the directory)')
    .option('-d, --dbname <database>', 'database for the registry', 'postgres')
    .option(
      '--from-backup [command]',
      "shell command that restores a backup into the empty directory %d (default: pgBackRest's)",
    );
  addRepositoryOptions(command, 'backups: ');
  addTargetOptions(command)
    .option(
      '--reuse-repository',
      "continue the backup's repository, because the old cluster is gone for good",
    )
    .option('--force', 'let the backup replace a stopped or unused server; its data is moved aside')
    .option('--accept-data-loss', 'keep a restore that has missed WAL of a damaged archive')
    .action(async (options) => {
      if (isFromPatroni(options)) {
        const { runInitFromPatroni } = await import('../setup/patroni/init-from-patroni.js');
        return finish(await runInitFromPatroni(options));
      }
      if (restoreFlags.some((name) => name in options)) {
        const { runInitFromBackup } = await import('../setup/restore/init-from-backup.js');
        return finish(await runInitFromBackup(options));
      }
      const { runInit } = await import('../setup/init/init.js');
      finish(await runInit(options));
    });
}

function addJoin(program: Command, finish: Finish): void {
  const command = program
    .command('join')
    .summary('Add this host to a cluster')
    .description(
      'Add this host to a cluster. Copies the cluster into an empty directory, or adopts the standby ' +
        'whose directory this is. Run it as root.',
    )
    .requiredOption('--from <conninfo>', 'any node of the cluster: its address, or a conninfo');
  addNodeOptions(command, 'the one that the master sees')
    .option('--replica', 'join as a replica, which never votes and is never promoted')
    .option('--upstream <name>', 'node or replica from which the replica streams (default: the master)')
    .option('--delay <duration>', 'let the replica replay each commit this much later, such as 1h')
    .option(
      '--clone-command <command>',
      'shell command that restores a backup into %d (default: pg_keeper.clone_command)',
    )
    .option('--witness <conninfo>', 'with --from-patroni, add this server as the third voter of two nodes')
    .option('--force', 'replace a stopped or unused server; its data is moved aside')
    .option('--node-only', 'skip the pool and the backups that pg_keeper.host_setup asks for')
    .option(
      '--secrets-file <file>',
      'for backups in S3, a file with the lines repo1-s3-key=, repo1-s3-key-secret= and repo1-cipher-pass= (default: ask)',
    )
    .option('--s3-ca-file <file>', 'for backups in S3, the certificate of a private CA, or a self-signed one')
    .addOption(forwardedOption())
    .action(async (options) => {
      if (isFromPatroni(options)) {
        const { runJoinFromPatroni } = await import('../setup/patroni/join-from-patroni.js');
        return finish(await runJoinFromPatroni(options));
      }
      const { runJoin } = await import('../setup/join/join.js');
      finish(await runJoin(options));
    });
}

function addUninstall(program: Command, finish: Finish): void {
  program
    .command('uninstall')
    .summary('Take pgkeeper off this host')
    .description(
      'Take pgkeeper off this host. The server keeps running, and replication keeps working. On the ' +
        'master, this ends automatic failover for the whole cluster. Run it as root.',
    )
    .requiredOption('-D, --data-directory <dir>', directoryHelp)
    .option('-U, --username <user>', 'superuser of the server (default: the owner of the directory)')
    .option('-d, --dbname <database>', "database of the registry (default: the worker's)")
    .option('--patroni-config <file>', "take the superuser's password from there")
    .option('--yes', 'do not ask for confirmation')
    .option('--timeout <duration>', 'how long each step may take', '60s')
    .option('--dry-run', 'only check everything and show the plan')
    .option('--json', 'print JSON')
    .action(async (options) => {
      const { runUninstall } = await import('../setup/uninstall/uninstall.js');
      finish(await runUninstall(options));
    });
}

function addInstallUnits(program: Command, finish: Finish): void {
  program
    .command('install-units')
    .summary('Add the systemd units that keep a server in its own unit')
    .description(
      'Add the units with which the worker starts its server through systemd. init, join and a package ' +
        'upgrade do this themselves. It restarts nothing. Run it as root.',
    )
    .option('-D, --data-directory <dir>', `${directoryHelp} (default: every node on this host)`)
    .option('--unit <name>', "the server's unit (default: detected)")
    .option(
      '--new-bin <dir>',
      'also prepare the units for pgkeeper upgrade to the programs in this directory',
    )
    .option('--dry-run', 'only name the files')
    .option('--json', 'print JSON')
    .action(async (options) => {
      const { runInstallUnits } = await import('../setup/install-units/install-units.js');
      finish(await runInstallUnits(options));
    });
}

/** An internal command, which systemd runs before it stops the server's unit. */
function addBeforeStop(program: Command, finish: Finish): void {
  program
    .command('before-stop', { hidden: true })
    .requiredOption('-D, --data-directory <dir>', 'data directory of the server')
    .action(async (options) => {
      const { runBeforeStop } = await import('../daemon/before-stop.js');
      finish(await runBeforeStop(options.dataDirectory));
    });
}

/** An internal command, which systemd runs as root during a major upgrade. */
function addSwitchVersion(program: Command, finish: Finish): void {
  program
    .command('switch-version', { hidden: true })
    .requiredOption('--worker <name>', "the worker's unit, without .service")
    .action(async (options) => {
      const { runSwitchVersion } = await import('../setup/install-units/switch-version.js');
      finish(await runSwitchVersion(options.worker));
    });
}
