/**
 * The guard without a worker or PostgreSQL: how it handles orders, signals and a moved data directory. The
 * "server" is a process named postgres that runs in the data directory, which is how the guard recognizes
 * one.
 */

import assert from 'node:assert/strict';
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import {
  chownSync,
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { ownerOfServers } from '../../../src/process/default-owner.js';
import { encodeOrder, guardMeeting } from '../../../src/process/guard/guard-protocol.js';
import { serverProcesses } from '../../../src/process/processes.js';
import { until } from '../../../src/testbed/until.js';
import { environment, program } from '../../support/command-line.js';

describe('the guard process', {
  concurrency: false,
  skip: process.platform === 'linux' ? false : 'the guard needs Linux',
}, () => {
  let folder: string;
  let data: string;
  /** A guard that root starts becomes this user. */
  const owner = ownerOfServers();
  const children: ChildProcess[] = [];

  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), 'pgkeeper-guard-'));
    data = join(folder, 'data');
    mkdirSync(data);
    if (owner !== null) for (const path of [folder, data]) chownSync(path, owner.uid, owner.gid);
  });

  afterEach(() => {
    for (const child of children.splice(0)) child.kill('SIGKILL');
    rmSync(folder, { recursive: true, force: true });
  });

  function startServer(name = 'postgres'): ChildProcess {
    const binary = join(folder, name);
    copyFileSync('/bin/sleep', binary);
    const server = spawn(binary, ['1000'], {
      cwd: data,
      stdio: 'ignore',
      ...(owner && { uid: owner.uid, gid: owner.gid }),
    });
    children.push(server);
    return server;
  }

  function startGuard(): ChildProcess {
    const guard = spawn(process.execPath, [program, 'guard', '-D', data, '--node-name', 'n1'], {
      cwd: '/',
      env: environment(),
      stdio: ['pipe', 'pipe', 'ignore'],
    });
    children.push(guard);
    return guard;
  }

  /** Sends the first order, as a worker does at its start. The deadline is `inMs` from now. */
  function order(guard: ChildProcess, inMs: number): void {
    const { secret } = guardMeeting(data);
    const now = performance.now();
    guard.stdin?.write(
      encodeOrder({ kind: 'end-at', at: now + inMs, syncWished: true, proven: true }, now, secret),
    );
  }

  const isAlive = ({ exitCode, signalCode }: ChildProcess) => exitCode === null && signalCode === null;
  const isFenced = (directory: string) =>
    existsSync(join(directory, 'standby.signal')) &&
    readFileSync(join(directory, 'postgresql.auto.conf'), 'utf8').includes('pg_keeper.fenced');

  test('the guard is armed even if the worker dies before it connects', async () => {
    const server = startServer();
    await until('the server runs', () => serverProcesses(data).length === 1);
    const guard = startGuard();
    order(guard, 1500);
    guard.stdin?.end();
    await delay(500);
    assert.ok(isAlive(server));
    await until('the server is killed', () => !isAlive(server));
    await until('the guard exits', () => !isAlive(guard));
    assert.ok(isFenced(data));
  });

  test('a delayed guard reads the orders that have arrived before it kills', async () => {
    const server = startServer();
    const guard = startGuard();
    order(guard, 60_000);
    await until('the guard listens', () => readFileSync('/proc/net/unix', 'utf8').includes(socketAddress()));
    guard.kill('SIGSTOP');
    order(guard, 100);
    order(guard, 60_000);
    await delay(300);
    guard.kill('SIGCONT');
    await delay(500);
    assert.ok(isAlive(server));
    order(guard, 0);
    await until('the server is killed', () => !isAlive(server));
  });

  test('the guard also kills a server whose executable has a wrapper name', async () => {
    const server = startServer('.postgres-wrapped');
    const guard = startGuard();
    order(guard, 1000);
    await until('the guard exits', () => !isAlive(guard));
    assert.equal(isAlive(server), false);
  });

  test('the guard works when its log pipe is closed', async () => {
    const server = startServer();
    const guard = startGuard();
    guard.stdout?.destroy();
    order(guard, 1000);
    await until('the guard exits', () => !isAlive(guard));
    assert.equal(guard.exitCode, 0);
    assert.equal(isAlive(server), false);
    assert.ok(isFenced(data));
  });

  test('the guard kills and fences the server after its data directory was renamed', async () => {
    const server = startServer();
    const guard = startGuard();
    order(guard, 3000);
    await until('the guard listens', () => readFileSync('/proc/net/unix', 'utf8').includes(socketAddress()));
    await delay(300);
    const moved = join(folder, 'moved');
    renameSync(data, moved);
    mkdirSync(data);
    await until('the guard exits', () => !isAlive(guard));
    assert.equal(isAlive(server), false);
    assert.ok(isFenced(moved));
    assert.equal(existsSync(join(data, 'standby.signal')), false);
  });

  test('the guard kills the server and exits after the data directory was deleted', async () => {
    const server = startServer();
    const guard = startGuard();
    order(guard, 2000);
    await until('the guard listens', () => readFileSync('/proc/net/unix', 'utf8').includes(socketAddress()));
    await delay(300);
    rmSync(data, { recursive: true });
    await until('the guard exits', () => !isAlive(guard));
    assert.equal(isAlive(server), false);
  });

  /**
   * XFS shuts down after a log error. Even stat() on the directory then fails, but the processes keep
   * running.
   */
  test('the guard finds the server on a file system that has shut down', async (t) => {
    const run = (command: string, ...args: readonly string[]) => spawnSync(command, args).status === 0;
    const image = join(folder, 'disk');
    writeFileSync(image, '');
    truncateSync(image, 320 * 1024 * 1024);
    if (!run('mkfs.xfs', '-q', image) || !run('mount', '-o', 'loop', image, data))
      return t.skip('needs root, mkfs.xfs (xfsprogs) and a kernel with XFS');
    try {
      if (owner !== null) chownSync(data, owner.uid, owner.gid);
      const server = startServer();
      const guard = startGuard();
      order(guard, 2000);
      await until('the guard listens', () =>
        readFileSync('/proc/net/unix', 'utf8').includes(socketAddress()),
      );
      await delay(300);
      assert.ok(run('xfs_io', '-x', '-c', 'shutdown', data));
      assert.throws(() => statSync(data), /EIO/);
      assert.equal(
        serverProcesses(data).length,
        1,
        'a process that never read the directory still finds the server',
      );
      await until('the server is killed', () => !isAlive(server));
      await until('the guard exits', () => !isAlive(guard));
    } finally {
      for (const child of children) child.kill('SIGKILL');
      await until('the disk is unmounted', () => run('umount', data));
    }
  });

  test('the guard survives signals while the server runs, and obeys SIGTERM once the server has exited', async () => {
    const server = startServer();
    const guard = startGuard();
    order(guard, 60_000);
    await until('the guard listens', () => readFileSync('/proc/net/unix', 'utf8').includes(socketAddress()));
    for (const signal of ['SIGINT', 'SIGHUP', 'SIGTERM'] as const) guard.kill(signal);
    await delay(1500);
    assert.ok(isAlive(guard));
    server.kill('SIGTERM');
    await until('the guard exits', () => !isAlive(guard), 5000);
    assert.equal(isFenced(data), false, 'a server that stopped before the deadline is not fenced');
  });

  /** Returns the guard's socket address as /proc/net/unix shows it. */
  function socketAddress(): string {
    return guardMeeting(data).socket.replace('\0', '@');
  }
});
