/**
 * Mutations match the compiled core by text. This test quickly finds those that an edit of the core has
 * broken.
 */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { mutations, replacementsOf } from './mutations/mutations.js';
import { scenariosByFolder } from './scenarios/all-scenarios.js';

test('the text of every mutation occurs exactly once in its file', () => {
  const ofScenarios = Object.values(scenariosByFolder).flatMap((group) =>
    group.flatMap(({ without }) => without?.replacements ?? []),
  );
  const stale = [...mutations.flatMap(replacementsOf), ...ofScenarios].filter(({ file, find }) => {
    const compiled = readFileSync(new URL(`../../src/${file}`, import.meta.url), 'utf8');
    return compiled.split(find).length !== 2;
  });
  assert.deepEqual([...new Set(stale.map(({ file, find }) => `${file}: ${find}`))], []);
});
