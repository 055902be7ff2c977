/** The type of a mutation, and parts that several mutations share. mutations.ts has the list. */

import type { ReasonCode } from '../../../src/core/model/reasons.js';
import type { Fault, FaultKind } from '../faults/fault-plan.js';
import type { OperatorPlan } from '../faults/operators.js';
import type { Cluster, Topology } from '../model/cluster.js';
import type { Mistake } from '../model/host.js';
import type { Replacement } from './mutated-core.js';

export interface Mutation {
  readonly name: string;
  /** The reference schedule that needs this rule, if there is one (docs/internals/testing.md). */
  readonly schedule?: string;
  readonly replacements: readonly Replacement[];
  /** Runs without the guard, which would hide the mutation. The worker must be correct by itself. */
  readonly unguarded?: boolean;
  /** The checkers of which one must report a violation. */
  readonly caughtBy: readonly string[];
  /** It shows in the clusters and faults of `npm run soak`, which have permits. */
  readonly isSoaked?: boolean;
  /** This and the following fields describe the runs in which the mutation shows soonest. */
  readonly nodes?: number;
  readonly desiredSync?: 'off' | 'one' | 'two';
  readonly kinds?: readonly FaultKind[];
  /** The decisions at which faults strike. */
  readonly ambushCodes?: readonly ReasonCode[];
  readonly latencyMs?: number;
  readonly settings?: Partial<Topology['settings']>;
  readonly aims?: readonly Fault['aim'][];
  /** The operations that operators perform, several times. By default, the seed decides. */
  readonly operations?: readonly OperatorPlan['kind'][];
  /**
   * Part of the name of the scenario (in scenarios/) that exposes the mutation. Use it where random faults
   * hardly ever reach the rule. A scenario stays the same when the model changes, but a seed does not.
   */
  readonly scenario?: string;
  /** Seeds that are known to expose the mutation. They are tried first if there is no scenario. */
  readonly seeds?: readonly number[];
  /** Mutates the model, for a rule that is enforced outside the core. */
  readonly inModel?: (cluster: Cluster) => void;
  /** A second rule that hides the mutation and is removed too, and why the core keeps both. */
  readonly hiddenBy?: string;
}

export const one = (file: string, find: string, replace: string): readonly Replacement[] => [
  { file, find, replace },
];

/** Applies an adapter mutation on every host. */
export function mistakenly(cluster: Cluster, mistake: Mistake): void {
  for (const host of cluster.hosts) host.mistakes.add(mistake);
}

/** The replacement that `unguarded` applies. */
export const noGuard = one('worker/worker.js', 'this.#ports.guard?.tell(guardOrder(this.#keeper));', '');

/** A cluster state counts as soon as it is on a majority, even if the votes are lost. */
export const unconfirmed = one('core/replication/confirmation.js', 'answered >= neededVotes(k)', 'true');

/** A witness gets a cluster state regardless of its ballot. */
export const rowBelowBallot = one(
  'core/lease/witness.js',
  '(link.observation?.ballot ?? 0) <= clusterState.epoch',
  'true',
);

export const cuts: readonly FaultKind[] = [
  'isolate',
  'isolate-one-way',
  'partition',
  'cut-pair',
  'cut-one-way',
];
