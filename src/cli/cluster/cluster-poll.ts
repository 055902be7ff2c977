/**
 * One look at the whole cluster from where the command runs: the registry of the server asked, then every registered
 * server directly and at the same time, each within a short deadline. Works on an isolated standby too. Reads only.
 */
import type pg from 'pg';
import { isForeign, witnessKeyOf } from '../../core/history/foreign-server.js';
import { compareRegistry, holdNames, type Registry, type Voter } from '../../core/model/types.js';
import { discardClient, openClient, queryWithDeadline } from '../../postgres/connect.js';
import { classifyFailure, type Failure } from '../../postgres/failure.js';
import { type Judged, judge } from '../../settings/check.js';
import { definitionOf } from '../../settings/settings.js';
import { mergeEntries, type SettingEntry } from '../../settings/sources.js';
import type { Session } from '../connection/session.js';
import { grantsHint } from '../connection/sql-failure.js';
import { CommandFailure, exitCodes } from '../terminal/exit-codes.js';
import {
  isMissingObject,
  missingObjects,
  refuseLockedRegistry,
  refuseOtherDatabase,
} from './registry-place.js';
import {
  type Answered,
  lookAt,
  type RegisteredNode,
  settingNames,
  type WorkerSession,
} from './server-poll.js';

export interface Silent {
  readonly kind: 'silent';
  readonly failure: Failure;
}

export interface NodePoll {
  readonly voter: Voter;
  readonly look: Answered | Silent;
}

export interface ClusterPoll {
  /** Newest registry row found anywhere. */
  readonly registry: Registry;
  /** Registered nodes and witnesses, in order of seqno. */
  readonly nodes: readonly NodePoll[];
  /** node_info of the node with the newest registry. */
  readonly registered: readonly RegisteredNode[];
  /** The server that was asked, where no node has its name. */
  readonly stranger?: Stranger | null;
}

export interface Stranger {
  readonly name: string;
  /** When it was removed from the registry, as far as the server asked knows. Null = perhaps it never was a node. */
  readonly removedAt: string | null;
  readonly hasWorker: boolean;
  readonly isWritable: boolean;
}

type AskedNode = Omit<Stranger, 'removedAt'>;

/** Longest wait for one server; all are asked at once. */
const serverPollDeadlineMs = 2000;

/** Looks at a registered server by its own conninfo; every failure is a value. */
async function pollDirectly(registry: Registry, voter: Voter): Promise<Answered | Silent> {
  let client: pg.Client | null = null;
  try {
    client = await openClient(voter.conninfo, {
      applicationName: 'pgkeeper',
      connectTimeoutMs: serverPollDeadlineMs,
    });
    return await lookAt(client, voter.kind === 'node', witnessKeyOf(registry, voter), serverPollDeadlineMs);
  } catch (error) {
    return { kind: 'silent', failure: classifyFailure(error) };
  } finally {
    if (client !== null) discardClient(client);
  }
}

/** The look at the server a command was pointed at. Its failures end the command. */
export async function pollAsked(session: Session): Promise<Answered> {
  try {
    return await lookAt(session.client, true, null, serverPollDeadlineMs * 2);
  } catch (error) {
    if (isMissingObject(error)) throw await missingObjects(session);
    const { kind, message } = classifyFailure(error);
    if (kind === 'timeout') await refuseLockedRegistry(session.conninfo);
    const hints = kind === 'privilege' ? [grantsHint] : [];
    throw new CommandFailure(kind === 'timeout' ? exitCodes.timeout : exitCodes.failed, message, hints);
  }
}

function votersOf(registry: Registry): readonly Voter[] {
  const known = new Map<string, Voter>();
  for (const voter of [...registry.nodes, ...registry.voters])
    if (!known.has(voter.name)) known.set(voter.name, voter);
  return [...known.values()].sort((a, b) => a.seqno - b.seqno);
}

/** A newer registry may name servers that the asked one does not know: those are looked at too. */
const pollRounds = 3;

/** Null when no node is registered. `onBehalfOf`: the node whose own server does not answer, so that another one is asked. */
export async function pollCluster(
  session: Session,
  onBehalfOf: AskedNode | null = null,
): Promise<ClusterPoll | null> {
  const asked = await pollAsked(session);
  let registry = asked.observation.registry;
  if (registry === null) {
    await refuseOtherDatabase(session);
    return null;
  }
  let registered = asked.registered;
  let newestOfNodes: Registry = registry;
  const looks = new Map<string, NodePoll>();
  for (let round = 0; round < pollRounds; round++) {
    const known: Registry = registry;
    const missing: readonly Voter[] = votersOf(known).filter(
      (voter) => looks.get(voter.name)?.voter.conninfo !== voter.conninfo,
    );
    if (missing.length === 0) break;
    const found = await Promise.all(
      missing.map(async (voter) => ({ voter, look: await pollOrAsked(known, voter, asked) })),
    );
    for (const node of found) {
      looks.set(node.voter.name, node);
      if (node.look.kind !== 'answered') continue;
      const { observation } = node.look;
      const theirs = observation.registry;
      if (theirs === null) continue;
      if (node.voter.kind === 'node' && compareRegistry(theirs, newestOfNodes) > 0) {
        newestOfNodes = theirs;
        registered = node.look.registered;
      }
      // Who takes the vote of a witness judges by the row that it keeps; another server in its place has no say.
      const counts = node.voter.kind === 'node' || !isForeign(known, node.voter, observation);
      if (counts && compareRegistry(theirs, registry) > 0) registry = theirs;
    }
  }
  const newest = registry;
  return {
    registry: newest,
    registered,
    stranger: await strangerOf(session, newest, onBehalfOf ?? namedBy(asked)),
    nodes: votersOf(newest).flatMap((voter) => looks.get(voter.name) ?? []),
  };
}

/** By the name in the settings of its server; without one nothing is said. */
function namedBy({ observation, workers }: Answered): AskedNode | null {
  const name = observation.nodeName;
  if (name === null) return null;
  const hasWorker = workers.some((worker) => isSameNode(worker, name));
  return { name, hasWorker, isWritable: !observation.inRecovery };
}

async function strangerOf(
  session: Session,
  registry: Registry,
  asked: AskedNode | null,
): Promise<Stranger | null> {
  if (asked === null || registry.nodes.some((node) => node.name === asked.name)) return null;
  const master = registry.nodes.find(({ name }) => name === registry.master);
  const removedAt =
    (master === undefined ? null : await removedAtBy(master, asked.name)) ??
    (await removalIn(session.client, asked.name));
  return { ...asked, removedAt };
}

/** The server asked may have been left behind, with the events of an earlier removal. */
async function removedAtBy(master: Voter, name: string): Promise<string | null> {
  try {
    const options = { applicationName: 'pgkeeper', connectTimeoutMs: serverPollDeadlineMs };
    const client = await openClient(master.conninfo, options);
    try {
      return await removalIn(client, name);
    } finally {
      discardClient(client);
    }
  } catch {
    return null;
  }
}

/** Null where these events know of none, or of a later registration. */
async function removalIn(client: pg.Client, name: string): Promise<string | null> {
  const sql = `select to_char(at at time zone 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"') as at, code from pgkeeper.events
    where code in ('node-removed', 'node-added') and node = $1 order by id desc limit 1`;
  try {
    const { rows } = await queryWithDeadline(client, sql, [name], serverPollDeadlineMs);
    const [last] = rows as { readonly at: string; readonly code: string }[];
    return last?.code === 'node-removed' ? last.at : null;
  } catch {
    return null;
  }
}

/** Null where the server asked is a node. */
export function strangerText({ stranger }: ClusterPoll): string | null {
  if (stranger === undefined || stranger === null) return null;
  const { name, removedAt: at, hasWorker, isWritable } = stranger;
  const what =
    at === null
      ? `${name}, the server asked, is no node of this cluster`
      : `${name}, the server asked, is no node any more: it was removed at ${at}`;
  const worker = hasWorker
    ? 'a worker still runs beside it, which only watches (stop it: systemctl disable --now pgkeeper)'
    : 'no worker looks after it';
  const writable = isWritable ? ', but it takes writes, which are lost: stop it' : '';
  return `${what}${writable}; it has no vote, is never promoted, and ${worker}`;
}

/** The asked server answers already, even where its registered address does not lead there from this host. */
async function pollOrAsked(registry: Registry, voter: Voter, asked: Answered): Promise<Answered | Silent> {
  const look = await pollDirectly(registry, voter);
  return look.kind === 'silent' && asked.observation.nodeName === voter.name ? asked : look;
}

/**
 * The settings of a node as its server shows them, judged as its worker would: it goes by them after its next start. Where the worker
 * tells what it goes by now, that counts.
 */
export function settingsOfNode(look: Answered, name: string): Judged {
  const entries = settingNames.flatMap((spelling) => {
    const text = look.keeperSettings[spelling];
    const definition = definitionOf(spelling);
    if (text === null || text === undefined || definition === undefined) return [];
    return [{ name: definition.name, text, source: { kind: 'session' as const } }];
  });
  const named: SettingEntry = { name: 'node_name', text: name, source: { kind: 'session' } };
  const judged = judge(mergeEntries([[named], entries]), { ownConninfo: '', dataDirectory: null });
  return { ...judged, settings: judged.settings && { ...judged.settings, ...look.workerSettings } };
}

/** A worker that said nothing for so long is not there, whatever its last word was. */
function longestSilenceMs(cluster: ClusterPoll): number {
  const times = cluster.nodes.flatMap(({ voter, look }) => {
    const settings = look.kind === 'answered' ? settingsOfNode(look, voter.name).settings : null;
    return settings === null ? [] : [settings.keepaliveTimeMs * settings.keepaliveCount];
  });
  return 2 * Math.max(5000, ...times);
}

/** State of a node's worker: by its session on its own server, else on the master, else anywhere. Null = no worker seen. */
export function workerStateOf(cluster: ClusterPoll, name: string): string | null {
  const { master } = cluster.registry;
  const order = [...cluster.nodes].sort(
    (a, b) => rankOf(b.voter.name, name, master) - rankOf(a.voter.name, name, master),
  );
  const longestMs = longestSilenceMs(cluster);
  for (const { look } of order) {
    if (look.kind !== 'answered') continue;
    const worker = look.workers.findLast((one) => isSameNode(one, name) && one.silentMs < longestMs);
    if (worker !== undefined) return worker.state;
  }
  return null;
}

function rankOf(server: string, name: string, master: string | null): number {
  return server === name ? 2 : server === master ? 1 : 0;
}

/** application_name is cut at 63 bytes, so a long name may have lost its end. */
export function isSameNode(worker: WorkerSession, name: string): boolean {
  const full = Buffer.from(`pgk ${worker.state} ${name}`);
  return (
    worker.node === name ||
    (full.length > 63 && full.subarray(0, 63).toString() === `pgk ${worker.state} ${worker.node}`)
  );
}

export type SyncMode = 'on' | 'degraded' | 'off';

export function syncOf(registry: Registry): SyncMode {
  if (registry.syncWished === 0) return 'off';
  return registry.syncNeeded === 0 ? 'degraded' : 'on';
}

/** The master takes connections, and no commit comes back: too few nodes follow it, or the synchronous set changes just now. */
export function holdsCommits({ nodes, registry }: ClusterPoll): boolean {
  const master = answered(nodes.find(({ voter }) => voter.name === registry.master))?.observation;
  return master?.inRecovery === false && master.names === holdNames;
}

export function answered(node: NodePoll | undefined): Answered | null {
  return node?.look.kind === 'answered' ? node.look : null;
}

/** Names of the voters whose vote the master holds. */
export function heldByMaster({ nodes, registry }: ClusterPoll): ReadonlySet<string> {
  const held = nodes.filter((node) => isHolder(answered(node)?.voteHolder ?? null, registry.master));
  return new Set(held.map(({ voter }) => voter.name));
}

function isHolder(holder: string | null, master: string | null): boolean {
  return holder !== null && master !== null && isSameNode({ node: holder, state: '', silentMs: 0 }, master);
}
