/** The commands that put pgkeeper on a host and take it off again, with their options. */
import type { Command } from 'commander';
import { addRepositoryOptions } from '../backup/repository-flags.js';
import { addTargetOptions, targetKeys } from '../restore/target-flags.js';
import { collectOption } from '../terminal/collect-option.js';
import type { Finish } from '../terminal/exit-codes.js';
import { addRun, addRunPool, forwardedOption } from './run-command.js';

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

/** The help of `init` and `join` shows these groups in the order of their first options. */
const groups = {
  node: 'This node:',
  cluster: 'The new cluster:',
  password: "The workers' password:",
  replica: 'Read replica:',
  services: 'Connection pool and backups:',
  restore: 'Restore from a backup:',
  patroni: 'Move from Patroni:',
} as const;

function addNodeOptions(command: Command, defaultHost: string): Command {
  return command
    .option('--restart', 'if a setting needs a restart of the running server, restart it without asking')
    .option('--timeout <duration>', 'how long each step may go without progress', '60s')
    .option('--dry-run', 'run the checks, show the plan, and change nothing')
    .option('--json', 'print JSON')
    .optionsGroup(groups.node)
    .option('-D, --data-directory <dir>', `${directoryHelp} (default: the host's only server)`)
    .option('--name <name>', 'name of this node (default: the short host name)')
    .option(
      '-h, --host <address>',
      `address at which the other nodes reach this one (default: ${defaultHost})`,
    )
    .option('-p, --port <port>', 'port of a new server (default: the configured one, or 5432)')
    .option('--replication-host <address>', 'separate address at which standbys replicate from this node')
    .option('--zone <name>', 'zone of this node, such as its data centre')
    .option('--set <NAME=VALUE>', 'a setting to add to postgresql.conf; may be repeated', collectOption)
    .option('--bin-directory <dir>', 'directory of the PostgreSQL programs (default: detected)')
    .option('--no-service', 'install no systemd unit; run "pgkeeper worker -D DIR" yourself')
    .optionsGroup(groups.password)
    .option('--password-file <file>', 'file with the password of the role pgkeeper')
    .option('-W, --password', 'prompt for that password')
    .option('-w, --no-password', 'never prompt for a password');
}

function addPatroniOptions(command: Command): Command {
  // Patroni's configuration has what is otherwise required.
  command.on('option:from-patroni', () => {
    for (const option of command.options) option.makeOptionMandatory(false);
  });
  return command
    .optionsGroup(groups.patroni)
    .option(
      '--from-patroni <file>',
      "take the running server over from Patroni; this is Patroni's configuration file, which replaces -D and --name",
    )
    .option('--accept-losses', "continue although parts of Patroni's setup cannot be carried over");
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
      'Create the first node of a cluster. The node can start from an empty directory, from a backup, or from ' +
        'a master that already runs on this host. At the end, init prints the command to run on the other hosts. Run it as root.',
    );
  addNodeOptions(command, "this host's only address")
    .option('--passfile <file>', 'where every host keeps the password (default: in ~postgres/.pgkeeper)')
    .optionsGroup(groups.cluster)
    .option('--cluster <name>', 'name of the cluster')
    .option(
      '--network <cidr>',
      "network from which the nodes may connect; may be repeated (default: the network of this node's address)",
      collectOption,
    )
    .option('--async', 'do not turn on synchronous replication when standbys join')
    .option('-U, --username <user>', 'superuser of a running server (default: the owner of the directory)')
    .option('-d, --dbname <database>', "database for pgkeeper's own tables", 'postgres')
    .optionsGroup(groups.services)
    .option('--pooler', 'also run HAProxy and PgBouncer here, and on each host that joins');
  addRepositoryOptions(command)
    .optionsGroup(groups.restore)
    .option(
      '--from-backup [command]',
      'create the node from a backup; the optional shell command restores it into the empty directory %d (default: pgBackRest)',
    );
  addTargetOptions(command)
    .option(
      '--reuse-repository',
      'write new backups to the same repository; only if the old cluster is gone for good',
    )
    .option('--force', 'let the backup replace a stopped or unused server; its data is moved aside')
    .option('--accept-data-loss', 'keep the restored data even if the archive is damaged and WAL is missing');
  addPatroniOptions(command).action(async (options) => {
    if (isFromPatroni(options)) {
      const { runInitFromPatroni } = await import('../setup/patroni/init-from-patroni.js');
      return finish(await runInitFromPatroni(options));
    }
    if (restoreFlags.some((name) => name in options)) {
      const { runInitFromBackup } = await import('../restore/recovery/init-from-backup.js');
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
      "Add this host to a cluster as a standby. If the data directory is empty, join copies the master's data. " +
        'If it already holds a standby of the cluster, join keeps that standby. Run it as root.',
    )
    .requiredOption('--from <conninfo>', 'address or connection string of any node of the cluster')
    .option('--force', 'replace a stopped or unused server; its data is moved aside')
    .option(
      '--accept-other-collation',
      "join even if this host's C library or ICU may sort text differently from the master's",
    )
    .option(
      '--clone-command <command>',
      'shell command that restores a backup into %d (default: pg_keeper.clone_command)',
    );
  addNodeOptions(command, 'the one that the master sees')
    .optionsGroup(groups.replica)
    .option('--replica', 'join as a read replica, which never votes and is never promoted')
    .option('--upstream <name>', 'node or replica from which the replica streams (default: the master)')
    .option('--delay <duration>', 'let the replica replay each commit this much later, such as 1h')
    .optionsGroup(groups.services)
    .option('--node-only', 'set up no pool and no backups here, even if pg_keeper.host_setup lists them')
    .option(
      '--secrets-file <file>',
      'for backups in S3, a file with the lines repo1-s3-key=, repo1-s3-key-secret= and repo1-cipher-pass= (default: ask)',
    )
    .option(
      '--s3-ca-file <file>',
      'for backups in S3, the certificate of a private CA, or a self-signed one',
    );
  addPatroniOptions(command)
    .option('--witness <conninfo>', 'add this server as a witness, to give two nodes a third vote')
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
    .summary('Remove pgkeeper from this host')
    .description(
      'Remove pgkeeper from this host. The server keeps running, and replication keeps working. On the ' +
        'master, this ends automatic failover for the whole cluster. Run it as root.',
    )
    .requiredOption('-D, --data-directory <dir>', directoryHelp)
    .option('-U, --username <user>', 'superuser of the server (default: the owner of the directory)')
    .option(
      '-d, --dbname <database>',
      "database with pgkeeper's tables (default: the one that the worker uses)",
    )
    .option(
      '--patroni-config <file>',
      "read the superuser's password from this configuration file of Patroni",
    )
    .option('--yes', 'do not ask for confirmation')
    .option('--timeout <duration>', 'how long each step may take', '60s')
    .option('--dry-run', 'run the checks, show the plan, and change nothing')
    .option('--json', 'print JSON')
    .action(async (options) => {
      const { runUninstall } = await import('../setup/uninstall/uninstall.js');
      finish(await runUninstall(options));
    });
}

function addInstallUnits(program: Command, finish: Finish): void {
  program
    .command('install-units')
    .summary('Install the systemd units that the worker needs')
    .description(
      'Install the units with which the worker starts PostgreSQL through systemd. You rarely need this: init, join and a package ' +
        'upgrade install them too. Nothing is restarted. Run it as root.',
    )
    .option('-D, --data-directory <dir>', `${directoryHelp} (default: every node on this host)`)
    .option('--unit <name>', "the server's unit (default: detected)")
    .option(
      '--new-bin <dir>',
      'also prepare the units for pgkeeper upgrade to the programs in this directory',
    )
    .option('--dry-run', 'list the files, and write nothing')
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
