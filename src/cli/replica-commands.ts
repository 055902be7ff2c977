/** Declares the commands for replicas: their names, arguments and options. See program.ts. */

import type { Command } from 'commander';
import { addConnectionOptions, addWaitOptions } from '../cluster/connection/connection-flags.js';
import type { Finish } from '../terminal/exit-codes.js';

const upstreamHelp = 'the node or replica to stream from (default: the master)';

export function addReplicas(program: Command, finish: Finish): void {
  const add = program
    .command('add-replica')
    .summary('Register a read replica: a standby that never votes')
    .description(
      'Register a streaming standby as a read replica. A read replica never votes and is never promoted. Run it on any node.',
    )
    .argument('<name>', 'name of the replica: the application_name in its primary_conninfo')
    .argument('<conninfo>', 'libpq connection string that every node uses to reach it');
  addConnectionOptions(add)
    .option('--upstream <name>', upstreamHelp)
    .option('--json', 'print JSON')
    .action(async (name: string, conninfo: string, options) => {
      const { runAddReplica } = await import('./commands/replicas.js');
      finish(await runAddReplica(name, conninfo, options));
    });
  const remove = program
    .command('del-replica')
    .summary('Remove a read replica from the cluster')
    .description(
      "Remove a read replica from the cluster. Run it on any node. The replica's server keeps running.",
    )
    .argument('<name>', 'name of the replica');
  addConnectionOptions(remove)
    .option('--json', 'print JSON')
    .action(async (name: string, options) => {
      const { runDelReplica } = await import('./commands/replicas.js');
      finish(await runDelReplica(name, options));
    });
  const upstream = program
    .command('set-upstream')
    .summary('Set the server that a replica streams from')
    .description('Set the node or replica that a replica streams from. Run it on any node.')
    .argument('<name>', 'name of the replica')
    .argument('[upstream]', 'the node or replica to stream from');
  addConnectionOptions(upstream)
    .option('--master', 'stream from whichever node is the master')
    .option('--json', 'print JSON')
    .action(async (name: string, wanted: string | undefined, options) => {
      const { runSetUpstream } = await import('./commands/replicas.js');
      finish(await runSetUpstream(name, wanted, options));
    });
  addConversions(program, finish);
}

function addConversions(program: Command, finish: Finish): void {
  const node = program
    .command('make-node')
    .summary('Turn a replica into a node, without a copy')
    .description(
      'Turn a replica into a node, which votes and may be promoted. It must stream from the master and ' +
        'have no delay. Run it on any node.',
    )
    .argument('<name>', 'name of the replica');
  addWaitOptions(node, '30s').action(async (name: string, options) => {
    const { runMakeNode } = await import('./commands/replicas.js');
    finish(await runMakeNode(name, options));
  });
  const replica = program
    .command('make-replica')
    .summary('Turn a standby node into a replica, without a copy')
    .description('Turn a standby node into a replica, which has no vote. Run it on any node.')
    .argument('<name>', 'name of the node')
    .option('--upstream <name>', upstreamHelp);
  addWaitOptions(replica, '30s').action(async (name: string, options) => {
    const { runMakeReplica } = await import('./commands/replicas.js');
    finish(await runMakeReplica(name, options));
  });
}

export function addTakeOver(program: Command, finish: Finish): void {
  const command = program
    .command('take-over')
    .summary('Make a replica the master when all nodes are lost')
    .description(
      'Promote the connected replica when all nodes are lost, and make it the only node of the cluster. ' +
        'Shows what could be lost, and asks for confirmation. After an interruption, run it again.',
    );
  addConnectionOptions(command)
    .option('--accept-data-loss', 'take over even if another replica has more WAL')
    .option('--drill', 'practise: turn the replica into a separate cluster, and leave the first site alone')
    .option('--dry-run', 'run the checks, show what could be lost and change nothing')
    .option('--yes', 'do not ask for confirmation')
    .option('--timeout <duration>', 'how long to wait for the promotion and the worker', '60s')
    .option('--json', 'print JSON')
    .action(async (options) => {
      const { runTakeOver } = await import('./commands/take-over/take-over.js');
      finish(await runTakeOver(options));
    });
}
