/** What a deliberate mistake is, and in which clusters it shows soonest. Lists: mutations-of-data.ts, mutations-of-votes.ts. */

import type { ReasonCode } from '../../../src/core/model/reasons.js';
import type { Fault, FaultKind } from '../faults/fault-plan.js';
import type { OperatorPlan } from '../faults/operators.js';
import type { Cluster, Topology } from '../model/cluster.js';
import type { Mistake } from '../model/host.js';
import type { Replacement } from './mutated-core.js';

export interface Mutation {
  readonly name: string;
  /** The schedule of the protocol's review that the rule answers, where there is one. */
  readonly schedule?: string;
  readonly replacements: readonly Replacement[];
  /** Without the guard, which would hide the mistake: the worker must be right by itself. */
  readonly unguarded?: boolean;
  /** Rules of which one must be reported. */
  readonly caughtBy: readonly string[];
  /** Clusters in which the mistake shows soonest. */
  readonly nodes?: number;
  readonly wish?: 'off' | 'one' | 'two';
  readonly kinds?: readonly FaultKind[];
  /** Decisions at which faults strike. */
  readonly ambushCodes?: readonly ReasonCode[];
  readonly latencyMs?: number;
  readonly settings?: Partial<Topology['settings']>;
  readonly aims?: readonly Fault['aim'][];
  /** What operators do meanwhile, several times; otherwise as the seed says. */
  readonly operations?: readonly OperatorPlan['kind'][];
  /**
   * Part of the name of the play (scenarios/) in which a checker reports it, where random faults hardly ever come so far: a
   * play stays what it is when the model changes, a seed does not.
   */
  readonly play?: string;
  /** Seeds known to show it, tried first; where there is no play. */
  readonly seeds?: readonly number[];
  /** What carries the rule is no part of the core: the same mistake in the model of it. */
  readonly inModel?: (cluster: Cluster) => void;
  /** Another rule hides the mistake, so it is taken out as well: which, and why both are kept. */
  readonly hiddenBy?: string;
}

export const one = (file: string, find: string, replace: string): readonly Replacement[] => [
  { file, find, replace },
];

/** That mistake in what carries decisions out, on every host. */
export function mistakenly(cluster: Cluster, mistake: Mistake): void {
  for (const host of cluster.hosts) host.mistakes.add(mistake);
}

/** What `unguarded` takes out. */
export const noGuard = one('worker/worker.js', 'this.#ports.guard?.tell(guardOrder(this.#keeper));', '');

/** A row counts as soon as it is on a majority, whatever has become of the votes. */
export const unconfirmed = one('core/replication/confirmation.js', 'answered >= neededVotes(k)', 'true');

/** A witness gets a row whatever its ballot. */
export const rowBelowBallot = one('core/lease/witness.js', '(link.obs?.ballot ?? 0) <= row.epoch', 'true');

export const cuts: readonly FaultKind[] = [
  'isolate',
  'isolate-one-way',
  'partition',
  'cut-pair',
  'cut-one-way',
];
