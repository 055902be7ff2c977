/**
 * Every schedule of the protocol's review, played on the simulated cluster with the production core: nothing is lost, and
 * the outcome is the one the rule demands.
 */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { Worker } from '../../src/worker/worker.js';
import { everything } from '../support/part.js';
import { plays } from './scenarios/plays.js';
import { perform, seeds } from './scenarios/scenario.js';

/** `npm test` plays a quarter of them. */
const tried = everything ? seeds : seeds.slice(0, 5);
/** In so many of them somebody may be quicker than the schedule wants: then only the end is judged. */
const missedAtMost = everything ? 3 : 2;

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
  test(scenario.name, () => {
    const without: string[] = [];
    for (const seed of tried) {
      const { failure, missed } = perform(scenario, seed, Worker);
      assert.equal(failure, null, `seed ${seed}`);
      if (missed !== null) without.push(`seed ${seed}: ${missed}`);
    }
    assert.ok(without.length <= missedAtMost, without.join(' | '));
  });
}
