/**
 * Selects the core and the runs of a soak: the real core, a mutation, or the real core in a mutation's runs.
 */
import { Worker } from '../../../src/worker/worker.js';
import { withReplicaHosts } from '../faults/replica-plan.js';
import { underStorms } from '../faults/storm-plan.js';
import type { RunOptions } from '../runs/run.js';
import { mutatedCore } from './mutated-core.js';
import { mutationNamed, optionsFor, replacementsOf } from './mutations.js';

export interface Variant {
  /** Part of a mutation's name, or null for the real core. */
  readonly mutation: string | null;
  readonly like: string | null;
  /** Runs storms instead of the ordinary faults. */
  readonly storms: boolean;
  /** Adds replicas to each cluster. */
  readonly replicas?: boolean;
}

export interface Prepared {
  optionsOf(seed: number): RunOptions;
}

export async function prepare({ mutation, like, storms, replicas }: Variant): Promise<Prepared> {
  const model = mutation ?? like;
  const found = model === null ? null : mutationNamed(model);
  const mutated = mutation === null || found === null ? null : await mutatedCore(replacementsOf(found));
  const workerClass = mutated ?? Worker;
  return {
    optionsOf: (seed) => ({
      ...(storms ? underStorms(seed) : found === null ? { seed } : optionsFor(found, seed)),
      ...(replicas === true ? withReplicaHosts(seed) : {}),
      ...(mutation === null || found?.inModel === undefined ? {} : { prepare: found.inModel }),
      workerClass,
    }),
  };
}

/** The command that repeats this run. */
export function replayLine(
  seed: number,
  { mutation, like, storms, replicas }: Variant,
  only?: readonly number[],
  operations?: readonly number[],
): string {
  const parts = [`npm run soak -- --seed ${seed}`];
  if (storms) parts.push('--storms');
  if (replicas === true) parts.push('--replicas');
  if (mutation !== null) parts.push(`--mutation '${mutation}'`);
  if (like !== null) parts.push(`--like '${like}'`);
  if (only !== undefined) parts.push(`--only ${only.join(',') || '-'}`);
  if (operations !== undefined) parts.push(`--operations ${operations.join(',') || '-'}`);
  return parts.join(' ');
}
