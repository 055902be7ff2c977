/** A candidate loses its own vote halfway through the command that promotes, and keeps a majority without it. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { closeSync, constants, openSync, readdirSync, readlinkSync, rmSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { serverProcesses } from '../../../src/process/processes.js';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { FailoverCluster } from '../../support/failover-cluster.js';

/** ALTER SYSTEM then hangs as on a stalled disk, because its temporary file is a full pipe. Returns the pipe. */
function blockAlterSystem(path: string): number {
  execFileSync('mkfifo', ['-m', '666', path]);
  const pipe = openSync(path, constants.O_RDWR | constants.O_NONBLOCK);
  assert.throws(() => {
    for (;;) writeSync(pipe, Buffer.alloc(4096));
  }, /EAGAIN/);
  return pipe;
}

function hasOpened({ server }: TestNode, path: string): boolean {
  return serverProcesses(server.dataDirectory).some(({ pid }) =>
    readdirSync(`/proc/${pid}/fd`).some((fd) => readlinkSync(`/proc/${pid}/fd/${fd}`) === path),
  );
}

test('a request to promote that the server never got ends in a fence and another election', async () => {
  const five = await FailoverCluster.create({
    nodes: 5,
    syncNames: 'ANY 2 (n1, n2, n3, n4, n5)',
    keepaliveTime: '2s',
    keepaliveCount: 2,
    settingsOf: {
      ...Object.fromEntries(['n1', 'n3', 'n4', 'n5'].map((name) => [name, { 'pg_keeper.priority': '0' }])),
      // With so short a lease, the vote runs out before the command's own timeout.
      n2: { 'pg_keeper.lease_ttl': '1s' },
    },
  });
  const [old, candidate] = [five.node('n1'), five.node('n2')];
  const path = join(candidate.server.dataDirectory, 'postgresql.auto.conf.tmp');
  let pipe: number | undefined;
  try {
    await five.untilAllVote('n1');
    // With all WAL, the candidate changes no setting before its promotion.
    await five.writer.stop();
    pipe = blockAlterSystem(path);
    const wall = Date.now();
    old.worker.killNow();
    old.server.kill();
    await candidate.worker.untilDecision('promoting', wall);
    await until('ALTER SYSTEM has opened the pipe', () => hasOpened(candidate, path));
    rmSync(path);
    const { msg } = await candidate.worker.untilDecision('promotion-failed', wall, 60_000);
    assert.match(msg, /did not answer the request to promote/);
    assert.doesNotMatch(candidate.server.log(), /received promote request/);
    await candidate.worker.untilDecision('server-retired', wall);
    await five.node('n3').server.changeSettings({ 'pg_keeper.priority': '100' });
    await five.node('n3').worker.untilDecision('master-ready', wall, 60_000);
    await five.assertNothingLost(five.node('n3'));
  } catch (error) {
    throw five.explain(error);
  } finally {
    if (pipe !== undefined) closeSync(pipe);
    await five.remove();
  }
});
