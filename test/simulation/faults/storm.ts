/**
 * A storm is a fault that disturbs one election after another. Ordinary faults come in bursts and heal by
 * themselves, so the cluster is mostly healthy when the next one strikes. But commits are lost through what
 * several failed elections leave behind: cluster states on a minority, old ballots, long unreplicated WAL,
 * and votes that were lost unnoticed. A storm strikes at one decision after another, and each move lasts
 * until a later move undoes it.
 */
import type { ReasonCode } from '../../../src/core/model/reasons.js';
import type { Cluster } from '../model/cluster.js';
import type { Host } from '../model/host.js';
import { Random } from '../model/random.js';
import type { Effect } from './network-faults.js';
import { Moves } from './storm-moves.js';

const triggerCodes: readonly ReasonCode[] = [
  'votes-held',
  'peer-ahead',
  'nodes-frozen',
  'promoting',
  'promoted',
  'epoch-established',
  'master-ready',
  'lease-kept',
  'sync-change',
  'node-following',
  'voter-added',
  'voter-removed',
  'handed-over',
];

class Storm {
  readonly #cluster: Cluster;
  readonly #random: Random;
  readonly #moves: Moves;
  /** Any of these decisions triggers the next strike. Null while the storm is not waiting. */
  #awaited: readonly ReasonCode[] | null = null;
  #isOver = false;

  constructor(cluster: Cluster, random: Random) {
    this.#cluster = cluster;
    this.#random = random;
    this.#moves = new Moves(cluster, random);
  }

  strike(actor: Host | null): void {
    if (this.#isOver || this.#cluster.healed) return this.end();
    this.#moves.make(actor);
    this.#cluster.watchClosely(5000);
    this.#wait();
  }

  /** Waits either briefly, while lost votes still seem valid, or long enough for an election to happen. */
  #wait(): void {
    const random = this.#random;
    const { leaseTtlMs } = this.#cluster.topology.settings;
    const awaited = triggerCodes.filter(() => random.chance(0.25));
    this.#awaited = awaited;
    const leases = random.chance(0.4) ? random.unit() ** 2 / 2 : random.between(1, 4);
    this.#cluster.world.after(leases * leaseTtlMs, () => {
      if (this.#awaited === awaited) this.strike(null);
    });
  }

  onDecision(actor: Host, code: string): void {
    if (this.#awaited?.some((one) => one === code) !== true) return;
    this.#awaited = null;
    this.#cluster.world.after(this.#random.pick([0, 2, 40]) * this.#random.unit(), () => this.strike(actor));
  }

  end(): void {
    this.#isOver = true;
    this.#moves.releaseStreams();
  }
}

/** Network cuts and power losses outlast the storm. */
export const storm: Effect = (cluster, _host, fault) => {
  const one = new Storm(cluster, new Random(fault.choice * 2 ** 32));
  cluster.hadStorm = true;
  const { onDecision } = cluster;
  cluster.onDecision = (actor, code, record) => {
    onDecision?.(actor, code, record);
    one.onDecision(actor, code);
  };
  one.strike(null);
  return () => one.end();
};
