/** `pgkeeper status`: the cluster at a glance, from any node, also from an isolated standby. */

import { setTimeout as delay } from 'node:timers/promises';
import { streamsFrom } from '../../core/detection/suspicion.js';
import { maskConninfo } from '../../core/formats/conninfo.js';
import { formatLsn } from '../../core/formats/lsn.js';
import { neededOf } from '../../core/lease/lease.js';
import { pauseOf } from '../../core/model/plan.js';
import type { Registry } from '../../core/model/types.js';
import type { KnownNode } from '../../process/known-nodes.js';
import { parseDuration } from '../../text/duration.js';
import { messageOf } from '../../text/error-text.js';
import { clusterNameOf } from '../cluster/cluster-name.js';
import {
  answered,
  type ClusterPoll,
  heldByMaster,
  type NodePoll,
  syncOf,
  workerStateOf,
} from '../cluster/cluster-poll.js';
import type { ClusterStatus, NodeStatus } from '../cluster/cluster-status.js';
import { diskTroubleOf } from '../cluster/disk-findings.js';
import { forecastOf } from '../cluster/forecast.js';
import { hostConditionsOf } from '../cluster/host-findings.js';
import { quorumOf } from '../cluster/quorum.js';
import { replicaStatuses } from '../cluster/replica-status.js';
import { pollFromAnywhere, pollWithFallback, sayNotes } from '../cluster/server-down.js';
import type { Answered } from '../cluster/server-poll.js';
import { shownAddress } from '../cluster/shown-address.js';
import { pipeLines, terminalLines } from '../cluster/status-table.js';
import { warningsOf } from '../cluster/status-warnings.js';
import { syncSetOf } from '../cluster/sync-set.js';
import { type ConnectionOptions, conninfoOf } from '../connection/connection-options.js';
import { failureText } from '../connection/failure-text.js';
import { CommandFailure, type ExitCode, exitCodes } from '../terminal/exit-codes.js';
import { print, printJson, say, wrapped } from '../terminal/output.js';

export interface StatusOptions extends ConnectionOptions {
  readonly json?: boolean;
  /** The refresh interval, or true for the default. */
  readonly watch?: true | string;
}

export function statusOf(cluster: ClusterPoll): ClusterStatus {
  const { registry } = cluster;
  const master = answered(cluster.nodes.find((node) => node.voter.name === registry.master));
  const nodes = cluster.nodes.map((node) => nodeStatus(cluster, node, master));
  const quorum = quorumOf(cluster, registry.master);
  const heldVotes = heldByMaster(cluster);
  const held = registry.voters.filter(({ name }) => heldVotes.has(name)).length;
  const forecast = forecastOf(cluster);
  return {
    cluster_name: clusterNameOf(cluster),
    epoch: registry.epoch,
    master: registry.master,
    asked: cluster.asked ?? null,
    would_promote: forecast.would_promote,
    sync: syncOf(registry),
    sync_mode: forecast.commits.sync_mode,
    sync_set: syncSetOf(registry),
    pause: pauseOf(registry),
    quorum: { voters: registry.voters.length, needed: neededOf(registry, quorum), held },
    nodes,
    replicas: replicaStatuses(cluster),
    warnings: warningsOf(cluster, nodes, forecast),
  };
}

function nodeStatus(cluster: ClusterPoll, node: NodePoll, master: Answered | null): NodeStatus {
  const { voter } = node;
  const poll = answered(node);
  const observation = poll?.observation ?? null;
  const registered = cluster.registered.find((row) => row.name === voter.name);
  const state = shownState(cluster, node);
  const isWitness = voter.kind === 'witness';
  const isMaster = observation === null ? cluster.registry.master === voter.name : !observation.inRecovery;
  return {
    name: voter.name,
    address: shownAddress(voter.conninfo),
    replication_host: voter.replicationHost ?? null,
    role: isWitness ? 'witness' : isMaster ? 'master' : 'standby',
    state: isWitness && poll !== null ? 'witness' : (state ?? 'unreachable'),
    reachable: poll !== null,
    is_nextmaster: registered?.is_nextmaster ?? false,
    is_sync: syncSetOf(cluster.registry).members.includes(voter.name),
    sync_state:
      master?.observation.inRecovery === false ? (master.syncStates?.get(voter.name) ?? null) : null,
    timeline: isWitness ? null : (observation?.timeline ?? null),
    lsn: observation === null || isWitness ? null : formatLsn(observation.replayed),
    lag_bytes: isWitness ? null : lagOf(node, master),
    since: registered?.state === state ? (registered?.since ?? null) : null,
    lease: poll?.voteHolder ?? null,
    heard_of_master: isWitness || poll === null ? null : lastContact(cluster.registry, poll),
    worker: !isWitness && state !== null,
    disk: diskTroubleOf(cluster, voter.name)?.kind ?? null,
    host_conditions: hostConditionsOf(cluster, voter.name),
    gate: isWitness ? null : (observation?.gate?.state ?? null),
    pending_restart: isWitness || poll === null ? null : (poll.pendingRestart ?? []),
    error: node.poll.kind === 'silent' ? failureText(node.poll.failure) : null,
  };
}

/**
 * The time of the last replayed transaction or of the master's last message, whichever is later. Messages
 * from another standby do not count.
 */
function lastContact(registry: Registry, { observation, replayedAgeMs }: Answered): string | null {
  const master = registry.nodes.find((node) => node.name === registry.master);
  const direct = master !== undefined && streamsFrom(observation, master);
  const messageAgeMs = direct ? (observation.walReceiver?.lastMessageAgeMs ?? null) : null;
  const ages = [replayedAgeMs, messageAgeMs].filter((age) => age !== null);
  return ages.length === 0 ? null : new Date(Date.now() - Math.min(...ages)).toISOString();
}

/** For an unreachable server, ignores a worker state that implies a running server (standby:*, master:*). */
function shownState(cluster: ClusterPoll, node: NodePoll): string | null {
  const state = workerStateOf(cluster, node.voter.name);
  if (node.poll.kind === 'answered' || state === null || !/^(standby|master):/.test(state)) return state;
  return null;
}

/** The bytes between the master's flushed LSN and the node's replayed LSN, read at almost the same time. */
function lagOf(node: NodePoll, master: Answered | null): number | null {
  const own = answered(node)?.observation;
  if (own !== undefined && !own.inRecovery) return 0;
  if (master === null) return own === undefined ? null : Number(own.received - own.replayed);
  const streamed = master.observation.replication.find((row) => row.name === node.voter.name)?.replayLsn;
  const known = [own?.replayed, streamed].filter((lsn) => lsn !== undefined && lsn !== null);
  if (known.length === 0) return null;
  const furthest = known.sort((a, b) => (a < b ? 1 : -1))[0] ?? 0n;
  const behind = master.observation.received - furthest;
  return behind > 0n ? Number(behind) : 0;
}

/** `width` is that of the terminal. Without one, returns the table that scripts parse. */
export function statusLines(status: ClusterStatus, width: number | null = null): readonly string[] {
  return width === null ? pipeLines(status) : terminalLines(status, width);
}

function terminalWidth(): number | null {
  return process.stdout.isTTY ? process.stdout.columns || 80 : null;
}

export async function runStatus(options: StatusOptions): Promise<ExitCode> {
  const conninfo = conninfoOf(options);
  if (options.watch !== undefined) return watch(conninfo, intervalOf(options.watch), options.json === true);
  const { cluster, notes } = await pollFromAnywhere(conninfo);
  const status = cluster === null ? null : statusOf(cluster);
  sayNotes(notes);
  if (status === null) {
    if (options.json === true) printJson(emptyStatus);
    say('no node is registered; on the master: pgkeeper add-node NAME CONNINFO');
    return exitCodes.done;
  }
  if (options.json === true) printJson(status);
  else print(statusLines(status, terminalWidth()).join('\n'));
  return notes.length === 0 ? exitCodes.done : exitCodes.cannotConnect;
}

const emptyStatus: ClusterStatus = {
  cluster_name: null,
  epoch: 0,
  master: null,
  asked: null,
  would_promote: null,
  sync: 'off',
  sync_mode: 'auto',
  sync_set: { needed: 0, wished: 0, members: [] },
  pause: null,
  quorum: { voters: 0, needed: 0, held: 0 },
  nodes: [],
  replicas: [],
  warnings: [],
};

const defaultIntervalMs = 1000;
const shortestIntervalMs = 100;

function intervalOf(given: true | string): number {
  if (given === true) return defaultIntervalMs;
  const interval = parseDuration(given);
  if (interval.kind === 'problem') throw new CommandFailure(exitCodes.usage, `--watch: ${interval.message}`);
  if (interval.ms < shortestIntervalMs)
    throw new CommandFailure(
      exitCodes.usage,
      `--watch: the interval must be at least ${shortestIntervalMs}ms`,
    );
  return interval.ms;
}

/** Refreshes until interrupted. Every refresh tries the requested server first, then the other nodes. */
async function watch(conninfo: string, intervalMs: number, json: boolean): Promise<ExitCode> {
  const interrupt = new AbortController();
  process.once('SIGINT', () => interrupt.abort());
  let others: readonly KnownNode[] = [];
  while (!interrupt.signal.aborted) {
    try {
      const { cluster, notes } = await pollWithFallback(conninfo, others);
      if (cluster !== null && notes.length === 0) others = otherNodes(cluster);
      const status = cluster === null ? null : statusOf(cluster);
      if (json) print(JSON.stringify(status ?? emptyStatus));
      else showScreen(status === null ? [...notes, 'no node is registered'] : notes, status);
    } catch (error) {
      if (json) throw error;
      showScreen([messageOf(error)], null);
    }
    await delay(intervalMs, undefined, { signal: interrupt.signal }).catch(() => undefined);
  }
  return exitCodes.done;
}

function otherNodes({ registry, asked }: ClusterPoll): readonly KnownNode[] {
  return registry.nodes.filter(({ kind, name }) => kind === 'node' && name !== asked);
}

/** On a terminal, each refresh replaces the previous one. */
function showScreen(notes: readonly string[], status: ClusterStatus | null): void {
  const width = terminalWidth();
  const shownNotes = notes
    .map(maskConninfo)
    .map((note) => (width === null ? note : wrapped(note, '  ', width)));
  const table = status === null ? [] : statusLines(status, width);
  if (width !== null) process.stdout.write('\u001b[2J\u001b[H');
  print([new Date().toISOString(), ...shownNotes, ...table, ''].join('\n'));
}
