/**
 * Plans a run with storms (storm.ts). Sync is always on, so no clock fault or documented limit excuses a
 * commit.
 */
import { defaultSettings } from '../../support/core-state.js';
import { Random } from '../model/random.js';
import { faultsFrom, type RunOptions, topologyOf } from '../runs/run.js';
import type { Fault } from './fault-plan.js';

/** Pairs of a node count and a witness count. */
const sizes = [
  [2, 1],
  [3, 0],
  [3, 0],
  [3, 2],
  [4, 0],
  [4, 1],
  [5, 0],
  [5, 0],
  [5, 0],
] as const;
const stormMs = 100_000;
const storms = 4;

export function underStorms(seed: number): Omit<RunOptions, 'workerClass'> {
  const random = new Random(seed, 8);
  const [nodes, witnesses] = random.pick(sizes);
  const names = Array.from({ length: Math.min(nodes, random.pick([3, 5])) }, (_, i) => `n${i + 1}`);
  const desiredSync = `${random.pick(['ANY 1', 'ANY 1', 'ANY 2', 'FIRST 1'])} (${names.join(', ')})`;
  // Workers restart all the time. With the default grace period, they would hardly ever stand for election.
  const settings = { ...defaultSettings, quorum: 'strict', startupGraceMs: 3000 } as const;
  const faults = Array.from(
    { length: storms },
    (_, i): Fault => ({
      at: faultsFrom + i * stormMs,
      ambush: null,
      kind: 'storm',
      node: 0,
      other: 0,
      aim: 'any',
      forMs: stormMs,
      choice: random.unit(),
    }),
  );
  return {
    seed,
    topology: { ...topologyOf(seed), nodes, witnesses, desiredSync, settings },
    faults,
    operators: random.chance(0.3),
    operationKinds: [
      'del-node',
      'add-node',
      'add-node',
      'switchover',
      'switchover-to',
      'priority',
      'add-witness',
    ],
  };
}
