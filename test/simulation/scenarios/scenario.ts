/** A schedule of the protocol's review as a play: what is done when, what must come of it, and which rule it needs. */
import type { Violation } from '../checks/checkers.js';
import type { Cluster } from '../model/cluster.js';
import type { WorkerClass } from '../model/host.js';
import type { Replacement } from '../mutations/mutated-core.js';
import type { Setting } from './setting.js';
import { ScenarioFailure, Stage, StepTimedOut } from './stage.js';

/** The core without the rule that answers the schedule. */
export interface Without {
  readonly rule: string;
  readonly replacements: readonly Replacement[];
  /** Where no part of the core carries the rule: the same mistake in the model of what does. */
  readonly inModel?: (cluster: Cluster) => void;
  /** What the same play then ends in: a checker's report, or what is expected in vain. */
  readonly shows: RegExp;
}

/** Seeds on which a scenario fails because of a known gap. The test fails if one of them passes. */
export interface KnownGap {
  /** The heading of the gap in docs/internals/gaps.md. */
  readonly heading: string;
  readonly seeds: readonly number[];
  readonly shows: RegExp;
}

export interface Scenario {
  readonly name: string;
  readonly why: string;
  readonly setting: Setting;
  play(stage: Stage): void;
  /** Missing where the model or the adapter carries the rule, and where a mutation names the play. */
  readonly without?: Without;
  readonly knownGap?: KnownGap;
}

export const one = (file: string, find: string, replace: string): readonly Replacement[] => [
  { file, find, replace },
];

/** Latencies and other small delays differ from seed to seed; the outcome must not. */
export const seeds = Array.from({ length: 20 }, (_, i) => i + 1);

export interface Outcome {
  /** What is not as it must be; null = all is. */
  readonly failure: string | null;
  /** A step that was waited for in vain, though all ended well: in this seed the schedule did not come about. */
  readonly missed: string | null;
  readonly transcript: readonly string[];
}

export function perform(
  scenario: Scenario,
  seed: number,
  workerClass: WorkerClass,
  recording = false,
  prepare: (cluster: Cluster) => void = () => undefined,
): Outcome {
  const stage = new Stage(scenario.setting, seed, workerClass, recording);
  prepare(stage.cluster);
  const transcript = stage.cluster.world.transcript ?? [];
  let missed: string | null = null;
  try {
    stage.begin();
    stage.say(scenario.name);
    try {
      scenario.play(stage);
    } catch (error) {
      if (!(error instanceof StepTimedOut)) throw error;
      missed = error.message;
    }
    stage.finish();
    return { failure: null, missed, transcript };
  } catch (error) {
    if (!(error instanceof ScenarioFailure)) throw error;
    return { failure: error.message, missed, transcript };
  }
}

/**
 * What the checkers say of a play, whatever else does not come about in it; null = nothing. Where it cannot go on, all is
 * healed and the end is judged.
 */
export function verdictOf(
  scenario: Scenario,
  seed: number,
  workerClass: WorkerClass,
  prepare: (cluster: Cluster) => void = () => undefined,
): Violation | null {
  const stage = new Stage(scenario.setting, seed, workerClass, false, 'checkers');
  prepare(stage.cluster);
  const { violations } = stage.cluster.watcher;
  const ignoringFailure = (action: () => void) => {
    try {
      action();
    } catch (error) {
      if (!(error instanceof ScenarioFailure)) throw error;
    }
  };
  ignoringFailure(() => {
    stage.begin();
    scenario.play(stage);
  });
  if (violations.length === 0) ignoringFailure(() => stage.finish());
  return violations[0] ?? null;
}
