/** One run of backup_command, with real shells. This process stands in for the postmaster. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { BackupProcess } from '../../../src/backup/jobs/backup-process.js';
import { readStat } from '../../../src/process/process-stat.js';
import { readFileOrEmpty } from '../../../src/process/read-file-or-empty.js';
import { until } from '../../../src/testbed/until.js';

const data = mkdtempSync(join(tmpdir(), "pgkeeper it's "));
mkdirSync(join(data, 'pg_logical'));
const file = join(data, 'pg_logical/pgsql_tmp_backup');
writeFileSync(join(data, 'postmaster.pid'), `${process.pid}\n`);
after(() => rmSync(data, { recursive: true }));

let startedAt = Date.now();
const start = (command: string): BackupProcess =>
  BackupProcess.start(data, ++startedAt, command, { PGKEEPER_DATA_DIRECTORY: data });
async function endOf(run: BackupProcess | null): Promise<string> {
  const { state, detail } = await until('the run ends', async () => (await run?.outcome()) ?? null, 30_000);
  return `${state}: ${detail}`;
}
const pidIn = (name: string): Promise<number> =>
  until('the pid', () => Number(readFileOrEmpty(join(data, name))) || null);

test('a later worker finds the result, and long output takes no room', async () => {
  const run = start('seq 200000; echo "ERROR: no stanza" >&2; echo noise; echo "HINT: create it"; exit 3');
  const expected = 'failed: exit code 3: ERROR: no stanza | HINT: create it';
  assert.equal(await endOf(run), expected);
  assert.ok(statSync(file).size < 5000);
  assert.equal(await endOf(await BackupProcess.adopt(data)), expected);
  await run.forget();
  assert.equal(await BackupProcess.adopt(data), null);
});

test('a long response of an object store hides no cause, and shows no key', async () => {
  const attempt = (name: string): readonly string[] => [
    'ProtocolError: HTTP request failed with 403 (Forbidden):',
    ...['*** Path/Query ***:', `GET /b/${name}`, '*** Response Content ***:'],
    '<Error><Code>SignatureDoesNotMatch</Code><AWSAccessKeyId>AKIAKEY</AWSAccessKeyId>',
    `x-amz-security-token:TOKEN${' 0a'.repeat(2000)}</Error>`,
  ];
  const lines = [
    "2027-01-05 06:18:43.119 P00  ERROR: [039]: unable to load info file '/backup.info' or '/backup.info.copy':",
    ...[
      ...attempt('backup.info'),
      ...attempt('backup.info.copy'),
      'HINT: has a stanza-create been performed?',
    ].map((line) => `    ${line}`),
    '2027-01-05 06:18:43.134 P00   INFO: backup command end: aborted with exception [039]',
  ];
  writeFileSync(join(data, 'output'), `${lines.join('\n')}\n`);
  assert.equal(
    await endOf(start('cat "$PGKEEPER_DATA_DIRECTORY/output"; exit 39')),
    'failed: exit code 39: ERROR: [039]: unable to load info file: ProtocolError: HTTP request failed with 403 (Forbidden): SignatureDoesNotMatch',
  );
  assert.doesNotMatch(readFileOrEmpty(file), /AKIAKEY|TOKEN/);
});

test('a missing program and a syntax error are failures', async () => {
  assert.match(await endOf(start('no-such-backup-tool')), /^failed: exit code 127: .*not found/);
  assert.match(await endOf(start('echo "')), /^failed: exit code 2: ./);
});

test('a later worker ends a command that ignores SIGTERM', async () => {
  start('trap "" TERM; echo $$ > "$PGKEEPER_DATA_DIRECTORY/deaf"; exec sleep 600');
  const pid = await pidIn('deaf');
  const run = await BackupProcess.adopt(data);
  assert.equal(await run?.outcome(), null);
  run?.interrupt('a test');
  assert.equal(await endOf(run), 'interrupted: a test');
  await until('it is gone', () => (readStat(pid)?.state ?? 'Z') === 'Z');
});

test('a daemon that keeps the output open does not hide the result', async () => {
  const run = start('sleep 600 & echo $! > "$PGKEEPER_DATA_DIRECTORY/daemon"');
  assert.equal(await endOf(run), 'done: ');
  process.kill(await pidIn('daemon'));
});

test('after a boot, another process with the same pid is not taken for the backup', async () => {
  rmSync(file);
  writeFileSync(file, `1 ${process.pid}\n`);
  assert.match(await endOf(await BackupProcess.adopt(data)), /^interrupted/);
});

test('the command ends with the postmaster, without the help of a worker', async () => {
  const postmaster = spawn('sleep', ['600']);
  writeFileSync(join(data, 'postmaster.pid'), `${postmaster.pid}\n`);
  const run = start('trap "" TERM; echo $$ > "$PGKEEPER_DATA_DIRECTORY/orphan"; exec sleep 600');
  const pid = await pidIn('orphan').finally(() => postmaster.kill());
  assert.match(await endOf(run), /^interrupted: its server stopped/);
  await until('it is gone', () => (readStat(pid)?.state ?? 'Z') === 'Z');
});
