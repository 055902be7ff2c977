/** Runs every scenario on the simulated cluster with the real core. Every expectation must hold. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { Worker } from '../../src/worker/worker.js';
import { everything, quick } from '../support/part.js';
import { allScenarios } from './scenarios/all-scenarios.js';
import { perform, seeds } from './scenarios/scenario.js';

/** Unless all seeds are run, a scenario stops once its script has unfolded on enough seeds. */
const triedSeeds = everything ? seeds : seeds.slice(0, 5);
const enoughSeeds = quick ? 1 : everything ? seeds.length : 2;
/** On this many seeds another node may act sooner than the script expects. Only the end state is checked then. */
const missedAtMost = everything ? 3 : 2;

const schedules = ['A', 'B'].flatMap((part) => Array.from({ length: 13 }, (_, i) => `${part}${i + 1}`));

test('every reference schedule has a scenario with a rule removal', () => {
  const withRemoval = allScenarios.filter(({ without }) => without !== undefined);
  const missing = schedules.filter((id) => !withRemoval.some(({ name }) => name.startsWith(`${id} `)));
  assert.deepEqual(missing, []);
});

test('no two scenarios have the same title', () => {
  const titles = allScenarios.map(({ name }) => name);
  assert.deepEqual(
    titles.filter((title, i) => titles.indexOf(title) !== i),
    [],
  );
});

for (const scenario of allScenarios) {
  const { name, knownGap } = scenario;
  const goodSeeds = triedSeeds.filter((each) => !knownGap?.seeds.includes(each));
  if (goodSeeds.length > 0)
    test(name, (context) => {
      const missedRuns: string[] = [];
      let unfolded = 0;
      for (const seed of goodSeeds) {
        const { failure, missed } = perform(scenario, seed, Worker);
        assert.equal(failure, null, `seed ${seed}: ${failure}`);
        if (missed !== null) {
          missedRuns.push(`seed ${seed}: ${missed}`);
          context.diagnostic(`the script of "${name}" did not unfold on seed ${seed}: ${missed}`);
        } else if (++unfolded === enoughSeeds) break;
      }
      assert.ok(missedRuns.length <= missedAtMost, missedRuns.join(' | '));
    });

  if (knownGap === undefined) continue;
  test(`expected failure, gap "${knownGap.heading}": ${name}`, () => {
    const gaps = readFileSync(new URL('../../../docs/internals/gaps.md', import.meta.url), 'utf8');
    assert.ok(gaps.includes(`\n### ${knownGap.heading}\n`), `gaps.md has no gap "${knownGap.heading}"`);
    for (const seed of knownGap.seeds) {
      const { failure } = perform(scenario, seed, Worker);
      assert.ok(failure !== null, `seed ${seed} passes now: update knownGap and gaps.md`);
      assert.match(failure, knownGap.shows, `seed ${seed} fails for another reason: ${failure}`);
    }
  });
}
