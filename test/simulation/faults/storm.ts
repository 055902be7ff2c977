/**
 * A fault that lets no election end in peace. Ordinary faults come in bursts and heal by themselves, so a cluster is mostly whole when the next one
 * strikes. What loses commits is what several broken elections leave behind: rows on no majority, old ballots, long tails, votes that are only
 * believed in. A storm strikes at one decision after the other, and what it has done stays until it does something else.
 */
import type { ReasonCode } from '../../../src/core/model/reasons.js';
import type { Cluster } from '../model/cluster.js';
import type { Host } from '../model/host.js';
import { Random } from '../model/random.js';
import type { Effect } from './network-faults.js';
import { Moves } from './storm-moves.js';

const moments: readonly ReasonCode[] = [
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
  /** The decisions of which one ends the present wait; null = none is waited for. */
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

  /** For a moment, while votes are still believed in; or for as long as an election may take to come about. */
  #wait(): void {
    const random = this.#random;
    const { leaseTtlMs } = this.#cluster.topology.settings;
    const awaited = moments.filter(() => random.chance(0.25));
    this.#awaited = awaited;
    const leases = random.chance(0.4) ? random.unit() ** 2 / 2 : random.between(1, 4);
    this.#cluster.world.after(leases * leaseTtlMs, () => {
      if (this.#awaited === awaited) this.strike(null);
    });
  }

  hear(actor: Host, code: string): void {
    if (this.#awaited?.some((one) => one === code) !== true) return;
    this.#awaited = null;
    this.#cluster.world.after(this.#random.pick([0, 2, 40]) * this.#random.unit(), () => this.strike(actor));
  }

  end(): void {
    this.#isOver = true;
    this.#moves.letStreamsGo();
  }
}

/** Cuts and hosts without power outlast it. */
export const storm: Effect = (cluster, _host, fault) => {
  const one = new Storm(cluster, new Random(fault.choice * 2 ** 32));
  cluster.hadStorm = true;
  const { onDecision } = cluster;
  cluster.onDecision = (actor, code, record) => {
    onDecision?.(actor, code, record);
    one.hear(actor, code);
  };
  one.strike(null);
  return () => one.end();
};
