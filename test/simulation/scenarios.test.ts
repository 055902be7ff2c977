/** Runs every scenario on the simulated cluster with the real core. Every expectation must hold. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { Worker } from '../../src/worker/worker.js';
import { plays } from './scenarios/plays.js';
import { perform, seeds } from './scenarios/scenario.js';

const part = process.env['PGKEEPER_TEST_PART'] ?? '';
/** A quick run stops at the first seed on which the script unfolds. */
const isQuick = part === 'quick';
const triedSeeds = part === '' ? seeds : seeds.slice(0, 5);
/** On this many seeds another node may act sooner than the script expects. Only the end state is checked then. */
const missedAtMost = part === '' ? 3 : 2;

const schedules = ['A', 'B'].flatMap((part) => Array.from({ length: 13 }, (_, i) => `${part}${i + 1}`));

test('every schedule of the review is played with its rule and without', () => {
  const withBoth = Object.values(plays)
    .flat()
    .filter(({ without }) => without !== undefined);
  const unplayed = schedules.filter(
    (schedule) => !withBoth.some(({ name }) => name.startsWith(`${schedule} `)),
  );
  assert.deepEqual(unplayed, []);
});

test('testing.md has a row for every schedule of the review, with the scenarios there are', () => {
  const spec = readFileSync(new URL('../../../docs/internals/testing.md', import.meta.url), 'utf8');
  const table = spec.split('<!-- schedules -->')[1]?.split('<!-- /schedules -->')[0] ?? '';
  const rows = [...table.matchAll(/^\| ([AB]\d+) [^|]*\|[^|]*\|([^|]*)\|/gm)];
  assert.deepEqual(
    rows.map(([, schedule]) => schedule),
    schedules,
  );
  for (const [, schedule, cell = ''] of rows) {
    const played = Object.entries(plays).flatMap(([group, scenarios]) => {
      const count = scenarios.filter(({ name }) => name.startsWith(`${schedule} `)).length;
      return count === 0 ? [] : [`${count} in ${group}`];
    });
    assert.deepEqual(cell.match(/\d+ in [a-z-]+/g) ?? [], played, schedule);
  }
});

for (const scenario of Object.values(plays).flat()) {
  const { name, knownGap } = scenario;
  test(name, (context) => {
    const missedRuns: string[] = [];
    for (const seed of triedSeeds.filter((each) => !knownGap?.seeds.includes(each))) {
      const { failure, missed } = perform(scenario, seed, Worker);
      assert.equal(failure, null, `seed ${seed}: ${failure}`);
      if (missed !== null) {
        missedRuns.push(`seed ${seed}: ${missed}`);
        context.diagnostic(`the script of "${name}" did not unfold on seed ${seed}: ${missed}`);
      } else if (isQuick) break;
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
