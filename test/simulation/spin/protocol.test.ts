/** Checks protocol.pml with spin, and that this model agrees with the core. */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { restriction } from '../../../src/core/history/ranking.js';
import { nextSyncStep } from '../../../src/core/replication/sync-plan.js';
import { rowOf } from '../../support/core-state.js';
import { quick } from '../../support/part.js';
import { mutations } from '../mutations/mutations.js';
import { allScenarios } from '../scenarios/all-scenarios.js';

const model = readFileSync(new URL('../../../../test/simulation/spin/protocol.pml', import.meta.url), 'utf8');
const rules = [...model.matchAll(/^#define (\w+) \(removed != (\d+)\) \/\* I\d+: (.*) \*\/$/gm)];
/** The voters that are nodes, as bit masks. */
const clusters = { 'two nodes and a witness': 0b011, 'three nodes': 0b111 };
const lacksProgram = spawnSync('spin', ['-V']).status !== 0 || spawnSync('cc', ['--version']).status !== 0;
const skip = (quick && 'not in a quick run') || (lacksProgram && 'it needs spin and a C compiler');

describe('the model of the protocol', { skip }, () => {
  let cwd = '';
  const run = (program: string, args: readonly string[], env = process.env) =>
    execFileSync(program, args, { cwd, env, encoding: 'utf8' });

  /** Returns the assertion that failed, or null after a complete search. */
  function search(nodes: number, removed = '0', seeksCommit = false): string | null {
    const env = { NODES: String(nodes), REMOVED: removed, SEEKS_COMMIT: String(Number(seeksCommit)) };
    const output = run('./pan', ['-n', '-w21'], env);
    const [, violated] = /assertion violated (.*)/.exec(output) ?? [];
    assert.doesNotMatch(output, /invalid array index|truncated/);
    if (violated !== undefined) return violated;
    assert.doesNotMatch(output, /Search not completed|depth too small|out of memory|MEMLIM/);
    assert.match(output, /Full statespace search.*errors: 0\n/s);
    return null;
  }

  before(() => {
    cwd = mkdtempSync(join(tmpdir(), 'pgkeeper-spin-'));
    writeFileSync(join(cwd, 'protocol.pml'), model);
    run('spin', ['-a', 'protocol.pml']);
    run('cc', ['-O1', '-w', '-DSAFETY', '-DNOREDUCE', '-DNOCOMP', '-DMEMLIM=2000', '-o', 'pan', 'pan.c']);
  });
  after(() => rmSync(cwd, { recursive: true, force: true }));

  for (const [title, nodes] of Object.entries(clusters)) {
    test(`${title} keep S2, S3, S4 and I6`, () => assert.equal(search(nodes), null));
    test(`${title} can get a second master that acknowledges a commit with a standby`, () =>
      assert.match(search(nodes, '0', true) ?? '', /seeks_commit/));
  }

  test('each rule names a removal that fails in the simulation', () => {
    const known = [...mutations.map(({ name }) => name), ...allScenarios.map(({ without }) => without?.rule)];
    assert.equal(rules.length, model.match(/removed != /g)?.length);
    for (const [, , , removal] of rules) assert.ok(known.includes(removal), removal);
  });

  for (const [, name, number] of rules)
    test(`a guarantee breaks without the rule ${name}`, () =>
      assert.ok(Object.values(clusters).some((nodes) => search(nodes, number) !== null)));

  test('it counts the members and chooses the path of a change as the core does', () => {
    const cases = [...run('spin', ['-DTABLE', 'protocol.pml']).matchAll(/case ([\d ]+)/g)];
    const namesIn = (set: number) => ['a', 'b', 'c'].filter((_, i) => set & (1 << i));
    const syncOf = (set: number, needed: number) => ({
      desiredSync: '',
      wished: 3,
      members: namesIn(set),
      needed,
    });
    assert.equal(cases.length, 400);
    for (const [line, numbers = ''] of cases) {
      const [r = 0, k = 0, r2 = 0, k2 = 0, isEnough, isStateFirst, target = 0] = numbers
        .split(' ')
        .map(Number);
      const state = { ...rowOf(1, 'n1'), syncWished: 3, syncMembers: namesIn(r), syncNeeded: k };
      assert.equal(restriction(state, new Set(namesIn(r2)), false).satisfied, isEnough === 1, line);
      if (r === r2 && k === k2) continue;
      const step = nextSyncStep(syncOf(r, k), syncOf(r2, k2));
      assert.equal(step?.path, isStateFirst ? 'registry-first' : 'under-hold', line);
      assert.deepEqual(step?.target.members.toSorted(), namesIn(target), line);
    }
  });
});
