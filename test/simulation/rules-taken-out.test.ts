/** Runs each scenario again with its rule removed from the core. The scenario must then fail. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { quick } from '../support/part.js';
import { reusedCore } from './mutations/reused-core.js';
import { optimizeLate } from './runs/optimizer.js';
import { allScenarios } from './scenarios/all-scenarios.js';
import { perform, seeds } from './scenarios/scenario.js';

optimizeLate();

// The removals take too long for a quick run.
if (quick) test('each scenario fails without its rule', { skip: 'not in a quick run' });

for (const scenario of quick ? [] : allScenarios) {
  if (scenario.without === undefined) continue;
  const { rule, replacements, inModel, shows } = scenario.without;
  test(`without its rule: ${scenario.name}`, async () => {
    const workerClass = await reusedCore(replacements);
    const outcomes: string[] = [];
    // Lucky timing can hide the missing rule on some seeds, but not on all.
    for (const seed of seeds) {
      const { failure, missed } = perform(scenario, seed, workerClass, false, inModel);
      outcomes.push(...[missed, failure].filter((one) => one !== null));
      if (outcomes.some((one) => shows.test(one))) return;
    }
    assert.fail(`without "${rule}": ${outcomes.join(' | ') || 'nothing went wrong'}`);
  });
}
