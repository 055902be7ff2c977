/** The output of programs, and programs that root runs as the owner of a data directory. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { chownSync, existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { runProgram, runShell } from '../../../src/process/run-command.js';

test('a character that arrives in two pieces stays whole', async () => {
  const command = String.raw`printf 'caf\303'; sleep 0.1; printf '\251'`;
  const { output, captured } = await runShell(command, { timeoutMs: null, readsAll: true, maxCaptured: 9 });
  assert.deepEqual([output, captured], ['café', 'café']);
});

test('the beginning of a long output is captured unchanged, up to the limit', async () => {
  const run = (limit = {}) => runShell('echo; seq 20000', { timeoutMs: null, readsAll: true, ...limit });
  const all = `\n${Array.from({ length: 20_000 }, (_, i) => `${i + 1}\n`).join('')}`;
  assert.equal((await run({ maxCaptured: Infinity })).captured, all);
  assert.equal((await run({ maxCaptured: 70_000 })).captured, all.slice(0, 70_000));
  assert.equal((await run()).captured, '');
});

const rows = (file: string) =>
  readFileSync(file, 'utf8')
    .split('\n')
    .map((line) => line.split(':'));

/** A user other than root who has a supplementary group in /etc/group. */
function userOfSeveralGroups(): { name: string; uid: number; gid: number } | null {
  const members = new Set(rows('/etc/group').flatMap(([, , , names]) => (names ?? '').split(',')));
  const row = rows('/etc/passwd').find(
    ([name, , uid]) => uid !== '0' && members.has(name ?? '') && name !== '',
  );
  return row === undefined ? null : { name: String(row[0]), uid: Number(row[2]), gid: Number(row[3]) };
}

const user = userOfSeveralGroups();
const skip =
  process.getuid?.() !== 0 || user === null || !existsSync('/usr/bin/setpriv')
    ? 'needs root, setpriv and a user of several groups'
    : false;

test('a program run as a folder’s owner gets all of that user’s groups, which a TLS key may require', {
  skip,
}, async () => {
  assert.ok(user !== null);
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-groups-'));
  try {
    chownSync(folder, user.uid, user.gid);
    const result = await runProgram('id', ['-G'], { timeoutMs: 10_000, asOwnerOf: folder, readsAll: true });
    const sorted = (text: string) => text.trim().split(' ').sort();
    assert.deepEqual(
      sorted(result.output),
      sorted(execFileSync('id', ['-G', user.name], { encoding: 'utf8' })),
    );
    const who = await runProgram('id', ['-un'], { timeoutMs: 10_000, asOwnerOf: folder, readsAll: true });
    assert.equal(who.output, user.name);
  } finally {
    rmSync(folder, { recursive: true });
  }
});

test('variables for the dynamic linker reach the program, and not root’s setpriv', { skip }, async (t) => {
  assert.ok(user !== null);
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-variables-'));
  t.after(() => rmSync(folder, { recursive: true }));
  chownSync(folder, user.uid, user.gid);
  const environment = { LD_SHOW_AUXV: '1', TEXT: "it's $(id)" };
  const { output } = await runProgram('printenv', ['TEXT'], {
    timeoutMs: 10_000,
    asOwnerOf: folder,
    readsAll: true,
    environment,
  });
  assert.deepEqual(
    [...output.matchAll(/AT_EUID: +(\d+)/g)].map(([, uid]) => Number(uid)),
    [user.uid],
  );
  assert.ok(output.endsWith(environment.TEXT), output);
});
