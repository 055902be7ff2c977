/**
 * All mutations. Each removes one rule of the protocol and names the checkers that must notice. The texts
 * match the compiled core. mutations.test.ts runs them.
 */

import { type RunOptions, topologyOf } from '../runs/run.js';
import { mutationsOfData } from './data.js';
import type { Replacement } from './mutated-core.js';
import { type Mutation, noGuard } from './mutation.js';
import { mutationsOfPermits } from './permits.js';
import { mutationsOfPlannedWork } from './planned-work.js';
import { mutationsOfVotes } from './votes.js';
import { mutationsOfWitnessesAndAdapters } from './witnesses-and-adapters.js';

export const mutations: readonly Mutation[] = [
  ...mutationsOfVotes,
  ...mutationsOfData,
  ...mutationsOfWitnessesAndAdapters,
  ...mutationsOfPlannedWork,
  ...mutationsOfPermits,
];

export function mutationNamed(text: string): Mutation {
  const found = mutations.find(({ name }) => name.includes(text));
  if (found === undefined) throw new Error(`no mutation has '${text}' in its name`);
  return found;
}

/** All replacements in the core that this mutation needs. */
export function replacementsOf({ replacements, unguarded }: Mutation): readonly Replacement[] {
  return unguarded === true ? [...replacements, ...noGuard] : replacements;
}

/** The options of a run in which this mutation shows soonest. */
export function optionsFor(mutation: Mutation, seed: number): Omit<RunOptions, 'workerClass'> {
  if (mutation.isSoaked === true) return { seed, prepare: (cluster) => mutation.inModel?.(cluster) };
  const drawn = topologyOf(seed);
  const nodes = mutation.nodes ?? drawn.nodes;
  const names = Array.from({ length: nodes }, (_, i) => `n${i + 1}`).join(', ');
  const syncSettings = { off: '', one: `ANY 1 (${names})`, two: `ANY 2 (${names})` };
  const desiredSync =
    mutation.desiredSync === undefined ? `ANY 1 (${names})` : syncSettings[mutation.desiredSync];
  const latencyMs = mutation.latencyMs ?? drawn.latencyMs;
  return {
    seed,
    topology: {
      ...drawn,
      nodes,
      desiredSync,
      latencyMs,
      settings: { ...drawn.settings, ...mutation.settings },
    },
    plan: {
      bursts: 5,
      ambushes: 10,
      quiet: null,
      ...(mutation.kinds === undefined ? {} : { kinds: mutation.kinds }),
      ...(mutation.aims === undefined ? {} : { aims: mutation.aims }),
      ...(mutation.ambushCodes === undefined ? {} : { ambushCodes: mutation.ambushCodes }),
    },
    ...(mutation.operations === undefined ? {} : { operationKinds: mutation.operations }),
  };
}
