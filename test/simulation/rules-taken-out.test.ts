/** Every play once more, with the rule that answers it taken out of the core: it must be missed. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { mutatedCore } from './mutations/mutated-core.js';
import { plays } from './scenarios/plays.js';
import { perform, seeds } from './scenarios/scenario.js';

for (const scenario of Object.values(plays).flat()) {
  if (scenario.without === undefined) continue;
  const { rule, replacements, inModel, shows } = scenario.without;
  test(`without its rule: ${scenario.name}`, async () => {
    const { workerClass, remove } = await mutatedCore(replacements);
    try {
      const outcomes: string[] = [];
      // Small delays may save a core without its rule, but not every time.
      for (const seed of seeds) {
        const { failure, missed } = perform(scenario, seed, workerClass, false, inModel);
        outcomes.push(...[missed, failure].filter((one) => one !== null));
        if (outcomes.some((one) => shows.test(one))) return;
      }
      assert.fail(`without "${rule}": ${outcomes.join(' | ') || 'nothing went wrong'}`);
    } finally {
      remove();
    }
  });
}
