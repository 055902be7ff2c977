/** A guard or a worker on another Node.js listens at an address that this one cannot connect to. */

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chownSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { ownerOfServers } from '../../../src/process/default-owner.js';
import { GuardLink } from '../../../src/process/guard/guard-link.js';
import { guardAnswers } from '../../../src/process/guard/guard-probe.js';
import { guardMeeting } from '../../../src/process/guard/guard-protocol.js';
import { signalProcess } from '../../../src/process/processes.js';
import { claimDataDirectory, markOf, workerPid, workerRuns } from '../../../src/process/single-worker.js';
import { listenersOf } from '../../../src/process/socket-owners.js';
import { until } from '../../../src/testbed/until.js';
import { program } from '../../support/command-line.js';

const skip = process.platform !== 'linux';
const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-other-runtime-'));
// A guard that root starts becomes this user.
const owner = ownerOfServers();
if (owner !== null) chownSync(folder, owner.uid, owner.gid);
const heard = join(folder, 'heard');
after(() => rmSync(folder, { recursive: true, force: true }));

/** No Node.js pads a name with one zero byte, so this address is out of reach for each. The program copies its input to `heard`. */
function elsewhere(name: string) {
  const script = `use Socket; socket(S, AF_UNIX, SOCK_STREAM, 0) && bind(S, pack("S", AF_UNIX) . "\\0$ARGV[0]\\0") && listen(S, 1) or die; open(STDOUT, '>', $ARGV[1]); $| = 1; print while <STDIN>`;
  return ['perl', '-e', script, name.slice(1), heard] as const;
}

async function listenElsewhere(name: string) {
  const [perl, ...args] = elsewhere(name);
  const child = spawn(perl, args, { stdio: ['pipe', 'inherit', 'inherit'] });
  await until('it listens', () => listenersOf(name).length > 0);
  return child;
}

test('its guard is killed once the new guard has a proven lease, and no sooner', { skip }, async (t) => {
  const { socket } = guardMeeting(folder);
  const old = await listenElsewhere(socket);
  const link = new GuardLink({
    dataDirectory: () => folder,
    command: [process.execPath, program, 'guard', '-D', folder, '--node-name', 'n1'],
    log: () => undefined,
  });
  t.after(async () => {
    old.kill();
    await link.end(false);
    signalProcess(link.startedPid ?? assert.fail(), 'SIGKILL');
  });
  assert.equal(await guardAnswers(folder), true);
  const order = { kind: 'end-at', at: performance.now() + 600_000, syncWished: false } as const;
  link.tell({ ...order, proven: false });
  await until('the new guard listens', () => listenersOf(socket).length > 1);
  assert.equal(old.signalCode, null);
  link.tell({ ...order, proven: true });
  assert.deepEqual(await once(old, 'exit'), [null, 'SIGKILL']);
  process.kill(link.startedPid ?? assert.fail(), 0);
});

test('a guard that the worker has started there keeps getting its orders', { skip }, async (t) => {
  const { socket } = guardMeeting(folder);
  await until('the earlier guard has gone', () => listenersOf(socket).length === 0);
  const link = new GuardLink({
    dataDirectory: () => folder,
    command: elsewhere(socket),
    log: () => undefined,
  });
  t.after(() => link.end(false));
  link.tell({ kind: 'end-at', at: performance.now() + 600_000, syncWished: false, proven: true });
  const pid = await until('the guard has started', () => link.startedPid);
  // A guard that does not listen is replaced after 5 s.
  await delay(6000);
  assert.equal(link.startedPid, pid);
  link.tell({ kind: 'stand-down' });
  await until('the guard has the order', () => readFileSync(heard, 'utf8').includes('stand-down'));
});

test('its worker is found, and keeps a second one out', { skip }, async (t) => {
  const old = await listenElsewhere(markOf(folder));
  t.after(() => old.kill());
  assert.equal(await workerRuns(folder), true);
  assert.equal(workerPid(folder), old.pid);
  assert.equal(await claimDataDirectory(folder), false);
});
