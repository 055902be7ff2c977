/** What a scenario is, and how it runs: a script, its expected outcome, and the rule that it needs. */
import type { Violation } from '../checks/checkers.js';
import type { Cluster } from '../model/cluster.js';
import type { WorkerClass } from '../model/host.js';
import type { Replacement } from '../mutations/mutated-core.js';
import type { Setting } from './setting.js';
import { ScenarioFailure, Stage, StepTimedOut } from './stage.js';

/** A rule removal: the core without the rule that the scenario tests. */
export interface Without {
  readonly rule: string;
  readonly replacements: readonly Replacement[];
  /** For a rule that lives outside the core: makes the same mistake in the model. */
  readonly inModel?: (cluster: Cluster) => void;
  /** How the scenario must fail: a checker's report, an unmet expectation or a step that times out. */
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
  /** What makes the situation dangerous, or what would go wrong without the rule. */
  readonly why: string;
  readonly setting: Setting;
  script(stage: Stage): void;
  /** Absent if the model or an adapter carries the rule, or if a mutation names this scenario. */
  readonly without?: Without;
  readonly knownGap?: KnownGap;
}

export const one = (file: string, find: string, replace: string): readonly Replacement[] => [
  { file, find, replace },
];

/** The seed varies latencies and other small delays. The outcome must not depend on them. */
export const seeds = Array.from({ length: 20 }, (_, i) => i + 1);

export interface Outcome {
  /** The violation or unmet expectation, or null if the run passed. */
  readonly failure: string | null;
  /** The step that timed out, if the script did not unfold on this seed. The end state is still checked. */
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
      scenario.script(stage);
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
 * Returns the first violation that the checkers find in a scenario, or null. Unmet expectations are ignored.
 * If the script cannot go on, all faults are healed and the end state is checked.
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
    scenario.script(stage);
  });
  if (violations.length === 0) ignoringFailure(() => stage.finish());
  return violations[0] ?? null;
}
