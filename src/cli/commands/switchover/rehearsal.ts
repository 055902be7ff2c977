/**
 * `pgkeeper switchover --dry-run`: polls the cluster and runs the checks that the master's worker would run.
 * It changes nothing.
 */

import { openRequest, pauseOf, priorityOf } from '../../../core/model/plan.js';
import type { Registry } from '../../../core/model/types.js';
import { type SwitchoverCheck, switchoverChecks } from '../../../core/switchover/switchover-checks.js';
import { loadSettings } from '../../../settings/load.js';
import {
  answered,
  type ClusterPoll,
  heldByMaster,
  pollCluster,
  workerStateOf,
} from '../../cluster/cluster-poll.js';
import { pollLogical, slotRisks } from '../../cluster/logical-findings.js';
import { isRefusal, onMaster } from '../../cluster/on-master.js';
import { quorumOf } from '../../cluster/quorum.js';
import type { ConnectionOptions } from '../../connection/connection-options.js';
import { conninfoOf } from '../../connection/connection-options.js';
import { type Session, withSession } from '../../connection/session.js';
import { loadRequestOf } from '../../connection/settings-options.js';
import { CommandFailure, type ExitCode, exitCodes } from '../../terminal/exit-codes.js';
import { print, printJson, say } from '../../terminal/output.js';
import { unknownNode } from '../../terminal/unknown-node.js';
import { pollPools } from '../check/pools.js';
import { clientWarnings } from './client-rules.js';

export interface SwitchoverOptions extends ConnectionOptions {
  readonly json?: boolean;
  readonly candidate?: string;
  readonly dryRun?: boolean;
  readonly timeout: string;
}

interface Rehearsal {
  readonly target: string | null;
  readonly would_be_done: boolean;
  readonly checks: readonly (SwitchoverCheck & { readonly node: string | null })[];
}

export async function rehearse(target: string | null, options: SwitchoverOptions): Promise<ExitCode> {
  const poll = async (session: Session) => ({
    cluster: await pollCluster(session),
    conninfo: session.conninfo,
  });
  // A dry run only reads, so it also serves a role that cannot log in on the master.
  const { cluster, conninfo } = await onMaster(conninfoOf(options), poll).catch((error: unknown) => {
    if (!isRefusal(error)) throw error;
    say('warning: checking from this standby; the switchover itself needs a connection to the master');
    return withSession(conninfoOf(options), poll);
  });
  if (cluster === null)
    throw new CommandFailure(exitCodes.refused, 'no node is registered', [
      'On the master: pgkeeper add-node NAME CONNINFO',
    ]);
  if (target !== null) refuseTarget(cluster.registry, target);
  // The master's worker pauses the pools, so the master's settings count.
  const pools = await pollPools(
    await loadSettings(loadRequestOf(conninfo === '' ? {} : { dbname: conninfo })),
  );
  const judged = rehearsalOf(cluster, target);
  const result: Rehearsal = {
    ...judged,
    would_be_done: judged.would_be_done && pools.every(({ ok }) => ok),
    checks: [...judged.checks, ...pools.map((poll) => ({ ...poll, node: null }))],
  };
  const warnings = [
    ...slotRisks(await pollLogical(cluster), result.target).map(({ text }) => text),
    ...(await clientWarnings(cluster, result.target)),
  ];
  if (options.json === true) printJson({ ...result, ...(warnings.length === 0 ? {} : { warnings }) });
  else {
    for (const { node, ok, text } of result.checks)
      print(`${ok ? 'ok  ' : 'NOT '} ${node === null ? '' : `[${node}] `}${text}`);
    for (const warning of warnings) print(`warning: ${warning}`);
    print(result.would_be_done ? `would hand over to ${result.target}` : 'would be refused');
  }
  return result.would_be_done ? exitCodes.done : exitCodes.refused;
}

/** Refuses the same targets as pgkeeper.switchover() does. */
function refuseTarget(registry: Registry, target: string): void {
  if (!registry.nodes.some(({ kind, name }) => kind === 'node' && name === target))
    throw unknownNode(registry, target);
  if (registry.master === target)
    throw new CommandFailure(exitCodes.usage, `${target} is the master already`, [
      'Name a standby, or leave out the name to get the best one.',
    ]);
}

export function rehearsalOf(cluster: ClusterPoll, target: string | null): Rehearsal {
  const { registry } = cluster;
  const masterNode = cluster.nodes.find(({ voter }) => voter.name === registry.master);
  const master = answered(masterNode)?.observation;
  const general = (ok: boolean, good: string, bad: string) => ({ node: null, ok, text: ok ? good : bad });
  const request = openRequest(registry);
  const writable = master !== undefined && !master.inRecovery;
  const checks: Rehearsal['checks'][number][] = [
    general(
      writable,
      `${registry.master} is master`,
      `${registry.master ?? 'the master'} does not answer as master`,
    ),
    general(
      registry.master !== null && workerStateOf(cluster, registry.master) !== null,
      "the master's worker is running",
      'no worker is seen on the master',
    ),
    general(
      request === null,
      'no other request is open',
      `request ${request?.id ?? ''} is ${request?.state ?? ''}`,
    ),
    general(
      target !== null || pauseOf(registry) === null,
      pauseOf(registry) === null
        ? 'the cluster is not paused'
        : 'the cluster is paused, but a switchover to a named node is allowed',
      'the cluster is paused, so you must name the target',
    ),
  ];
  const isReady = checks.every(({ ok }) => ok);
  if (!writable) return { target, would_be_done: false, checks };
  const names =
    target === null
      ? registry.nodes
          .filter(({ kind, name }) => kind === 'node' && name !== registry.master)
          .map(({ name }) => name)
      : [target];
  const held = heldByMaster(cluster);
  const able: string[] = [];
  for (const name of names) {
    const poll = answered(cluster.nodes.find(({ voter }) => voter.name === name));
    const found = switchoverChecks({
      registry,
      target: name,
      master,
      standby: poll?.observation ?? null,
      workerSeen: workerStateOf(cluster, name) !== null,
      held,
      quorum: quorumOf(cluster, registry.master),
    });
    checks.push(...found.map((check) => ({ ...check, node: name })));
    if (found.every(({ ok }) => ok)) able.push(name);
  }
  const chosen = isReady ? bestOf(cluster, able) : null;
  return { target: chosen ?? target, would_be_done: chosen !== null, checks };
}

/** Ranks as the worker does: members of the synchronous set first, then by priority, then by seqno. */
export function bestOf({ registry, nodes }: ClusterPoll, names: readonly string[]): string | null {
  const rankOf = (name: string) => {
    const node = nodes.find(({ voter }) => voter.name === name);
    const setting = answered(node)?.observation.priority ?? 0;
    return {
      inSet: Number(registry.syncMembers.includes(name)),
      priority: priorityOf(registry, name, setting),
      seqno: node?.voter.seqno ?? 0,
    };
  };
  const sorted = [...names].sort((a, b) => {
    const [one, two] = [rankOf(a), rankOf(b)];
    return two.inSet - one.inSet || two.priority - one.priority || one.seqno - two.seqno;
  });
  return sorted[0] ?? null;
}
