/** The kill of a server, on real processes that are named postgres and run in its data directory. */
import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, mock, test } from 'node:test';
import { canServerRun, endAllProcesses, killServer, suspendServer } from '../../../src/process/kill.js';
import { findServerProcess, hasExited, serverProcesses } from '../../../src/process/processes.js';
import { readFileOrEmpty } from '../../../src/process/read-file-or-empty.js';
import { killProcessesIn } from '../../../src/testbed/leftovers.js';
import { until } from '../../../src/testbed/until.js';

const kill = process.kill.bind(process);
const block = (ms: number) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
const stateOf = (pid: number) => /\) (\S)/.exec(readFileOrEmpty(`/proc/${pid}/stat`))?.[1];

describe('killing a server', { skip: process.platform !== 'linux' && 'the test reads /proc' }, () => {
  let data: string;
  const pids = () => serverProcesses(data).map(({ pid }) => pid);
  const untilGone = () => until('no process is left', () => pids().length === 0);

  beforeEach(() => {
    data = mkdtempSync(join(tmpdir(), 'pgkeeper-kill-'));
    copyFileSync('/bin/sh', join(data, 'postgres'));
  });

  afterEach(() => {
    mock.restoreAll();
    killProcessesIn(data);
    rmSync(data, { recursive: true, force: true });
  });

  /** Returns the postmaster. On SIGUSR1 a backend becomes another program under the same pid. */
  async function startServer(backends: number): Promise<ChildProcess> {
    const script = `mkfifo never; exec 3<>never; for i in $(seq ${backends}); do
      (trap 'exec sleep 1000' USR1; echo; read x <&3) & done; wait`;
    const postmaster = spawn(join(data, 'postgres'), ['-c', script], { cwd: data, detached: true });
    let started = 0;
    postmaster.stdout.on('data', (lines: Buffer) => {
      started += lines.length;
    });
    await until('all backends run', () => started === backends);
    return postmaster;
  }

  /** Calls `before` ahead of each real signal, with the number of earlier signals. */
  function onSignal(before: (pid: number, count: number) => void): readonly string[] {
    const sent: string[] = [];
    mock.method(process, 'kill', (pid: number, signal: string) => {
      before(pid, sent.length);
      sent.push(`${pid} ${signal}`);
      return kill(pid, signal);
    });
    return sent;
  }

  function givePidToStranger(pid: number): void {
    kill(pid, 'SIGUSR1');
    kill(pid, 'SIGCONT');
    for (let tries = 0; tries < 1000 && findServerProcess(data, pid) !== null; tries++) block(10);
  }

  test('2,000 processes are killed although their scan outlasts the timeout', async () => {
    await startServer(2000);
    await endAllProcesses(data, 1);
    await untilGone();
  });

  test('a fence that is delayed in its scan stops every process, and then kills every one', async () => {
    await startServer(5);
    const all = pids();
    const sent = onSignal((_, count) => count === 0 && block(300));
    await killServer(data, 1);
    await untilGone();
    assert.deepEqual(
      [...new Set(sent)].slice(0, all.length),
      all.map((pid) => `${pid} SIGSTOP`),
    );
  });

  test('backends are killed after their postmaster has died', async () => {
    const postmaster = await startServer(5);
    postmaster.kill('SIGKILL');
    await once(postmaster, 'exit');
    assert.equal(pids().length, 5);
    assert.ok(await killServer(data, 10_000));
    assert.equal(canServerRun(data), false);
    await untilGone();
  });

  test('the first signal precedes the end of the scan, and a pid that changes hands gets no more', async () => {
    const postmaster = await startServer(3);
    const [stopped = 0, middle, unscanned = 0] = pids().filter((pid) => pid !== postmaster.pid);
    const sent = onSignal((pid) => {
      if (pid === middle && !sent.includes(`${middle} SIGSTOP`))
        [stopped, unscanned].forEach(givePidToStranger);
    });
    assert.ok(await killServer(data, 10_000));
    const toStrangers = sent.filter((line) => [stopped, unscanned].includes(Number.parseInt(line, 10)));
    assert.deepEqual(toStrangers, [`${stopped} SIGSTOP`]);
    await until('the strangers live', () => [stopped, unscanned].every((pid) => stateOf(pid) === 'S'));
  });

  test('a process that refuses signals fails the kill, and spares no other', async () => {
    const postmaster = await startServer(3);
    const refusing = pids().find((pid) => pid !== postmaster.pid);
    onSignal((pid) => {
      if (pid === refusing) throw Object.assign(new Error('not permitted'), { code: 'EPERM' });
    });
    assert.equal(await killServer(data, 1), false);
    await until('only that one is left', () => pids().join() === `${refusing}`);
  });

  test('only a process that is gone has exited, and not one that sleeps or is stopped', async () => {
    const { pid = 0 } = await startServer(1);
    assert.equal(hasExited(pid), false);
    suspendServer(data);
    assert.deepEqual([hasExited(pid), canServerRun(data)], [false, true]);
    kill(pid, 'SIGKILL');
    // This process is the parent, and reaps nothing while it blocks.
    while (stateOf(pid) !== 'Z') block(10);
    assert.equal(hasExited(pid), true);
    await until('it is reaped', () => stateOf(pid) === undefined);
    assert.equal(hasExited(pid), true);
  });

  test('a suspended server keeps its processes, so that no supervisor restarts it', async () => {
    await startServer(3);
    suspendServer(data);
    await until('all are stopped', () => pids().map(stateOf).join('') === 'TTTT');
  });
});
