/**
 * Measures how long writes fail although a master could safely exist, and checks L4. It only reads the model
 * and draws no random number, so it does not change a run.
 */
import type { ReasonCode } from '../../../src/core/model/reasons.js';
import type { Cluster, Topology } from '../model/cluster.js';
import type { Host } from '../model/host.js';
import type { Server } from '../model/server.js';
import { possibleMajority } from './possible-master.js';
import { causeOfWait, excusedCauses, isExcusedOnce } from './wait-causes.js';

/** The time that one outage spent in one wait. */
export interface Wait {
  readonly cause: string;
  readonly ms: number;
}

const sampleMs = 250;
/** An outage follows a fault or a decision, so sampling stops after this long without one. */
const watchMs = 10_000;

/** Decisions that only report on a session. They begin no wait. */
const reports: ReadonlySet<ReasonCode> = new Set<ReasonCode>(['node-lost', 'node-back', 'cannot-connect']);

/**
 * L4's bound. Three waits of T can follow each other: for the master, for its lease or a rival's, and for a
 * missing voter or standby. A restarted voter adds lease_ttl. The rest covers the fixed timeouts.
 */
export function outageTimeoutMs({ settings }: Topology): number {
  const failoverMs = settings.keepaliveTimeMs * settings.keepaliveCount;
  return 3 * failoverMs + settings.leaseTtlMs + 45_000;
}

export class Outages {
  readonly waits: Wait[] = [];
  /** The longest time that counted against L4's bound. */
  longestMs = 0;
  readonly #cluster: Cluster;
  readonly #decisions = new Map<Host, ReasonCode>();
  /** The waits of the present outage by cause, or null while writes succeed. */
  #outage: Map<string, number> | null = null;
  #sampledAt = 0;
  /** Since when nothing has excused the present outage. */
  #unexcusedSince = 0;
  /** The part of that time which `isExcusedOnce` covers. */
  #excusedMs = 0;
  #cause = '';
  #sampler: 'off' | 'idle' | 'running' = 'off';
  #watchUntil = 0;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  start(): void {
    this.#sampler = 'idle';
    this.#watch();
  }

  #watch(): void {
    const { world } = this.#cluster;
    this.#watchUntil = world.now + watchMs;
    if (this.#sampler !== 'idle') return;
    this.#sampler = 'running';
    this.#sampledAt = world.now;
    world.after(sampleMs, this.#sample);
  }

  decided(host: Host, code: ReasonCode): void {
    if (!reports.has(code)) this.#decisions.set(host, code);
    this.#watch();
  }

  /** A fault, a repair or an operator's action starts the allowed time again. */
  disturbed(): void {
    this.#unexcusedSince = this.#cluster.world.now;
    this.#excusedMs = 0;
    this.#watch();
  }

  /** Ends the present outage, at the first acknowledged write or at the end of the run. */
  close(): void {
    if (this.#outage === null) return;
    for (const [cause, ms] of this.#outage) this.waits.push({ cause, ms });
    this.#outage = null;
    this.#cause = '';
  }

  readonly #sample = (): void => {
    const { world, watcher, hosts, network } = this.#cluster;
    // Clients that share its host may still write to a master without their network.
    const isReached = ({ machine }: Server) => !network.streamsOnly.has(machine);
    const takesWrites = ({ server }: Host) =>
      server.writable &&
      !server.frozen &&
      server.waiters.length === 0 &&
      server.gate?.state !== 'closed' &&
      isReached(server);
    if (watcher.reigns.some(({ server, lastAt }) => lastAt >= this.#sampledAt && isReached(server)))
      this.close();
    else if (this.#outage !== null) this.#count(this.#outage);
    else if (!hosts.some(takesWrites)) {
      this.#outage = new Map();
      this.disturbed();
    }
    this.#sampledAt = world.now;
    if (this.#outage === null && world.now > this.#watchUntil) this.#sampler = 'idle';
    else world.after(sampleMs, this.#sample);
  };

  #count(outage: Map<string, number>): void {
    const cluster = this.#cluster;
    const majority = possibleMajority(cluster);
    const cause = majority === null ? 'no master can exist' : causeOfWait(cluster, majority, this.#decisions);
    if (cause !== this.#cause) cluster.world.say('outage', cause);
    this.#cause = cause;
    if (majority !== null) outage.set(cause, (outage.get(cause) ?? 0) + sampleMs);
    if (majority === null || excusedCauses.has(cause) || cluster.hadStorm) return this.disturbed();
    if (isExcusedOnce(cause, this.#excusedMs)) this.#excusedMs += sampleMs;
    const ms = cluster.world.now - this.#unexcusedSince - this.#excusedMs;
    this.longestMs = Math.max(this.longestMs, ms);
    const timeoutMs = outageTimeoutMs(cluster.topology);
    if (ms <= timeoutMs) return;
    cluster.watcher.violate('L4', `no writes for ${timeoutMs} ms although a master could exist: ${cause}`);
    this.disturbed();
  }
}
