/** Declares the commands for planned work: their names, arguments and options. See program.ts. */

import { type Command, Option } from 'commander';
import { addConnectionOptions } from '../cluster/connection/connection-flags.js';
import type { Finish } from '../terminal/exit-codes.js';

export function addPlannedWork(program: Command, finish: Finish): void {
  const switchover = program
    .command('switchover')
    .summary('Make a standby the master, without data loss')
    .description('Make a standby the master, without data loss. Run it on any node.')
    .argument('[target]', 'the standby to promote (default: the best one)');
  addConnectionOptions(switchover)
    .option('--candidate <node>', 'the standby to promote, instead of the argument')
    .option('--force', 'switch over even if a running HAProxy cannot reach the target')
    .option('--accept-data-loss', 'switch over even if rows of unlogged tables or replication slots are lost')
    .option('--dry-run', 'print every check and change nothing')
    .option('--timeout <duration>', 'how long to wait', '10min')
    .option('--json', 'print JSON')
    .action(async (target: string | undefined, options) => {
      const { runSwitchover } = await import('./commands/switchover/switchover.js');
      finish(await runSwitchover(target, options));
    });
  const restart = program
    .command('restart')
    .summary('Restart PostgreSQL on one node, or on all in a safe order')
    .description(
      'Restart PostgreSQL on one node, or on all: the standbys one at a time, then the master by a ' +
        'switchover. The master restarts in place if a switchover would lose unlogged tables or slots, or if ' +
        'max_connections or a similar limit is lowered. Run it on any node.',
    )
    .argument('[node]', 'the node to restart (default: all)');
  addConnectionOptions(restart)
    .option(
      '--pending',
      'restart only the nodes that need it, for a changed setting or an updated PostgreSQL',
    )
    .option('--in-place', 'restart the master without a switchover')
    .addOption(
      new Option(
        '--switchover',
        'switch over even if that loses unlogged tables or replication slots',
      ).conflicts('inPlace'),
    )
    .option('--dry-run', 'run the checks, print the order and change nothing')
    .option('--timeout <duration>', 'how long each node may take', '10min')
    .option('--json', 'print JSON')
    .action(async (node: string | undefined, options) => {
      const { runRestart } = await import('./commands/restart/restart.js');
      finish(await runRestart(node, options));
    });
  addStopAndStart(program, finish);
  addSetAddress(program, finish);
  addUpgrade(program, finish);
  const pause = program
    .command('pause')
    .summary('Suspend automatic failover')
    .description(
      'Suspend automatic failover in the whole cluster until "pgkeeper resume". Run it on any node.',
    );
  addConnectionOptions(pause)
    .option(
      '--timeout <duration>',
      'how long to wait until a majority of the nodes knows of the pause',
      '10s',
    )
    .option('--json', 'print JSON')
    .action(async (options) => {
      const { runPause } = await import('./commands/pause.js');
      finish(await runPause(options));
    });
  const resume = program
    .command('resume')
    .summary('Resume automatic failover')
    .description(
      'Turn automatic failover on again after "pgkeeper pause". Run it on any node. If the master is down, run it on the standby that should take over.',
    );
  addConnectionOptions(resume)
    .option(
      '--master-is-down',
      'confirm that the master is down; needed on a standby when synchronous replication is off',
    )
    .option('--timeout <duration>', 'how long to wait', '60s')
    .option('--json', 'print JSON')
    .action(async (options) => {
      const { runResume } = await import('./commands/pause.js');
      finish(await runResume(options));
    });
  const maintenance = program
    .command('maintenance')
    .summary('Put a node into maintenance, or take it out')
    .description(
      'Put a node into maintenance, or take it out. A node in maintenance is not promoted, and its ' +
        'worker does not restart or rejoin its server. Run it on any node.',
    )
    .argument('<node>', 'name of the node')
    .argument('<on|off>', 'begin or end the maintenance');
  addConnectionOptions(maintenance)
    .option('--accept-no-candidate', 'proceed even if no node is left that could replace the master')
    .option('--json', 'print JSON')
    .action(async (node: string, wanted: string, options) => {
      const { runMaintenance } = await import('./commands/node-plan.js');
      finish(await runMaintenance(node, wanted, options));
    });
  const priority = program
    .command('priority')
    .summary('Set which node is preferred as the next master')
    .description(
      'Set the failover priority of a node, for the whole cluster. Among standbys with the same data, ' +
        'the one with the highest priority is promoted. Run it on any node.',
    )
    .argument('<node>', 'name of the node')
    .argument(
      '<number|default>',
      '0 = never promote; default = use the setting pg_keeper.priority of that node',
    );
  addConnectionOptions(priority)
    .option('--json', 'print JSON')
    .action(async (node: string, wanted: string, options) => {
      const { runPriority } = await import('./commands/node-plan.js');
      finish(await runPriority(node, wanted, options));
    });
  const zone = program
    .command('zone')
    .summary('Put a node or witness into a zone, such as a data centre')
    .description(
      'Put a server into a zone: a group of servers that can fail together, such as a data centre. With pg_keeper.auto_sync on, commits ' +
        'then wait for a standby in another zone. Run it on any node.',
    )
    .argument('<node>', 'name of the node, witness or replica')
    .argument('<name|default>', 'name of the zone; default = none');
  addConnectionOptions(zone)
    .option('--json', 'print JSON')
    .action(async (node: string, wanted: string, options) => {
      const { runZone } = await import('./commands/zone.js');
      finish(await runZone(node, wanted, options));
    });
  const replicationHost = program
    .command('replication-host')
    .summary('Give a node a separate address for replication')
    .description(
      'Set the address at which standbys stream, rewind and copy from a node. The workers keep ' +
        'using the registered address for everything else. Run it on any node.',
    )
    .argument('<node>', 'name of the node')
    .argument('<address|default>', 'IP address or host name; default = the registered address of the node');
  addConnectionOptions(replicationHost)
    .option('--json', 'print JSON')
    .action(async (node: string, wanted: string, options) => {
      const { runReplicationHost } = await import('./commands/replication-host.js');
      finish(await runReplicationHost(node, wanted, options));
    });
}

function addStopAndStart(program: Command, finish: Finish): void {
  const stop = program
    .command('stop')
    .summary('Stop PostgreSQL on all nodes, without a failover')
    .description(
      'Stop the whole cluster cleanly: the master, then its standbys and replicas. The workers keep ' +
        'running, and wait for "pgkeeper start". Run it on any node.',
    );
  addConnectionOptions(stop)
    .option('--yes', 'do not ask for confirmation')
    .option('--dry-run', 'run the checks, print the order and change nothing')
    .option('--timeout <duration>', 'how long each server may take', '10min')
    .option('--json', 'print JSON')
    .action(async (options) => {
      const { runStop } = await import('./commands/stop-cluster.js');
      finish(await runStop(options));
    });
  const start = program
    .command('start')
    .summary('Start a stopped cluster, with the same master')
    .description(
      'Start the cluster that "pgkeeper stop" has stopped, with the same master. Run it on the host ' +
        'of any node.',
    );
  addConnectionOptions(start)
    .option('-D, --data-directory <dir>', 'data directory of the local server (default: detected)')
    .option('--timeout <duration>', 'how long to wait', '2min')
    .option('--json', 'print JSON')
    .action(async (options) => {
      const { runStart } = await import('./commands/start-cluster.js');
      finish(await runStart(options));
    });
}

function addSetAddress(program: Command, finish: Finish): void {
  const collect = (value: string, earlier: readonly string[] = []): readonly string[] => [...earlier, value];
  const setAddress = program
    .command('set-address')
    .summary('Give servers new addresses, also without a master')
    .description(
      'Tell the cluster the new addresses of nodes, witnesses and read replicas that have moved. This needs no master ' +
        'and copies no data. Run it with the same arguments on the host of each node and replica.',
    )
    .argument('[name=address...]', 'a server and its new HOST or HOST:PORT');
  addConnectionOptions(setAddress)
    .option('-D, --data-directory <dir>', 'data directory of the local server (default: detected)')
    .option('--replication-host <name=host>', 'new replication host of a node; repeatable', collect)
    .option('--network <cidr>', 'allow the workers from this network; repeatable', collect)
    .option('--timeout <duration>', 'how long to wait', '5min')
    .option('--json', 'print JSON')
    .action(async (addresses: readonly string[], options) => {
      const { runSetAddress } = await import('../setup/set-address/set-address.js');
      finish(await runSetAddress(addresses, options));
    });
}

function addUpgrade(program: Command, finish: Finish): void {
  const upgrade = program
    .command('upgrade')
    .summary('Upgrade all nodes to a new major version of PostgreSQL')
    .description(
      'Upgrade the whole cluster to a new major version of PostgreSQL, with pg_upgrade. The workers do ' +
        'the work on each host, and continue even if this command is interrupted. Run it on any node.',
    );
  addConnectionOptions(upgrade)
    .option('--new-bin <dir>', 'directory of the new programs; the same on every host')
    .option('--check', 'test every host, and change nothing')
    .option('--copy', 'copy the standbys, instead of linking their files')
    .addOption(
      new Option(
        '--archive-command <command>',
        'archive_command of the new version, for a new archive',
      ).conflicts('keepArchive'),
    )
    .option(
      '--keep-archive <command>',
      'keep archive_command, and run this shell command on the master to prepare the archive for the new version',
    )
    .option(
      '--accept-data-loss',
      'upgrade even if replication slots or origins are lost, or indexes must be rebuilt afterwards',
    )
    .addOption(new Option('--abort', 'go back to the old version').conflicts(['check', 'dryRun']))
    .option('--master-is-down', 'with --abort: confirm that the master is lost, and stays down')
    .option('-D, --data-directory <dir>', 'data directory of the local server (default: detected)')
    .option('--yes', 'do not ask for confirmation')
    .option('--dry-run', 'the same as --check')
    .option('--timeout <duration>', 'how long to wait while no worker makes progress', '2min')
    .option('--json', 'print JSON')
    .action(async (options) => {
      const { runUpgrade } = await import('../upgrade/command/upgrade.js');
      finish(await runUpgrade(options));
    });
  // An internal command, which a worker starts.
  program.command('upgrade-check', { hidden: true }).action(async () => {
    const { runHostCheck } = await import('../upgrade/worker/check-host.js');
    finish(await runHostCheck());
  });
}
