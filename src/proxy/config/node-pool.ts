/** The step of `init` and `join` that gives a node's host its HAProxy and its pool. */

import { type Session, withSession } from '../../cluster/connection/session.js';
import { answeringNodes, answerOf, type ClusterPoll, masterOf } from '../../cluster/polls/cluster-poll.js';
import { addressOfHost } from '../../host/machine/address.js';
import { isRoot, type ServerOwner } from '../../host/machine/owner.js';
import type { Step } from '../../host/machine/plan.js';
import { readUntil } from '../../poll-until.js';
import { asRootAsync } from '../../process/change-user.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { haproxyService, installedProxyFolder, poolService } from '../../process/systemd/proxy-units.js';
import { CommandFailure, exitCodes, refused } from '../../terminal/exit-codes.js';
import { printStderr } from '../../terminal/output.js';
import { staleProxyAdvice } from '../../text/proxy-advice.js';
import { type ClusterAccess, clusterAccessOf } from './cluster-access.js';
import { registeredCluster } from './inspect.js';
import { configWrite, dropInWrite, hashesIn } from './install/host-files.js';
import { planInstall, refuseInterruption, withUpdateLock } from './install/install.js';
import { refuseConfinedHaproxy } from './install/selinux.js';
import { readUnit, refuseActiveSocket, refuseOtherConfig, refuseUsedPort } from './install/units.js';
import { refuseOldPool } from './install/validate.js';
import { refuseLendingServer } from './lending.js';
import { readMasterOptions, type TakenOptions } from './master-options.js';
import { defaultProxyOptions, type ProxyOptions, requestOf } from './options.js';
import { readSaved } from './saved-options.js';

export interface PoolHost {
  readonly owner: ServerOwner;
  /** The node's address. */
  readonly host: string;
  /** The value of --timeout. */
  readonly timeout: string;
  /** For `join`, an open session on the master, whose options this host takes over. */
  readonly master: Session | null;
  /** For `init` on an unused server, the nodes' networks. Every role may then log in from there with its password. */
  readonly clientNetworks: readonly string[];
}

export interface PoolPlan {
  /**
   * Runs when the node is registered. `login` is a conninfo for the local server, and is used with the owner's rights.
   * On the first node it must be a superuser's.
   */
  readonly stepWith: (login: () => string) => Step;
  readonly notes: readonly string[];
}

/** A worker looks for changes every 10 s, and forgets a former process of HAProxy after 7 s. */
const proxiesTimeoutMs = 45_000;
const nothingTaken: TakenOptions = { options: {}, others: [] };

/** Changes nothing. Refuses a host that lacks a package, or on which a port is in use. */
export async function planNodePool(node: PoolHost): Promise<PoolPlan> {
  const { owner, timeout, master, clientNetworks } = node;
  if (!isRoot()) throw refused('only root can install the pool', ['Run this with sudo.']);
  const folder = installedProxyFolder();
  const saved = readSaved(folder);
  // The options that root has given on this host stay.
  const taken =
    master === null || saved.installation !== null ? nothingTaken : await readMasterOptions(master);
  const given = { ...taken?.options, pooler: true };
  const options: ProxyOptions = { ...defaultProxyOptions, ...given, out: folder, timeout, actsAs: owner };
  const address = await addressOfHost(node.host);
  await refuseUnfitHost({ ...options, ...saved.options, ...given }, address, hashesIn(saved));
  // The new node gets the master's rules.
  if (master !== null) await refuseLendingServer(master, 'the master', address);
  const stepWith = (login: () => string): Step => ({
    text: 'run HAProxy and PgBouncer as services, and register the pool',
    run: async () => {
      const withLogin = { ...options, dbname: login() };
      const access = clusterAccessOf(withLogin, () => undefined);
      if (clientNetworks.length > 0)
        await access.changing((changes) => changes.admitPasswords(clientNetworks));
      // The other pools then have made room for this one in max_connections.
      if (master !== null) await untilProxiesKnowNode(access);
      await asRootAsync(() => install(withLogin, (name) => name in given, access));
    },
  });
  return { stepWith, notes: notesOf(taken) };
}

function notesOf(taken: TakenOptions | null): readonly string[] {
  const afterwards = 'afterwards, to pgkeeper proxy-config --install on this host';
  if (taken === null)
    return [
      `the options of the master's proxies cannot be read, so this host gets the defaults; give others ${afterwards}`,
    ];
  if (taken.others.length === 0) return [];
  return [
    `the master's proxies also have ${taken.others.join(', ')}, which root does not take from another host; give them ${afterwards}`,
  ];
}

async function refuseUnfitHost(
  options: ProxyOptions,
  address: string,
  ownHashes: readonly string[],
): Promise<void> {
  const { writePort, readPort, poolPort, folder } = requestOf(options);
  const [haproxy, pool] = [await readUnit(haproxyService), await readUnit(poolService)];
  await refuseOldPool(pool);
  await refuseActiveSocket();
  await refuseConfinedHaproxy(true);
  for (const unit of [haproxy, pool]) {
    await configWrite(unit.service, '', ownHashes);
    if (readFileOrEmpty(unit.service.dropIn) !== '') dropInWrite(unit.service, folder, ownHashes, null);
    refuseOtherConfig(unit);
  }
  for (const port of [writePort, readPort]) refuseUsedPort(haproxy, { host: address, port }, null);
  refuseUsedPort(pool, { host: address, port: poolPort ?? 0 }, null);
}

/** True if no proxy lacks this node, and each one that asks the master for its role asks this node too. */
function knowsNode(cluster: ClusterPoll): boolean {
  const name = cluster.asked ?? '';
  const gaps = answeringNodes(cluster).flatMap(({ poll }) => poll.logins?.proxyGaps ?? []);
  const heard = answerOf(cluster, name)?.logins?.heardProxies?.ids ?? [];
  const running = masterOf(cluster)?.logins?.heardProxies?.ids ?? [];
  return !gaps.some(({ nodes }) => nodes.includes(name)) && running.every((id) => heard.includes(id));
}

async function untilProxiesKnowNode({ asLogin, conninfo }: ClusterAccess): Promise<void> {
  const cluster = await asLogin(() =>
    withSession(conninfo, (session) =>
      readUntil({ everyMs: 1000, timeoutMs: proxiesTimeoutMs }, () => registeredCluster(session), knowsNode),
    ),
  );
  if (!knowsNode(cluster))
    printStderr(
      `warning: not every running proxy has found ${cluster.asked}; pgkeeper status names them. ${staleProxyAdvice(cluster.asked ?? 'this node')}`,
    );
}

async function install(
  options: ProxyOptions,
  isGiven: (name: string) => boolean,
  access: ClusterAccess,
): Promise<void> {
  const plan = await planInstall(options, isGiven, access);
  await refuseInterruption(plan, 'At a quiet time, run: pgkeeper proxy-config --pooler --install --restart');
  await withUpdateLock(plan, async () => {
    for (const { run } of plan.steps) await run();
  });
  for (const warning of plan.prepared.warnings) printStderr(`warning: ${warning}`);
  const open = [
    ...plan.progress.open.flatMap(({ details }) => details),
    ...plan.prepared.found.closedListeners,
  ];
  if (open.length > 0)
    throw new CommandFailure(
      exitCodes.failed,
      'the node is a member, and its pool runs, but the cluster cannot take that pool in yet',
      open,
    );
}
