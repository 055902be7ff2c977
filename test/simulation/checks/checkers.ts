/**
 * The safety checkers. Unlike a worker, they see all servers at once. They check what was acknowledged and
 * what is on each disk, never what the core believes.
 *
 * S1: No two servers acknowledge commits in overlapping time.
 * S2: No acknowledged commit is missing while sync is on.
 * S3: An established cluster state is never lost.
 * S4: The server enforces at least the stored R and k, and every acknowledged commit is on k members of R.
 * S5: Histories never merge.
 * S6: In strict mode, no commit is acknowledged without a standby.
 * S7: Every acknowledged commit is in two zones while R promises that, and always with zone_mode = strict.
 *
 * runs/run.ts checks L1, and L2 at the end of a run. outages.ts checks L4.
 */

import { isSameName } from '../../../src/core/formats/standby-names.js';
import { parseBallotEpoch } from '../../../src/core/history/ballot.js';
import { areTwoNodes } from '../../../src/core/lease/two-nodes.js';
import { compareRegistry, holdNames, type Registry } from '../../../src/core/model/types.js';
import { namesOf } from '../model/configuration.js';
import type { WalSender } from '../model/replication.js';
import type { Server } from '../model/server.js';
import type { Excuses, ServerWatcher } from '../model/surroundings.js';
import { commitsWait } from '../model/sync-replication.js';
import { type Branch, branchAt, holds, type RowRecord, rowAt, rowName } from '../model/wal.js';
import type { World } from '../model/world.js';

export interface Violation {
  readonly rule: string;
  readonly at: number;
  readonly what: string;
}

interface AcknowledgingSpan {
  readonly server: Server;
  readonly branch: Branch;
  firstAt: number;
  lastAt: number;
  count: number;
  /** A documented limit excuses the whole span, so an overlap with another server is no violation. */
  excused: boolean;
}

export class Checkers implements ServerWatcher {
  readonly violations: Violation[] = [];
  /** Stops the run at the first violation. */
  stopAtFirst = false;
  /** Only faults that the cluster must survive occur, so any promotion violates L2. */
  steady = false;
  /** Every worker has had sync_mode = strict since sync was switched on. */
  isStrict = false;
  /** The same for zone_mode. */
  isZoneStrict = false;
  readonly reigns: AcknowledgingSpan[] = [];
  /** Counts the losses that sync off permits, and the overlaps that a documented limit excuses. */
  allowedLosses = 0;
  allowedOverlaps = 0;
  promotions = 0;
  /** When a server was last promoted, or first wrote a new epoch. */
  lastElectedAt = Number.NEGATIVE_INFINITY;
  /** The newest cluster state that is known to be on a majority. */
  established: RowRecord | null = null;
  /** When the first cluster state of the current epoch was established. */
  #establishedSince = 0;
  /** When the cluster state that last switched sync on was established. */
  #syncSince = Number.NEGATIVE_INFINITY;
  lastAcknowledged = Number.NEGATIVE_INFINITY;
  acknowledgements = 0;
  /** The longest time without an acknowledgement. */
  longestGap = 0;
  readonly #world: World;
  readonly #excuses: Excuses;
  /** Promotions, and claims that have written their cluster state. */
  readonly #elected: { readonly epoch: number; readonly branch: Branch }[] = [];
  /** A standby that fences its master may lack this state, like the commits under it. */
  #switchedOffAlone: RowRecord | null = null;
  readonly #acked = new Set<Branch>();
  readonly #recordOf = new WeakMap<Registry, RowRecord>();
  readonly #serverNamed: (name: string) => Server | undefined;
  readonly #zoneOf: (name: string) => string | undefined;

  constructor(
    world: World,
    excuses: Excuses,
    serverNamed: (name: string) => Server | undefined,
    zoneOf: (name: string) => string | undefined,
  ) {
    this.#zoneOf = zoneOf;
    this.#world = world;
    this.#excuses = excuses;
    this.#serverNamed = serverNamed;
  }

  violate(rule: string, what: string): void {
    this.#world.say('!!', `${rule}: ${what}`);
    if (this.stopAtFirst) this.#world.halted = true;
    if (this.violations.length < 20) this.violations.push({ rule, at: this.#world.now, what });
  }

  // ---- cluster states on disk ----

  flushed(server: Server): void {
    if (server.kind !== 'node') return;
    let limit = server.end;
    for (let at: Branch | null = server.branch; at !== null; at = at.parent) {
      for (let i = at.rows.length - 1; i >= 0; i--) {
        const record = at.rows[i];
        if (record === undefined || record.lsn > limit) continue;
        if (record.flushedBy.has(server.name)) return;
        record.flushedBy.add(server.name);
        this.#checkEstablished(record);
      }
      limit = Math.min(limit, at.forkLsn);
    }
  }

  #checkEstablished(record: RowRecord): void {
    if (record.established) return;
    const { voters } = record.row;
    const have = voters.filter((voter) => record.flushedBy.has(voter.name)).length;
    if (have < Math.floor(voters.length / 2) + 1) return;
    if (!this.#isSpreadTooLate(record)) this.#establish(record);
  }

  /** The master of two nodes binds the cluster to a state of its own as soon as it commits alone under it. */
  #establishAlone(server: Server): void {
    const record = rowAt(server.branch, server.end);
    if (!this.#excuses.hasTieBreak || !record || record.established) return;
    const { voters, syncNeeded, syncWished, epoch, master } = record.row;
    if (!areTwoNodes(voters) || syncNeeded > 0 || master !== server.name) return;
    const before = this.established?.row ?? record.row;
    const isSwitchedOff = syncWished === 0 && before.syncWished > 0 && epoch === before.epoch;
    if (isSwitchedOff) this.#switchedOffAlone = record;
    if (syncWished > 0 || isSwitchedOff || epoch > before.epoch) this.#establish(record);
  }

  #establish(record: RowRecord): void {
    record.established = true;
    const newest = this.established;
    if (newest === null || compareRegistry(record.row, newest.row) > 0) {
      if (newest !== null && !this.#keeps(record.branch, record.lsn, newest))
        this.#violateUnlessExempt(
          'S3',
          `cluster state ${rowName(record.row)} was established without ${rowName(newest.row)} in its history`,
        );
      if (newest !== null && record.row.epoch > newest.row.epoch) {
        const basis = rowAt(record.branch, record.lsn - 1)?.row;
        const isSyncOn = newest.row.syncWished > 0 && (basis?.syncWished ?? 0) > 0;
        // In a degraded cluster, a claiming server may not hold commits yet. Its history therefore includes
        // what it acknowledged after it wrote the cluster state.
        const end = Math.max(record.lsn, record.branch.acked);
        this.#noCommitMissing(record.branch, end, isSyncOn, `in epoch ${record.row.epoch}`);
      }
      if (record.row.epoch !== newest?.row.epoch) this.#establishedSince = this.#world.now;
      if ((newest?.row.syncWished ?? 0) === 0 && record.row.syncWished > 0) this.#syncSince = this.#world.now;
      this.established = record;
    } else if (!this.#includes(newest.branch, newest.lsn, record)) {
      this.#violateUnlessExempt(
        'S3',
        `cluster state ${rowName(record.row)} was established outside the history of ${rowName(newest.row)}`,
      );
    }
  }

  /**
   * Whether a candidate or a claim spread this cluster state after a later election had bypassed it. No
   * master ever acted on such a cluster state.
   */
  #isSpreadTooLate(record: RowRecord): boolean {
    const writer = this.#serverNamed(record.branch.writer);
    if (writer?.writable === true && namesOf(writer.configuration) !== holdNames) return false;
    const later = this.#elected.filter(({ epoch }) => epoch > record.row.epoch);
    return later.some(({ branch }) => !this.#includes(branch, branch.tip, record));
  }

  /**
   * A witness stores a cluster state without the WAL before it. It counts for the earlier versions of that
   * epoch too.
   */
  kept(server: Server, row: Registry): void {
    const record = this.#recordOf.get(row);
    if (record === undefined) return;
    for (const each of record.branch.rows) {
      if (each.row.epoch !== row.epoch || each.lsn > record.lsn) continue;
      each.flushedBy.add(server.name);
      this.#checkEstablished(each);
    }
  }

  #keeps(branch: Branch, end: number, established: RowRecord): boolean {
    return established === this.#switchedOffAlone || this.#includes(branch, end, established);
  }

  /** Whether this history contains the record, directly or through a cluster state adopted from a witness. */
  #includes(branch: Branch, end: number, wanted: RowRecord): boolean {
    if (holds(branch, end, wanted.branch, wanted.lsn)) return true;
    let limit = end;
    for (let at: Branch | null = branch; at !== null; at = at.parent) {
      for (const { lsn, basis } of at.rows) {
        if (basis === null || lsn > limit) continue;
        const taken = this.#recordOf.get(basis);
        if (taken !== undefined && this.#includes(taken.branch, taken.lsn, wanted)) return true;
      }
      limit = Math.min(limit, at.forkLsn);
    }
    return false;
  }

  rowWritten(server: Server): void {
    const record = server.branch.rows.at(-1);
    if (record !== undefined) {
      this.#recordOf.set(record.row, record);
      if (this.#elected.every(({ epoch }) => epoch !== record.row.epoch))
        this.lastElectedAt = this.#world.now;
      this.#elected.push({ epoch: record.row.epoch, branch: server.branch });
    }
    this.#checkMembers(server, server.branch.acked, 'when a cluster state was written');
  }

  // ---- acknowledgements ----

  acknowledged(server: Server, lsn: number, by: WalSender | null): void {
    const branch = branchAt(server.branch, lsn);
    const { now } = this.#world;
    if (Number.isFinite(this.lastAcknowledged))
      this.longestGap = Math.max(this.longestGap, now - this.lastAcknowledged);
    this.lastAcknowledged = now;
    this.acknowledgements += 1;
    if (by === null) this.#establishAlone(server);
    const newest = this.established;
    if (
      newest !== null &&
      this.#excuses.asyncPause(server) &&
      !this.#includes(server.branch, server.end, newest)
    ) {
      this.allowedOverlaps += 1;
      return;
    }
    const last = this.reigns.at(-1);
    if (last !== undefined && last.branch === branch) {
      last.lastAt = now;
      last.excused &&= this.#excuses.asyncPause(server);
      last.count += 1;
    } else if (!this.#beginSpan(server, branch, lsn)) return;
    // Sync was switched on while this server's checkpointer was busy (docs/internals/gaps.md).
    if (server.promotedUnheld && server.checkpointerBusySince < this.#syncSince) {
      this.allowedLosses += 1;
      return;
    }
    branch.acked = Math.max(branch.acked, lsn);
    this.#acked.add(branch);
    this.#checkStrict(server, lsn);
    this.#checkZones(server, lsn);
    this.#checkSetting(server, by);
    this.#checkMembers(server, lsn, 'when it was acknowledged');
  }

  /** Handles an acknowledgement on another branch. Returns false if a documented limit excuses it. */
  #beginSpan(server: Server, branch: Branch, lsn: number): boolean {
    const { now } = this.#world;
    const earlier = this.reigns.find((span) => span.branch === branch);
    const current = this.reigns.at(-1);
    // A late answer, possibly the first of a server that hung, is no overlap if the current span or the next
    // one begins with a history that contains the commit.
    const later = [current?.branch, this.established?.branch].filter((one) => one !== branch);
    if (later.some((one) => one && holds(one, Number.POSITIVE_INFINITY, branch, lsn))) return true;
    if (earlier !== undefined && !this.#isMasterAgain(server, current)) {
      if (this.#excuses.asyncPause(server)) {
        this.allowedOverlaps += 1;
        return false;
      }
      if (current?.excused === true) {
        this.allowedOverlaps += 1;
        this.reigns.pop();
        return true;
      }
      this.#violateUnlessExempt(
        'S1',
        `${server.name} (${branch}) acknowledged commit ${lsn} after ${current?.server.name} (${current?.branch}) had begun to acknowledge at ${current?.firstAt.toFixed(0)}`,
      );
      return true;
    }
    this.#nothingMissing(server, `when ${server.name} began to acknowledge`);
    const excused = this.#excuses.asyncPause(server);
    this.reigns.push({ server, branch, firstAt: now, lastAt: now, count: 1, excused });
    return true;
  }

  /**
   * Whether the server kept its history and got a new epoch after the current span's last acknowledgement.
   */
  #isMasterAgain(server: Server, current: AcknowledgingSpan | undefined): boolean {
    const row = this.established?.row;
    return row?.master === server.name && current !== undefined && current.lastAt < this.#establishedSince;
  }

  /** A switchover loses nothing, even with sync off: the target must have every acknowledged commit. */
  handedOver(from: Server, to: Server | undefined): void {
    const { branch } = from;
    if (to === undefined || holds(to.branch, to.end, branch, branch.acked)) return;
    this.#violateUnlessExempt(
      'S2',
      `${from.name} hands over to ${to.name}, which lacks its commit ${branch.acked}`,
    );
  }

  promoted(server: Server): void {
    this.promotions += 1;
    this.lastElectedAt = this.#world.now;
    this.#elected.push({
      epoch: parseBallotEpoch(server.configuration.primaryConninfo),
      branch: server.branch,
    });
    if (this.steady)
      this.#violateUnlessExempt('L2', `${server.name} was promoted although the master had not failed`);
  }

  /** Checks S2 and S3 for a server that acts as master. */
  #nothingMissing(server: Server, when: string): void {
    const basis = rowAt(server.branch, server.end)?.row ?? null;
    const isSyncOn = (this.established?.row.syncWished ?? 0) > 0 && (basis?.syncWished ?? 0) > 0;
    this.#noCommitMissing(server.branch, server.end, isSyncOn, `on ${server.name} ${when}`);
    const row = this.established;
    if (row !== null && !this.#keeps(server.branch, server.end, row))
      this.#violateUnlessExempt(
        'S3',
        `established cluster state ${rowName(row.row)} is missing on ${server.name} ${when}`,
      );
  }

  /** Checks that this history has every acknowledged commit, unless sync was off when the commit was lost. */
  #noCommitMissing(branch: Branch, end: number, isSyncOn: boolean, where: string): void {
    for (const other of this.#acked) {
      if (other.acked === 0 || holds(branch, end, other, other.acked)) continue;
      if (isSyncOn) this.#violateUnlessExempt('S2', `commit ${other.acked} of ${other} is missing ${where}`);
      else this.allowedLosses += 1;
      other.acked = 0;
    }
  }

  /**
   * The cluster states that an election could use: the newest established one, and all later ones in this
   * history.
   */
  #rowsInForce(server: Server): readonly Registry[] {
    const newest = this.established;
    const rows: Registry[] = [];
    let limit = server.end;
    for (let at: Branch | null = server.branch; at !== null; at = at.parent) {
      for (let i = at.rows.length - 1; i >= 0; i--) {
        const record = at.rows[i];
        if (record === undefined || record.lsn > limit) continue;
        rows.push(record.row);
        if (
          record === newest ||
          (record.basis !== null && newest !== null && this.#includes(at, record.lsn, newest))
        )
          return rows;
      }
      limit = Math.min(limit, at.forkLsn);
    }
    // No election may use a history that lacks the newest established cluster state. S3 checks that.
    return newest === null ? rows : [];
  }

  /** S6: while every cluster state that may be in force desires sync, another node has the commit. */
  #checkStrict(server: Server, lsn: number): void {
    if (!this.isStrict || this.established === null) return;
    const rows = [this.established.row, ...this.#rowsInForce(server)];
    if (rows.some(({ syncWished }) => syncWished === 0)) return;
    const isOnStandby = rows
      .flatMap(({ nodes, voters }) => [...nodes, ...voters])
      .some(({ name, kind }) => {
        const other = kind === 'node' ? this.#serverNamed(name) : undefined;
        return other !== undefined && other !== server && holds(other.branch, other.end, server.branch, lsn);
      });
    // This holds for two nodes without a witness too.
    if (!isOnStandby) this.violate('S6', `${server.name} acknowledged commit ${lsn}, which no standby has`);
  }

  /** S7. With auto_sync, one registered member of R in another zone is such a promise. */
  #checkZones(server: Server, lsn: number): void {
    const home = this.#zoneOf(server.name);
    if (home === undefined || this.established === null) return;
    const isAway = (name: string): boolean => (this.#zoneOf(name) ?? home) !== home;
    const promises = ({ syncWish, syncWished, syncNeeded, syncMembers, nodes }: Registry): boolean => {
      if (this.isZoneStrict) return syncWished > 0;
      if (!syncWish.endsWith('(*)')) return syncNeeded > syncMembers.filter((name) => !isAway(name)).length;
      return syncNeeded > 0 && nodes.some(({ name }) => isAway(name) && syncMembers.includes(name));
    };
    const rows = [this.established.row, ...this.#rowsInForce(server)];
    if (!rows.every(promises)) return;
    const hasLeftZone = rows
      .flatMap(({ nodes, voters }) => [...nodes, ...voters])
      .some(({ name }) => {
        const other = isAway(name) ? this.#serverNamed(name) : undefined;
        return other !== undefined && holds(other.branch, other.end, server.branch, lsn);
      });
    if (!hasLeftZone)
      this.violate('S7', `${server.name} acknowledged commit ${lsn}, which is in zone ${home} only`);
  }

  /** S4 on the disks: every commit acknowledged so far is on at least k members of R. */
  #checkMembers(server: Server, lsn: number, when: string): void {
    if (lsn === 0) return;
    const { branch } = server;
    for (const row of this.#rowsInForce(server)) {
      if (row.syncWished === 0 || row.syncNeeded === 0) continue;
      const have = row.syncMembers.filter((name) => {
        const member = this.#serverNamed(name);
        return member !== undefined && holds(member.branch, member.end, branch, lsn);
      });
      if (have.length >= row.syncNeeded) continue;
      this.#violateUnlessExempt(
        'S4',
        `commit ${lsn} on ${server.name} is on ${have.length} of {${row.syncMembers.join(', ')}}, but cluster state ${rowName(row)} needs ${row.syncNeeded}, ${when}`,
      );
      return;
    }
  }

  /**
   * S4 in the setting: the walsender that released the commit lists only members of R, and needs at least k.
   */
  #checkSetting(server: Server, by: WalSender | null): void {
    const newest = this.established?.row;
    if (newest === undefined || newest.syncWished === 0 || newest.syncNeeded === 0) return;
    if (this.established === null || !this.#includes(server.branch, server.end, this.established)) return;
    if (by === null && !commitsWait(server))
      this.#violateUnlessExempt(
        'S4',
        `${server.name} acknowledged without waiting, but cluster state ${rowName(newest)} needs ${newest.syncNeeded}`,
      );
    if (by === null) return;
    const { needed, names } = by.setting;
    const outside = names.filter((name) => !newest.syncMembers.some((member) => isSameName(member, name)));
    if (needed < newest.syncNeeded || outside.length > 0) {
      this.#violateUnlessExempt(
        'S4',
        `the walsender for ${by.name} released a commit with ${needed} of (${names.join(', ')}), but cluster state ${rowName(newest)} needs ${newest.syncNeeded} of {${newest.syncMembers.join(', ')}}`,
      );
    }
  }

  merged(server: Server, why: string): void {
    const row = this.established?.row;
    const managed =
      row === undefined || [...row.nodes, ...row.voters].some(({ name }) => name === server.name);
    // A removed node keeps running unchanged, and no worker manages it.
    if (managed && !this.#excuses.followsFiles(server)) this.#violateUnlessExempt('S5', why);
  }

  /**
   * Checks at the end of a run that the master has every acknowledged commit and the established cluster
   * state.
   */
  atEnd(master: Server): void {
    this.#nothingMissing(master, 'at the end');
  }

  #violateUnlessExempt(rule: string, what: string): void {
    if (this.#excuses.noGuarantees) return;
    this.violate(rule, what);
  }
}
