/**
 * The worker's loop: take an event, run the core's step, log the reasons and perform the effects. It makes no
 * decisions and does no I/O itself.
 */

import { type ClusterDigest, clusterDigest } from '../core/cluster-digest.js';
import { permitInUse } from '../core/detection/master-lease.js';
import { couldTakeOver } from '../core/detection/successor.js';
import { standbysInDoubt } from '../core/detection/wal-comparison.js';
import { gateOrder } from '../core/gate-time.js';
import { guardOrder } from '../core/guard-deadline.js';
import { expireVotes } from '../core/lease/lease.js';
import { findUnseenPermit, isSpared, sampleEveryMs } from '../core/lease/permit.js';
import { addSample } from '../core/lease/watch.js';
import { livingMaster, serverNamed, voterNamed, votersOf } from '../core/links/links.js';
import { isAtRest, isStill } from '../core/links/rest.js';
import { isStarvedMaster } from '../core/links/starvation.js';
import type { KeeperEvent, Rebuild } from '../core/model/events.js';
import { newKeeper } from '../core/model/new-keeper.js';
import { comesBackFenced, isMasterLeaving, openRequest } from '../core/model/plan.js';
import type { Note, ReasonRecord } from '../core/model/reasons.js';
import type { Keeper } from '../core/model/state.js';
import type { CutOffTarget } from '../core/model/types.js';
import {
  type CoreSettings,
  failoverTimeMs,
  isDrill,
  type Registry,
  type Voter,
} from '../core/model/types.js';
import { isWorking, type NodeView, nodeView } from '../core/node-view.js';
import { mayRebuild } from '../core/own-server/rejoin.js';
import { isReplaceable } from '../core/own-server/successor.js';
import { stateName, step } from '../core/step.js';
import { stopKeeper } from '../core/stop.js';
import type { Ports } from '../ports.js';
import { messageOf } from '../text/error-text.js';
import { Mailbox } from './mailbox.js';
import { perform } from './perform.js';

/**
 * If the boot or wall clock gains more than this on the monotonic clock between two turns, the host was
 * suspended.
 */
const longestJumpMs = 2000;
/** Readings of two clocks count as simultaneous if they are at most this far apart. */
const readTogetherMs = 20;

/** What others may see of a running worker. */
export interface WorkerView {
  readonly state: string;
  readonly nodes: number;
  /** The worker has polled the local server, or found it down. */
  readonly hasRole: boolean;
  /** The local server is writable, and the worker is still collecting the votes for it. */
  readonly isClaiming: boolean;
  /** It does so under a permit, and must change nothing meanwhile. */
  readonly usesPermit?: boolean;
  /** The master is about to stop for a switchover. */
  readonly masterLeaves: boolean;
}

export class Worker {
  readonly #ports: Ports;
  readonly #keeper: Keeper;
  readonly #mailbox = new Mailbox();
  readonly #onView: (view: WorkerView) => void;
  readonly #onTurn: () => void;
  #running = false;
  #stopped = false;
  #cancelWake: () => void = () => undefined;
  #wakeAt = Number.POSITIVE_INFINITY;
  #shown: WorkerView = { state: '', nodes: 0, hasRole: false, isClaiming: false, masterLeaves: false };
  #recent: KeeperEvent[] = [];
  #offsetMs: number;
  #turns = 0;
  #remembered: { readonly nodes: readonly Voter[] | null; readonly isKept: boolean | null } = {
    nodes: null,
    isKept: false,
  };
  readonly #onWake = () => this.#receive({ kind: 'wake' });
  readonly #conninfoOf = (node: string) => voterNamed(this.#keeper, node)?.conninfo ?? null;

  constructor(
    settings: CoreSettings,
    portsFor: (emit: (event: KeeperEvent) => void) => Ports,
    onView: (view: WorkerView) => void,
    onTurn: () => void = () => undefined,
  ) {
    this.#ports = portsFor((event) => this.#receive(event));
    this.#keeper = newKeeper(settings, this.#ports.clock.monotonicMs());
    this.#onView = onView;
    this.#onTurn = onTurn;
    this.#offsetMs = this.#outerMs() - this.#ports.clock.monotonicMs();
  }

  start(): void {
    this.#receive({ kind: this.#ports.server.isStale() ? 'data-stale' : 'wake' });
  }

  /** A node's registered conninfo. Null if the node is not registered, or the registry is not known yet. */
  conninfoOf(node: string): string | null {
    return this.#conninfoOf(node);
  }

  /** The newest cluster state that this worker knows. */
  get registry(): Registry | null {
    return this.#keeper.registry;
  }

  /** As of the last poll of the local server. It may have a password. */
  get primaryConninfo(): string {
    const { links, settings } = this.#keeper;
    return links.get(settings.name)?.observation?.primaryConninfo ?? '';
  }

  /** The other registered nodes. Those with an open session come first. */
  otherNodes(): readonly Voter[] {
    const { registry, links, settings } = this.#keeper;
    const isOpen = ({ name }: Voter) => Number(links.get(name)?.session === 'open');
    return (registry?.nodes ?? [])
      .filter(({ kind, name }) => kind === 'node' && name !== settings.name)
      .sort((a, b) => isOpen(b) - isOpen(a));
  }

  /** The servers on which the last poll showed a session of their own worker. */
  conninfosWithWorker(): readonly string[] {
    const names = [...this.#keeper.links.keys()].filter((name) => isWorking(this.#keeper, name));
    return names.flatMap((name) => serverNamed(this.#keeper, name)?.conninfo ?? []);
  }

  isReplaceable(): boolean {
    return isReplaceable(this.#keeper);
  }

  standbysInDoubt(): readonly string[] {
    return standbysInDoubt(this.#keeper);
  }

  /** Whether every other node had this slot at its last poll. A node that is down and was never seen does not count. */
  slotIsEverywhere(slot: string): boolean {
    const known = this.otherNodes()
      .map(({ name }) => this.#keeper.links.get(name))
      .filter((link) => link === undefined || link.failure === null || link.observation !== null);
    return known.length > 0 && known.every((link) => link?.observation?.slots?.includes(slot) === true);
  }

  /** False for a replica and a removed node. Null while the server is not known to be registered. */
  isNode(): boolean | null {
    const { role, registry, settings } = this.#keeper;
    if (role.kind === 'idle' && role.removed === true) return false;
    if (registry?.nodes.some(({ name }) => name === settings.name)) return true;
    return role.kind === 'replica' ? false : null;
  }

  /** A liveness check: runs a turn even if nothing is due, and returns whether it completed. */
  takesTurns(): boolean {
    const before = this.#turns;
    this.#receive({ kind: 'wake' });
    return this.#turns > before;
  }

  /** What this node offers to clients at this moment, also if the worker has just woken from a stall. */
  view(): NodeView {
    const now = this.#ports.clock.monotonicMs();
    this.#noticeSleep(now);
    const view = nodeView(this.#keeper, now);
    // A stopped worker has released its votes or no longer renews them.
    return this.#stopped ? { ...view, isPrimary: false } : view;
  }

  hint(): void {
    this.#receive({ kind: 'hint' });
  }

  /** Logs the note, and writes it to the events table when a master takes writes. */
  note(note: Note): void {
    this.#receive({ kind: 'note', ...note });
  }

  digest(): ClusterDigest {
    return clusterDigest(this.#keeper);
  }

  /** It has won its election, and is not waiting for its lease under a permit. */
  isMaster(): boolean {
    const { role } = this.#keeper;
    return role.kind === 'master' && !role.usesPermit;
  }

  /** The node has begun a rewind or copy, and has not caught up since. */
  isStale(): boolean {
    return this.#keeper.staleSince !== null;
  }

  /** Its server is not registered. */
  isIdle(): boolean {
    return this.#keeper.role.kind === 'idle';
  }

  setNextMaster(name: string | null, epoch: number): void {
    this.#receive({ kind: 'next-master', name, epoch });
  }

  awaitsReplicas(): boolean {
    const { now, awaitsReplicasUntil } = this.#keeper;
    return now <= (awaitsReplicasUntil ?? now);
  }

  awaitReplicas(forMs: number): void {
    this.#receive({ kind: 'await-replicas', forMs });
  }

  avoidTargets(names: readonly string[], cutOff: readonly CutOffTarget[]): void {
    this.#receive({ kind: 'avoided-targets', names, cutOff });
  }

  /** `needsWorker`: clients find the master only while its worker holds the lease. */
  setRouting(needsWorker: boolean): void {
    this.#receive({ kind: 'routing', needsWorker });
  }

  setUnfitVoters(names: readonly string[]): void {
    if (names.join() !== this.#keeper.unfitVoters.join()) this.#receive({ kind: 'unfit-voters', names });
  }

  /** Another node is master, and uses its permit. */
  seesLapse(): boolean {
    return permitInUse(livingMaster(this.#keeper)?.observation) !== null;
  }

  mayRebuild(rebuild: Rebuild): boolean {
    return !this.#stopped && mayRebuild(this.#keeper, rebuild);
  }

  rebuild(rebuild: Rebuild): void {
    this.#receive({ kind: 'rebuild', ...rebuild });
  }

  changeSettings(settings: CoreSettings): void {
    this.#receive({ kind: 'settings', settings });
  }

  /** Releases the votes if that is safe, and ends every session. */
  async stop(): Promise<void> {
    this.#stopped = true;
    this.#cancelWake();
    const { clock, guard, log, notifications, voters } = this.#ports;
    const { turn, guardStays } = stopKeeper(this.#keeper, clock.monotonicMs());
    const state = stateName(this.#keeper);
    for (const record of turn.reasons) log.decision(record, state);
    for (const effect of turn.effects) perform(effect, this.#ports, () => null);
    this.#ports.gate?.end();
    this.#ports.pools.expectResume?.(null);
    await Promise.all([voters.end(), notifications.end(), guard?.end(guardStays)]);
  }

  #receive(event: KeeperEvent): void {
    if (this.#stopped) return;
    this.#mailbox.put(event);
    if (this.#running) return;
    this.#running = true;
    try {
      for (let next = this.#mailbox.take(); next !== undefined; next = this.#mailbox.take()) this.#turn(next);
    } finally {
      this.#running = false;
    }
  }

  #turn(event: KeeperEvent): void {
    const { clock } = this.#ports;
    const now = clock.monotonicMs();
    this.#noticeSleep(now);
    this.#sampleWatcher(now);
    this.#recall(event);
    const turn = this.#step(event, now);
    if (!turn.isHeartbeat) this.#publish(turn.reasons);
    for (const effect of turn.effects) perform(effect, this.#ports, this.#conninfoOf);
    if (event.kind === 'wake' || turn.wakeAt !== this.#wakeAt) {
      this.#cancelWake();
      if (Number.isFinite(turn.wakeAt)) this.#cancelWake = clock.wakeAt(turn.wakeAt, this.#onWake);
      this.#wakeAt = turn.wakeAt;
    }
    this.#turns += 1;
    if (turn.isHeartbeat) return;
    this.#ports.pools.expectResume?.(this.#requestForThisNode());
    this.#onTurn();
  }

  /** The guard and the gate get their orders before any effect. */
  #publish(reasons: readonly ReasonRecord[]): void {
    const state = stateName(this.#keeper);
    for (const record of reasons) this.#ports.log.decision(record, state);
    this.#show(state);
    this.#ports.guard?.tell(guardOrder(this.#keeper));
    this.#ports.gate?.tell(gateOrder(this.#keeper));
    this.#remember();
  }

  #requestForThisNode(): number | null {
    const { registry, settings } = this.#keeper;
    const request = openRequest(registry);
    return request?.kind === 'switchover' && request.target === settings.name ? request.id : null;
  }

  #sampleWatcher(now: number): void {
    const { watcher, server } = this.#ports;
    findUnseenPermit(this.#keeper, now, () => server.findWatcher?.() ?? 0);
    const { permit, settings } = this.#keeper;
    if (permit === null || watcher === undefined) return;
    // The answers to one round of heartbeats share a sample.
    if (!isAtRest(this.#keeper) || now - permit.watch.sampledAt >= sampleEveryMs(this.#keeper))
      addSample(permit.watch, watcher.sample(permit.watcher), now, failoverTimeMs(settings));
  }

  /** A broken invariant ends the process, with the last events in the error. The supervisor restarts it. */
  #step(event: KeeperEvent, now: number): ReturnType<typeof step> {
    try {
      return step(this.#keeper, event, now);
    } catch (error) {
      const cause = messageOf(error);
      throw new Error(
        `${cause}; role ${this.#keeper.role.kind}, last events: ${this.#recent.slice(-20).map(nameOf).join(', ')}`,
        {
          cause: error,
        },
      );
    }
  }

  /**
   * Lapses the votes if the host was suspended. The monotonic clock stood still, so they are older than they
   * seem.
   */
  #noticeSleep(now: number): void {
    const offset = this.#outerMs() - now;
    // The process was delayed between the two readings, so the offset is wrong. The next turn measures again.
    if (this.#ports.clock.monotonicMs() - now > readTogetherMs) return;
    // Other nodes wait T - lease_ttl beyond the lease. After a longer suspension, one of them may be master.
    const { settings } = this.#keeper;
    const spareMs = failoverTimeMs(settings) - settings.leaseTtlMs;
    if (offset - this.#offsetMs > Math.min(longestJumpMs, spareMs)) expireVotes(this.#keeper);
    this.#offsetMs = offset;
  }

  /** A clock that keeps running while the host is suspended. */
  #outerMs(): number {
    const { clock } = this.#ports;
    return clock.bootMs === undefined ? clock.wallMs() : clock.bootMs();
  }

  #recall(event: KeeperEvent): void {
    this.#recent.push(event);
    if (this.#recent.length > 40) this.#recent = this.#recent.slice(-20);
  }

  /**
   * Passes changes of the node list to the local server's adapter. The array is a new object only if the
   * registry has changed. The list is empty if the registry is gone or not known yet.
   */
  #remember(): void {
    const nodes = this.#keeper.registry?.nodes ?? null;
    const isKept = comesBackFenced(this.#keeper);
    const before = this.#remembered;
    if ((nodes === before.nodes && isKept === before.isKept) || this.#keeper.role.kind === 'rejoining')
      return;
    this.#remembered = { nodes, isKept };
    this.#ports.server.remember?.(nodes?.filter(({ kind }) => kind === 'node') ?? [], isKept);
  }

  hasPermit(): boolean {
    return isSpared(this.#keeper);
  }

  /** The lease needs all CPU time: that of a starved master, or the one that slow hosts are trying to elect. */
  isStarved(): boolean {
    return isStarvedMaster(this.#keeper) || this.#keeper.patience.factor > 1;
  }

  isAtRest(): boolean {
    return isAtRest(this.#keeper);
  }

  /** When a server last showed a change. Infinity unless the worker rests, because only glances tell. */
  changedAt(): number {
    return this.isAtRest() ? this.#keeper.changedAt : Number.POSITIVE_INFINITY;
  }

  isStill(): boolean {
    return isStill(this.#keeper);
  }

  isDrill(): boolean {
    return isDrill(this.#keeper.registry);
  }

  #show(state: string): void {
    const { role, registry } = this.#keeper;
    this.#ports.voters.setState(
      state,
      role.kind === 'master' && role.isOverloaded,
      couldTakeOver(this.#keeper),
    );
    const view: WorkerView = {
      state,
      nodes: votersOf(this.#keeper).length,
      hasRole: role.kind !== 'starting',
      isClaiming:
        role.kind === 'master' ? role.usesPermit : role.kind === 'electing' && role.cause === 'claim',
      usesPermit: role.kind === 'master' && role.usesPermit,
      masterLeaves: isMasterLeaving(registry),
    };
    if ((Object.keys(view) as (keyof WorkerView)[]).every((key) => view[key] === this.#shown[key])) return;
    this.#shown = view;
    this.#onView(this.#shown);
  }
}

function nameOf(event: KeeperEvent): string {
  return event.kind === 'answer' ? `answer ${event.answer.kind} of ${event.voter}` : event.kind;
}
