/** `join`: the pool and the backups that pg_keeper.host_setup asks for on each new host. */

import { workerLoginOf } from '../../backup/setup/local-host.js';
import { withSession } from '../../cluster/connection/session.js';
import type { GatePlan } from '../../host/node/gate-setting.js';
import type { LocalServer } from '../../host/node/local-server.js';
import { parseTarget } from '../../postgres/client/connect.js';
import { readModuleVersion, servesPools } from '../../postgres/upkeep/pool-module.js';
import { type PoolPlan, planNodePool } from '../../proxy/config/node-pool.js';
import { refuseHostWithoutModule, refuseNodesWithoutModule } from '../../proxy/config/pool-module.js';
import type { HostPart } from '../../settings/host-setup.js';
import { CommandFailure } from '../../terminal/exit-codes.js';
import { Refusals } from '../../terminal/refusals.js';
import {
  type FurtherBackups,
  type FurtherNode,
  planFurtherBackups,
  type SecretFlags,
} from './further-backups.js';
import { noHostSetup, refuseMissingTool, refusePoolWithoutWorker } from './host-plan.js';

export interface FurtherHost extends FurtherNode {
  readonly server: LocalServer;
  readonly forPools: GatePlan['forPools'];
}

export interface FurtherHostOptions extends SecretFlags {
  readonly timeout: string;
}

export const nodeOnly: FurtherBackups = { ...noHostSetup, hasBackup: false };

const nodeOnlyHint =
  'In an emergency, --node-only joins without the pool and the backups. A later join adds them.';

/** Changes nothing. */
export async function planFurtherHost(
  parts: readonly HostPart[],
  node: FurtherHost,
  options: FurtherHostOptions,
): Promise<FurtherBackups> {
  try {
    const found = new Refusals();
    const pool = parts.includes('pool') ? await found.gather(() => planPool(node, options)) : null;
    if (parts.includes('pool')) await found.gather(() => refuseMissingModule(node));
    if (parts.includes('backups')) await found.gather(() => refuseMissingTool(node.host, node.server));
    found.complete({}, 'this join');
    const backups = parts.includes('backups') ? await planFurtherBackups(node, options) : nodeOnly;
    return {
      ...backups,
      parts,
      notes: [...backups.notes, ...(pool?.notes ?? [])],
      last: pool === null ? [] : [pool.stepWith(() => workerLoginOf(node.host))],
    };
  } catch (error) {
    if (!(error instanceof CommandFailure)) throw error;
    throw new CommandFailure(
      error.exitCode,
      error.message,
      [...error.hints, nodeOnlyHint],
      error.failureCode,
    );
  }
}

/** `join` restarts its own server for the module, unless that is the master. */
async function refuseMissingModule({ server, master, others, forPools }: FurtherHost): Promise<void> {
  refuseHostWithoutModule(server.binDirectory, forPools);
  const nodes = [master, ...others.filter(({ name }) => name !== master.name)];
  const lacking = nodes.map(({ name, conninfo }) =>
    withSession(conninfo, ({ client }) => readModuleVersion(client)).then(
      (version) => (servesPools(version) ? [] : [name]),
      () => [],
    ),
  );
  refuseNodesWithoutModule((await Promise.all(lacking)).flat());
}

async function planPool(
  { host, server, conninfo, master }: FurtherHost,
  { timeout }: FurtherHostOptions,
): Promise<PoolPlan> {
  await refusePoolWithoutWorker(server);
  const place = { owner: host.owner, host: parseTarget(conninfo).calledHost, timeout, clientNetworks: [] };
  return withSession(master.conninfo, (session) => planNodePool({ ...place, master: session }));
}
