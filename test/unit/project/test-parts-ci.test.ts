/** `npm test -- --ci` stays within its time, prefers what has changed, and gives every file its turn. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { packageFolder } from '../../support/extension-files.js';

const script = (name: string) => import(pathToFileURL(join(packageFolder, 'scripts', 'tests', name)).href);
const { alwaysInCi, alwaysOnNewest } = await script('ci-always.mjs');
const { budgetSeconds, chooseForCi, describeChoice, runsOnNewest } = await script('ci-choice.mjs');
const { durationOf } = await script('durations.mjs');
const { estimateSeconds } = await script('estimate.mjs');
const { changedSinceWholePass, headCommit, recordWholePass } = await script('git.mjs');
const { runsBeyondMainPart } = await script('plan.mjs');
const { programsNamedBy } = await script('programs.mjs');

interface Named {
  readonly name: string;
}
type Choice = Record<'names' | 'leftOut' | 'changedLeftOut', readonly string[]> & {
  readonly seconds: number;
};

const rest: readonly Named[] = runsBeyondMainPart({ mainMajor: 15 });
const fixed = rest.filter(({ name }) => alwaysInCi.includes(name));
const namesOf = (items: readonly Named[]) => items.map(({ name }) => name);
const pathsOf = (jobs: readonly Named[]) => jobs.map(({ name }) => `test/${name}.test.ts`);
const newFiles = (folder: string, length: number) =>
  Array.from({ length }, (_, i) => ({ name: `${folder}/new-${i}` }));
const choose = (commit: string | null, changedPaths: readonly string[] = [], candidates = rest): Choice =>
  chooseForCi({ commit, changedPaths, candidates });

function assertChosen({ names }: Choice, expected: readonly string[]): void {
  assert.deepEqual(
    expected.filter((name) => !names.includes(name)),
    [],
  );
}

test('the files that always run exist', () => {
  assertChosen(choose(null), alwaysInCi);
  assert.deepEqual(namesOf(runsOnNewest()), alwaysOnNewest);
});

test('one commit gets one choice, and another commit gets another', () => {
  assert.deepEqual(choose('a', [], rest.toReversed()).names.toReversed(), choose('a').names);
  assert.notDeepEqual(choose('a').names, choose('b').names);
});

test('every file fits beside those that always run, so that it gets its turn', () => {
  const always = [...fixed, ...runsOnNewest()];
  const tooLong = rest.filter((job) => estimateSeconds([...new Set([...always, job])]) > budgetSeconds);
  assert.deepEqual(namesOf(tooLong), []);
});

test('new files do not prolong the run, and displace none that always runs', () => {
  for (const folder of [
    'simulation',
    'faults',
    'integration/servers',
    'integration/serial',
    'integration/new',
  ]) {
    const added = newFiles(folder, 50);
    const choice = choose('a', pathsOf(added), [...rest, ...added]);
    assert.ok(choice.seconds <= budgetSeconds, folder);
    assert.ok(choice.changedLeftOut.length >= 40 && choice.changedLeftOut.length < 50, folder);
    assertChosen(choice, namesOf(fixed));
  }
});

test('a change selects its test, the tests of its folder, or the mutations', () => {
  for (const commit of ['a', 'b', 'c']) {
    assertChosen(choose(commit, ['test/faults/cuts.test.ts', 'src/cli/commands/clone/any.ts']), [
      'faults/cuts',
      'integration/parallel/clone',
    ]);
    assertChosen(choose(commit, ['src/core/any.ts']), ['simulation/mutations', 'simulation/rules-taken-out']);
  }
  assert.deepEqual(choose('a', ['src/core/SPEC.md']), choose('a'));
});

test('many changes leave time for other files, and the summary says what is left out', () => {
  const changed = rest.filter((_, i) => i % 2 === 0);
  const choice = choose('a', pathsOf(changed));
  const others = rest.filter(
    (job) => choice.names.includes(job.name) && ![...fixed, ...changed].includes(job),
  );
  assert.ok(others.length > 0);
  const lines: readonly string[] = describeChoice(choice);
  assert.match(lines.join('\n'), new RegExp(`^Left out ${rest.length - choice.names.length} files`, 'm'));
  assert.ok(lines.includes(`  ${choice.changedLeftOut[0]}`));
});

test('the estimate counts a file that starts late, and the simulation on one core', () => {
  const { seconds, cpuSeconds } = durationOf({ name: 'unknown' });
  assert.equal(estimateSeconds(newFiles('integration/serial', 2)), seconds);
  assert.equal(estimateSeconds(newFiles('integration/serial', 3)), 2 * seconds);
  assert.equal(estimateSeconds(newFiles('simulation', 1)), cpuSeconds);
});

test('a file gets the programs that it or its fixtures name', () => {
  const programs = (name: string) => namesOf(programsNamedBy([{ name: `integration/parallel/${name}` }]));
  assert.ok(programs('dashboard').includes('chromium'));
  for (const name of ['etcd', 'patroni-13', 'patronictl-13'])
    assert.ok(programs('from-patroni').includes(name), name);
  assert.ok(!programs('from-patroni').includes('chromium'));
});

test('a resumed run knows the first commit and the files that have passed, until a new run begins', async (context) => {
  const { addToLedger, beginLedger, readLedger } = await script('ledger.mjs');
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-ledger-'));
  context.after(() => rmSync(folder, { recursive: true, force: true }));
  const path = join(folder, 'ledger');
  assert.equal(readLedger(path), null);
  for (const commit of ['abc', null]) {
    beginLedger(path, commit);
    assert.deepEqual(readLedger(path), { commit, passed: new Set() });
    addToLedger(path, { title: 'gate on 19' });
    assert.deepEqual(readLedger(path), { commit, passed: new Set(['gate on 19']) });
  }
});

test('changes count from the last whole pass, and are unknown without its commit', (context) => {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-history-'));
  context.after(() => rmSync(folder, { recursive: true, force: true }));
  assert.deepEqual([headCommit(folder), changedSinceWholePass(folder)], [null, null]);
  if (headCommit() === null) return context.skip('this needs git');
  const env = { PATH: process.env['PATH'] };
  const git = (...args: readonly string[]) =>
    execFileSync('git', ['-c', 'user.name=test', '-c', 'user.email=test@example.com', ...args], {
      cwd: folder,
      env,
      stdio: 'pipe',
    });
  const commit = (file: string) => {
    writeFileSync(join(folder, file), file);
    git('add', '.');
    git('commit', '-m', file);
  };
  git('init');
  commit('old');
  assert.equal(changedSinceWholePass(folder), null);
  mkdirSync(join(folder, 'test'));
  recordWholePass(headCommit(folder), folder);
  commit('new');
  writeFileSync(join(folder, 'old'), 'not committed');
  git('clone', '.', 'fresh');
  git('clone', '--depth=1', pathToFileURL(folder).href, 'shallow');
  for (const clone of [folder, join(folder, 'fresh')])
    assert.deepEqual(changedSinceWholePass(clone), ['new', 'test/last-whole-pass.txt']);
  assert.equal(changedSinceWholePass(join(folder, 'shallow')), null);
});
