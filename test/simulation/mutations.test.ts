/**
 * Every mutation must be detected. This shows that the model provokes each failure and a checker reports it.
 */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { type TestContext, test } from 'node:test';
import { quick } from '../support/part.js';
import type { WorkerClass } from './model/host.js';
import type { Mutation } from './mutations/mutation.js';
import { mutations, optionsFor, replacementsOf } from './mutations/mutations.js';
import { reusedCore } from './mutations/reused-core.js';
import { optimizeLate } from './runs/optimizer.js';
import { run } from './runs/run.js';
import { scenarioNamed } from './scenarios/all-scenarios.js';
import { verdictOf } from './scenarios/scenario.js';

optimizeLate();

/**
 * How many seeds to search when a change of the model has made the known ones miss. Record the one that is
 * found.
 */
const searchedSeeds = 150;

/** How many seeds a scenario gets. Lucky timing may save a mutated core, but not every time. */
const scenarioSeeds = 40;

test('the invariant table of testing.md lists exactly the mutations that exist', () => {
  const spec = readFileSync(new URL('../../../docs/internals/testing.md', import.meta.url), 'utf8');
  const table = spec.split('<!-- tests -->')[1]?.split('<!-- /tests -->')[0] ?? '';
  const cells = [...table.matchAll(/^\| (?:I\d+|\([a-z]\)) \|[^|]*\|([^|]*)\|/gm)].map(
    ([, cell = '']) => cell,
  );
  const named = cells.flatMap((cell) => [...cell.matchAll(/"([^"]+)"/g)].map(([, name]) => name));
  assert.deepEqual([...new Set(named)].sort(), mutations.map(({ name }) => name).sort());
});

/** The checker that fired in each run, up to the first one that the mutation expects. */
type Seen = readonly string[];

function runScenario({ scenario: title = '', caughtBy, inModel }: Mutation, workerClass: WorkerClass): Seen {
  const seen: string[] = [];
  const scenario = scenarioNamed(title);
  while (seen.length < scenarioSeeds && !caughtBy.includes(seen.at(-1) ?? ''))
    seen.push(verdictOf(scenario, seen.length + 1, workerClass, inModel)?.rule ?? 'nothing');
  return seen;
}

function search(mutation: Mutation, workerClass: WorkerClass, context: TestContext): Seen {
  const { seeds = [], caughtBy } = mutation;
  const seen: string[] = [];
  for (const seed of [...seeds, ...Array.from({ length: searchedSeeds }, (_, i) => i + 1)]) {
    const { violations } = run({ ...optionsFor(mutation, seed), workerClass, stopAtFirst: true });
    const rule = violations[0]?.rule ?? 'nothing';
    seen.push(rule);
    if (!caughtBy.includes(rule)) continue;
    if (!seeds.includes(seed))
      context.diagnostic(`no recorded seed exposes this mutation; add seed ${seed} to its seeds`);
    break;
  }
  return seen;
}

for (const [i, mutation] of mutations.entries()) {
  // Each mutation needs its own simulated runs, so a quick run takes only every third one.
  const skip = quick && i % 3 !== 0 && 'not in a quick run';
  test(`mutation is detected: ${mutation.name}`, { skip }, async (context) => {
    const workerClass = await reusedCore(replacementsOf(mutation));
    const seen =
      mutation.scenario === undefined
        ? search(mutation, workerClass, context)
        : runScenario(mutation, workerClass);
    assert.ok(
      mutation.caughtBy.includes(seen.at(-1) ?? ''),
      `expected one of ${mutation.caughtBy.join(', ')}, saw ${[...new Set(seen)].join(', ')}`,
    );
  });
}
