/** One container at a time uses a volume. The second one has its own network, process and mount namespaces. */

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { chmodSync, existsSync, mkdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { serverProcesses, signalProcess } from '../../../src/process/processes.js';
import { readFileOrEmpty } from '../../../src/process/read-file-or-empty.js';
import { runProgram } from '../../../src/process/run-command.js';
import { workerPid } from '../../../src/process/single-worker.js';
import { holdersHere } from '../../../src/run/lock-holder.js';
import { until } from '../../../src/testbed/until.js';
import { program } from '../../support/command-line.js';
import { whyNoHosts } from '../../support/hosts.js';
import { succeeds } from '../../support/loopback-cluster.js';
import { lastRelease, ReleasedProgram } from '../../support/released-program.js';
import { RunCluster } from '../../support/run-cluster.js';
import { inContainer, type RunNode } from '../../support/run-node.js';
import { skipLoudly } from '../../support/skip.js';

const whyNot = whyNoHosts();
if (whyNot !== null) console.error(`!! NOT TESTED: a second container on a volume: ${whyNot}`);

const inUse = /another pgkeeper run uses \S+, or its server still does; nothing was changed/;
const lockFileOf = ({ server }: RunNode): string => `${server.data}.pgkeeper-lock`;
const isLocked = (path: string): boolean =>
  existsSync(path) && spawnSync('flock', ['-n', path, 'true']).status === 1;

/** Returns the exit code. A container that gets as far as a start of the server is stopped, and exits with 0. */
async function outcomeOf(second: RunNode): Promise<number | null> {
  let code: number | null | undefined;
  const ended = second.start().then((found) => (code = found));
  const hasStarted = () => /starting PostgreSQL/.test(second.lastLog);
  await until('the second container exits or starts', () => code !== undefined || hasStarted(), 60_000);
  // unshare passes on no signal.
  if (code === undefined)
    signalProcess(Number(readFileSync(`/proc/${second.pid}/task/${second.pid}/children`, 'utf8')), 'SIGTERM');
  return ended;
}

async function assertRefused(node: RunNode, second = node.secondContainer()): Promise<void> {
  assert.equal(await outcomeOf(second), 4, second.log);
  assert.match(second.log, inUse);
}

/** Stops the node as `docker pause` does, so that any change of a file is somebody else's. */
async function assertUntouchedBy(node: RunNode, work: () => Promise<void>): Promise<void> {
  const { data } = node.server;
  const own = () => [node.pid, workerPid(data), ...serverProcesses(data).map(({ pid }) => pid)];
  const signal = (name: NodeJS.Signals) => {
    for (const pid of own()) signalProcess(pid ?? assert.fail(), name);
  };
  signal('SIGSTOP');
  try {
    const isStopped = (pid: unknown) => /\) T /.test(readFileSync(`/proc/${pid}/stat`, 'utf8'));
    await until('the node is frozen', () => {
      signal('SIGSTOP');
      return own().every(isStopped);
    });
    const state = () => [node.fingerprint(), statSync(join(data, '..')).mtimeMs];
    const before = state();
    await work();
    assert.deepEqual(state(), before);
  } finally {
    signal('SIGCONT');
  }
}

describe('a second container on the volume of pgkeeper run', {
  concurrency: false,
  skip: whyNot ?? false,
}, () => {
  const cluster = new RunCluster();
  let released: ReleasedProgram | null = null;
  let n1: RunNode;
  let n3: RunNode;

  async function restart(node: RunNode, variables = {}): Promise<void> {
    assert.equal(await node.stop(), 0);
    void node.start(variables);
    await node.inService();
  }

  before(async () => {
    await cluster.prepare(() => ({ POSTGRES_HOST_AUTH_METHOD: 'trust' }));
    [n1, , n3] = cluster.nodes;
    released = ReleasedProgram.build(lastRelease);
    for (const node of cluster.nodes) {
      node.program = released?.path ?? program;
      void node.start();
    }
    await cluster.inService();
  });

  after(async () => {
    await cluster.remove();
    released?.end();
  });

  cluster.step(
    'is refused beside a node of the last release, whose volume opens after a kill',
    async (context) => {
      if (released === null) return skipLoudly(context, 'the history of this repository is not here');
      await assertRefused(n1);
      await assertUntouchedBy(n3, () => assertRefused(n3));
      await n3.kill();
      for (const node of cluster.nodes.toReversed()) {
        await node.stop();
        node.program = program;
        void node.start();
        await cluster.inService();
      }
    },
  );

  cluster.step('is refused beside every node, and changes no file of a frozen one', async () => {
    for (const node of cluster.nodes) await assertRefused(node);
    if ((await n1.answers('/primary')) !== 200) await succeeds(cluster.command(n1, 'switchover', 'n1'));
    await cluster.inService();
    await assertUntouchedBy(n3, () => assertRefused(n3));
  });

  cluster.step('cannot run a command that changes the data directory either', async () => {
    const from = ['--from', n1.address, '--name', 'n3', '--force'];
    const lines = [['rejoin'], ['worker'], ['init', '--name', 'n3'], ['join', ...from], ['clone', ...from]];
    await assertUntouchedBy(n3, async () => {
      for (const line of lines) {
        const args = [...inContainer.slice(1), process.execPath, program, ...line, '-D', n3.server.data];
        const { exitCode, output } = await runProgram('unshare', args, { timeoutMs: 60_000, readsAll: true });
        assert.equal(exitCode, 4, output);
        assert.match(output, inUse);
      }
    });
  });

  cluster.step(
    'is refused after a copy has replaced the data, the lock file is removed, or its holder is killed',
    async () => {
      const { data } = n3.server;
      const inode = statSync(data).ino;
      await cluster.inService();
      await succeeds(cluster.command(n1, 'rebuild', 'n3', '--yes'));
      assert.notEqual(statSync(data).ino, inode);
      await assertRefused(n3);
      await until('the new directory is locked', () => isLocked(data));
      signalProcess(n3.pid ?? assert.fail(), 'SIGSTOP');
      try {
        rmSync(lockFileOf(n3));
        for (const pid of holdersHere(data)) signalProcess(pid, 'SIGKILL');
        await assertRefused(n3);
        assert.ok(!existsSync(lockFileOf(n3)));
      } finally {
        signalProcess(n3.pid ?? assert.fail(), 'SIGCONT');
      }
      await until('both are back', () => holdersHere(data).length === 1 && isLocked(lockFileOf(n3)));
    },
  );

  cluster.step(
    'is refused while the server outlives a killed run, which a new run in the first container takes over',
    async () => {
      await n3.inService();
      const startedAt = () => n3.server.query('select pg_postmaster_start_time()');
      const before = await startedAt();
      signalProcess(n3.pid ?? assert.fail(), 'SIGKILL');
      await assertRefused(n3);
      n3.killWorker();
      await assertRefused(n3);
      void n3.start();
      await n3.inService();
      assert.deepEqual(await startedAt(), before);
      await assertRefused(n3);
      assert.equal(holdersHere(n3.server.data).length, 1);
    },
  );

  cluster.step('starts after a crash, although a program that the server has started lives on', async () => {
    const pidFile = join(cluster.folder, 'stray');
    // Before PostgreSQL 16, the program also inherits the session's socket, which then closes only with the program.
    const session = n3.server
      .query(`copy (select where false) to program 'setsid sleep 600 & echo $! >${pidFile}'`)
      .catch(() => null);
    const stray = await until('the program runs', () => Number(readFileOrEmpty(pidFile)) || null);
    try {
      await n3.kill();
      const second = n3.secondContainer();
      assert.equal(await outcomeOf(second), 0, second.log);
      assert.ok(existsSync(`/proc/${stray}/cwd`));
    } finally {
      signalProcess(stray, 'SIGKILL');
      await session;
    }
    await until('the second container has ended', () => !isLocked(lockFileOf(n3)));
  });

  cluster.step(
    'is refused if the data directory is the mount point, in either container or in both',
    async () => {
      const mounting = ({ server }: RunNode) => [
        'sh',
        '-c',
        'mount --bind "$0" "$0" && exec "$@"',
        server.data,
      ];
      const atMountPoint = (node: RunNode) =>
        Object.assign(node.secondContainer(), { wrapper: [...inContainer, ...mounting(node)] });
      await assertRefused(n1, atMountPoint(n1));
      rmSync(lockFileOf(n3));
      n3.wrapper = ['unshare', '--mount', ...mounting(n3)];
      void n3.start();
      n3.wrapper = [];
      await n3.inService();
      await assertRefused(n3, atMountPoint(n3));
      await assertRefused(n3);
      assert.ok(!existsSync(lockFileOf(n3)));
    },
  );

  cluster.step('a node whose file system cannot lock warns, and starts', async () => {
    const programs = join(cluster.folder, 'bin');
    mkdirSync(programs);
    chmodSync(
      cluster.file('bin/flock', '#!/bin/sh\necho "flock: 3: No locks available" >&2\nexit 71\n'),
      0o755,
    );
    await restart(n3, { PATH: `${programs}:${process.env['PATH']}` });
    assert.match(
      n3.lastLog,
      /cannot be locked \(flock: 3: No locks available\)\. Make sure that no second container/,
    );
  });

  cluster.step('a stop leaves no lock and no holder', async () => {
    await Promise.all(cluster.nodes.map((node) => node.stop()));
    for (const node of cluster.nodes) {
      await until('the holder has exited', () => holdersHere(node.server.data).length === 0);
      assert.ok(!isLocked(node.server.data) && !isLocked(lockFileOf(node)));
    }
  });
});
