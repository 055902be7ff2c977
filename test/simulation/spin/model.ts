/** Compiles a model for spin, and tests that it needs each of its rules. */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { quick } from '../../support/part.js';
import { mutations } from '../mutations/mutations.js';
import { allScenarios } from '../scenarios/all-scenarios.js';

const lacksProgram = spawnSync('spin', ['-V']).status !== 0 || spawnSync('cc', ['--version']).status !== 0;
export const skip = (quick && 'not in a quick run') || (lacksProgram && 'it needs spin and a C compiler');

/** Call it in a suite. `clusters` are the values for the model's NODES. */
export function useModel(file: string, clusters: readonly number[]) {
  const model = readFileSync(new URL(`../../../../test/simulation/spin/${file}`, import.meta.url), 'utf8');
  const rules = [...model.matchAll(/^#define (\w+) \(removed != (\d+)\) \/\* I\d+: (.*) \*\/$/gm)];
  let cwd = '';
  const run = (program: string, args: readonly string[], env = process.env) =>
    execFileSync(program, args, { cwd, env, encoding: 'utf8' });

  /** Returns the assertion that failed, or null after a complete search. */
  function search(nodes: number, removed = '0', seeksCommit = false): string | null {
    const env = { NODES: String(nodes), REMOVED: removed, SEEKS_COMMIT: String(Number(seeksCommit)) };
    const output = run('./pan', ['-n', '-w21', '-m100000'], env);
    const [, violated] = /assertion violated (.*)/.exec(output) ?? [];
    assert.doesNotMatch(output, /invalid array index|truncated/);
    if (violated !== undefined) return violated;
    assert.doesNotMatch(output, /Search not completed|depth too small|out of memory|MEMLIM/);
    assert.match(output, /Full statespace search.*errors: 0\n/s);
    return null;
  }

  before(() => {
    cwd = mkdtempSync(join(tmpdir(), 'pgkeeper-spin-'));
    writeFileSync(join(cwd, file), model);
    run('spin', ['-a', file]);
    run('cc', ['-O1', '-w', '-DSAFETY', '-DNOREDUCE', '-DNOCOMP', '-DMEMLIM=2000', '-o', 'pan', 'pan.c']);
  });
  after(() => rmSync(cwd, { recursive: true, force: true }));

  test('each rule names a removal that fails in the simulation', () => {
    const known = [...mutations.map(({ name }) => name), ...allScenarios.map(({ without }) => without?.rule)];
    assert.equal(rules.length, model.match(/removed != /g)?.length);
    for (const [, , , removal] of rules) assert.ok(known.includes(removal), removal);
  });

  for (const [, name, number] of rules)
    test(`a guarantee breaks without the rule ${name}`, () =>
      assert.ok(clusters.some((nodes) => search(nodes, number) !== null)));

  return { run, search };
}
