/**
 * Declares every command: its name, arguments and options. Each implementation is imported only when its
 * command runs, which keeps startup fast.
 */

import { resolve } from 'node:path';
import { Command, Option, type OptionValues } from 'commander';
import { addBackup } from '../backup/command.js';
import { addCheck, addCheckForWorker } from '../check/command.js';
import { addConnectionOptions, addWaitOptions } from '../cluster/connection/connection-flags.js';
import { addSettingsOptions, loadRequestOf } from '../cluster/connection/settings-options.js';
import { useSecretFileOpener } from '../postgres/client/secret-files.js';
import {
  trustConfigFolder,
  trustOwnerOf,
  useRightsOfUsers,
  withRightsForName,
} from '../process/files/user-rights.js';
import { addProxyConfig } from '../proxy/command.js';
import { addConnect } from '../proxy/connect/command.js';
import { addUri } from '../proxy/uri/command.js';
import { addRestore } from '../restore/command.js';
import type { Finish } from '../terminal/exit-codes.js';
import { printStderr } from '../terminal/output.js';
import { programVersion } from '../terminal/version.js';
import { addCompletion, addHelp, addMan, addVersion, configureHelp } from './help.js';
import { addPassword } from './password-command.js';
import { addPlannedWork } from './planned-commands.js';
import { addReplicas, addTakeOver } from './replica-commands.js';
import { addSet } from './set-command.js';
import { addInstallation, addNewNode } from './setup-commands.js';
import { addClone, addRebuild, addRejoin } from './standby-commands.js';

export function createProgram(finish: Finish): Command {
  const program = new Command('pgkeeper')
    .description('Automatic failover for PostgreSQL streaming replication')
    .version(programVersion(), '-V, --version', 'show the version')
    .exitOverride()
    .hook('preAction', async (root, action) => {
      // The options of a step, such as `restore open`, belong to its command.
      const command = action.parent === root ? action : (action.parent ?? action);
      if (!['worker', 'guard', 'demo'].includes(command.name())) useRightsOfUsers();
      useSecretFileOpener(withRightsForName);
      await completeOptions(command);
      trustOwnerOf(command.opts()['dataDirectory']);
      if (['init', 'join', 'uninstall'].includes(command.name()))
        trustConfigFolder(command.opts()['dataDirectory'] ?? '/');
      if (['init', 'join', 'clone', 'rejoin', 'worker'].includes(command.name()))
        await lockVolumeOf(command.opts());
    });
  configureHelp(program);
  addCommands(program, finish);
  return program;
}

async function completeOptions(command: Command): Promise<void> {
  if (['init', 'join'].includes(command.name()))
    (await import('./default-options.js')).completeNewNode(command);
  if (['password', 'restore'].includes(command.name()))
    (await import('./default-options.js')).completeNode(command);
}

/** Comes before the command, whose first steps clean up after what looks like a killed copy. */
async function lockVolumeOf({ dataDirectory, dryRun }: OptionValues): Promise<void> {
  const given = dataDirectory || process.env['PGKEEPER_DATA_DIRECTORY'] || process.env['PGDATA'];
  if (!given || dryRun === true) return;
  const { lockVolumeForCommand } = await import('../run/volume-lock.js');
  await lockVolumeForCommand(resolve(given), (text) => printStderr(`warning: ${text}`));
}

/** The help lists the commands in this order. */
function addCommands(program: Command, finish: Finish): void {
  program.commandsGroup('Set up a node:');
  addNewNode(program, finish);

  program.commandsGroup('Inspect the cluster:');
  addStatus(program, finish);
  addRole(program, finish);
  addCheck(program, finish);
  addExplain(program, finish);
  addHistory(program, finish);
  addEvents(program, finish);
  addTestPage(program, finish);

  program.commandsGroup('Planned work:');
  addPlannedWork(program, finish);
  addSet(program, finish);
  addBackup(program, finish);
  addPassword(program, finish);

  program.commandsGroup('Emergencies:');
  addFailover(program, finish);
  addTakeOver(program, finish);
  addRebuild(program, finish);
  addRejoin(program, finish);
  addRestore(program, finish);

  program.commandsGroup('Nodes and witnesses:');
  addNodes(program, finish);
  addWitnesses(program, finish);
  addClone(program, finish);
  addConnect(program, finish);
  addUri(program, finish);
  addProxyConfig(program, finish);

  program.commandsGroup('Replicas:');
  addReplicas(program, finish);

  program.commandsGroup('Installation and services:');
  addInstallation(program, finish);
  addMigrate(program, finish);
  addWorker(program, finish);
  addGuard(program, finish);
  addCheckForWorker(program, finish);
  addFenceAfterBoot(program, finish);

  program.commandsGroup('Other:');
  addDemo(program, finish);
  addCompletion(program);
  addMan(program);
  addVersion(program);
  addHelp(program);
}

function addWorker(program: Command, finish: Finish): void {
  const command = program
    .command('worker')
    .summary('Run the daemon that watches one server and fails over')
    .description(
      'Run the worker, the daemon beside one PostgreSQL server. It watches the master, and promotes its own server if it wins the election after a failure. ' +
        'SIGHUP reloads its settings, and SIGTERM stops it.',
    );
  addSettingsOptions(addConnectionOptions(command))
    .option('--handover', 'on SIGTERM, switch over first if this node is the master')
    .action(async (options) => {
      const { runWorker } = await import('../daemon/worker.js');
      finish(await runWorker(loadRequestOf(options, true), options.handover === true));
    });
}

/** An internal command, which the master's worker starts. */
function addGuard(program: Command, finish: Finish): void {
  program
    .command('guard', { hidden: true })
    .requiredOption('-D, --data-directory <dir>', 'data directory of the server')
    .requiredOption('--node-name <name>', 'for the log and the process title')
    .action(async (options) => {
      const { runGuardCommand } = await import('../daemon/guard.js');
      finish(await runGuardCommand(options));
    });
}

function addTestPage(program: Command, finish: Finish): void {
  const command = program
    .command('test-page')
    .summary('Send a test alert from every node')
    .description(
      'Test your alerting: the worker of every node and read replica runs pg_keeper.event_command once, with the event test-page. ' +
        'The exit code is 1 unless every call succeeds.',
    );
  addConnectionOptions(command)
    .option('--json', 'print JSON')
    .action(async (options) => {
      const { runTestPage } = await import('./commands/test-page.js');
      finish(await runTestPage(options));
    });
}

/** The server's systemd unit runs this command before it starts the server. */
function addFenceAfterBoot(program: Command, finish: Finish): void {
  program
    .command('fence-after-boot')
    .summary('Keep a server from starting as master after a reboot')
    .description(
      "Run this from the server's systemd unit, before the server starts. After a reboot of the host, " +
        'the server then starts as a standby until its worker has found out which node is master.',
    )
    .requiredOption('-D, --data-directory <dir>', "data directory, or Debian's /etc/postgresql/VERSION/NAME")
    .option('--json', 'print JSON')
    .action(async (options) => {
      const { runFenceAfterBoot } = await import('../daemon/fence-after-boot.js');
      finish(await runFenceAfterBoot(options));
    });
}

function addStatus(program: Command, finish: Finish): void {
  const command = program
    .command('status')
    .summary('Show the nodes, their roles and their lag')
    .description('Show the nodes, their roles and their lag. Run it on any node.');
  addConnectionOptions(command)
    .option('--json', 'print JSON')
    .option('--watch [interval]', 'refresh until interrupted (default: every second)')
    .action(async (options) => {
      const { runStatus } = await import('./commands/status/status.js');
      finish(await runStatus(options));
    });
}

function addRole(program: Command, finish: Finish): void {
  const command = program
    .command('role')
    .summary('Print the role of one node, for scripts')
    .description(
      'Print the role of the connected node: master, standby, fenced or unknown. A node counts as master only ' +
        'while it holds the lease (the votes of a majority) and acknowledges commits.',
    );
  addConnectionOptions(command)
    .addOption(
      new Option('--is <role>', 'exit with 0 if the node has this role, and otherwise with 1').choices([
        'master',
        'standby',
      ]),
    )
    .option(
      '--by-permit <directory>',
      'read this data directory instead of connecting; the server counts as master while it has a permit and its standbys confirm its WAL',
    )
    .option('--timeout <duration>', 'how long the answer may take', '5s')
    .option('--json', 'print JSON')
    .action(async (options) => {
      const { runRole } = await import('./commands/role.js');
      finish(await runRole(options));
    });
}

function addMigrate(program: Command, finish: Finish): void {
  const command = program
    .command('migrate')
    .summary('Install or upgrade the SQL objects')
    .description(
      'Install or upgrade the SQL objects of pgkeeper. Run it on the master. Unlike CREATE EXTENSION ' +
        'pg_keeper, it needs no files on the server.',
    );
  addConnectionOptions(command)
    .option('--down', 'remove all SQL objects and their data')
    .option('--yes', 'with --down: do not ask for confirmation')
    .option('--json', 'print JSON')
    .action(async (options) => {
      const { runMigrate } = await import('./commands/migrate.js');
      finish(await runMigrate(options));
    });
}

function addNodes(program: Command, finish: Finish): void {
  const add = program
    .command('add-node')
    .summary('Register a node')
    .description(
      'Register a server that you set up by hand as a node; init and join do this for you. Register the master first, on the master. You can then register each standby from any node.',
    )
    .argument('<name>', 'name of the node: the application_name in its primary_conninfo')
    .argument('<conninfo>', 'libpq connection string that every node uses to reach it')
    .option('--zone <name>', 'its zone, such as a data centre')
    .option('--password-file <file>', 'file with the password for that connection string');
  addWaitOptions(add).action(async (name: string, conninfo: string, options) => {
    const { runAdd } = await import('./commands/nodes/nodes.js');
    finish(await runAdd('node', name, conninfo, options));
  });
  const remove = program
    .command('del-node')
    .summary('Remove a node from the cluster')
    .description(
      "Remove a node from the cluster. The node's PostgreSQL server keeps running. Run it on any node.",
    )
    .argument('[name]', 'name of the node')
    .option('--seqno <number>', 'select the node by its seqno in pgkeeper.node_info instead');
  addWaitOptions(remove).action(async (name: string | undefined, options) => {
    const { runDelNode } = await import('./commands/nodes/nodes.js');
    finish(await runDelNode(name, options));
  });
}

function addWitnesses(program: Command, finish: Finish): void {
  const add = program
    .command('add-witness')
    .summary('Register a witness: a server that only votes')
    .description(
      "Register a witness: a separate PostgreSQL server that votes in elections, but holds none of the cluster's data. Run it on any node.",
    )
    .argument('<name>', 'name of the witness; it must differ from the names of the nodes')
    .argument('<conninfo>', 'libpq connection string that every node uses to reach it')
    .option('--zone <name>', 'its zone, such as a data centre')
    .option('--password-file <file>', 'file with the password for that connection string');
  addWaitOptions(add).action(async (name: string, conninfo: string, options) => {
    const { runAdd } = await import('./commands/nodes/nodes.js');
    finish(await runAdd('witness', name, conninfo, options));
  });
  const remove = program
    .command('del-witness')
    .summary('Remove a witness from the cluster')
    .description('Remove a witness from the cluster. Run it on any node.')
    .argument('<name>', 'name of the witness');
  addWaitOptions(remove).action(async (name: string, options) => {
    const { runDelWitness } = await import('./commands/nodes/nodes.js');
    finish(await runDelWitness(name, options));
  });
}

function addFailover(program: Command, finish: Finish): void {
  const command = program
    .command('failover')
    .summary('Promote a standby when automatic failover is blocked')
    .description(
      'Promote a standby when there is no master and automatic failover is blocked. Shows what could ' +
        'be lost, and asks for confirmation.',
    )
    .argument('<node>', 'the standby to promote');
  addConnectionOptions(command)
    .option('--accept-data-loss', 'promote even without a majority, or if commits may be lost')
    .option('--despite-maintenance', 'promote even if the node is in maintenance')
    .option('--dry-run', 'only show the situation and what could be lost')
    .option('--yes', 'do not ask for confirmation')
    .option('--timeout <duration>', 'how long to wait', '60s')
    .option('--json', 'print JSON')
    .action(async (node: string, options) => {
      const { runFailover } = await import('./commands/failover.js');
      finish(await runFailover(node, options));
    });
}

function addExplain(program: Command, finish: Finish): void {
  const command = program
    .command('explain')
    .summary('Show what would happen if the master failed now')
    .description(
      'Show which standby would be promoted if the master failed now, and how long that would take. ' +
        'If a failover is blocked, show what blocks it.',
    );
  addConnectionOptions(command)
    .option('--json', 'print JSON')
    .action(async (options) => {
      const { runExplain } = await import('./commands/explain.js');
      finish(await runExplain(options));
    });
}

function addHistory(program: Command, finish: Finish): void {
  const command = program
    .command('history')
    .summary('Show each change of master')
    .description(
      'Show each failover and switchover: its time, the old and the new master, the cause, and how long there was no master.',
    );
  addConnectionOptions(command)
    .option('-n, --limit <number>', 'show this many of the newest changes', '50')
    .option(
      '-v, --verbose',
      "also show the steps of each change: first the old master's, then the new master's",
    )
    .option('--json', 'print JSON')
    .action(async (options) => {
      const { runHistory } = await import('./commands/history.js');
      finish(await runHistory(options));
    });
}

function addEvents(program: Command, finish: Finish): void {
  const command = program
    .command('events')
    .summary('Show what happened, when and why')
    .description(
      'Show the events of all nodes, such as lost connections, elections and warnings. "pgkeeper help CODE" explains the code of an event.',
    );
  addConnectionOptions(command)
    .option('-n, --limit <number>', 'show this many of the newest events', '50')
    .option('--node <name>', 'show only the events of this node')
    .option(
      '--since <time>',
      'show only events since this time (UTC), or within this duration, such as 30min, 1h or 7d',
    )
    .option('-f, --follow', 'keep printing new events, until interrupted')
    .option('--json', 'print JSON; with --follow, one object per line')
    .action(async (options) => {
      const { runEvents } = await import('./commands/events.js');
      finish(await runEvents(options));
    });
}

function addDemo(program: Command, finish: Finish): void {
  program
    .command('demo')
    .summary('Watch a failover in a temporary cluster')
    .description(
      'Start a real cluster in a temporary directory, kill its master under load, and report the ' +
        'failover. Everything is removed afterwards.',
    )
    .option('--nodes <number>', 'number of servers', '3')
    .option('--bin <dir>', 'directory of the PostgreSQL programs (default: detected)')
    .option('--keep', 'keep the cluster running, and show how to connect')
    .option('--keepalive-time <duration>', 'interval between heartbeats')
    .option('--keepalive-count <number>', 'missed heartbeats before a failover')
    .option('--port <port>', 'port of the first server')
    .action(async (options) => {
      const { runDemo } = await import('./commands/demo.js');
      finish(await runDemo(options));
    });
}
