/** Runs one failover on a test cluster and times its steps. The demo and the benchmark use it. */
import type { TestCluster, TestNode } from './cluster.js';
import { until } from './until.js';
import type { Acknowledged, Writer } from './writer.js';

export interface FailoverStep {
  /** Description of the step, for display. */
  readonly what: string;
  readonly reason: string;
  /** ms since the master was killed or frozen. */
  readonly atMs: number;
}

export interface Failover {
  readonly oldMaster: TestNode;
  readonly newMaster: TestNode;
  /** On the wall clock. */
  readonly faultAt: number;
  /** From the fault to the first acknowledged write elsewhere, ms. */
  readonly outageMs: number;
  readonly first: Acknowledged;
  readonly steps: readonly FailoverStep[];
}

/** The new master's decisions during a failover, in order. */
const milestones: readonly (readonly [reason: string, what: string])[] = [
  ['node-lost', 'noticed that the master is gone'],
  ['election-started', 'election started'],
  ['votes-held', 'majority of votes held'],
  ['nodes-frozen', 'standbys re-pointed, no WAL missing'],
  ['promoting', 'votes confirmed, promotion requested'],
  ['promoted', 'server left recovery'],
  ['epoch-established', 'new epoch on a majority'],
  ['master-ready', 'commits released'],
];

/** `kill` ends every process of the server, and `kill-postmaster` leaves the backends to exit by themselves. */
export type Fault = 'kill' | 'kill-postmaster' | 'freeze';

/** Kills or freezes the master while `writer` writes. Waits until another server acknowledges a write. */
export async function failOver(
  cluster: TestCluster,
  writer: Writer,
  fault: Fault,
  timeoutMs = 120_000,
): Promise<Failover> {
  const oldMaster = await cluster.master();
  if (oldMaster === null) throw new Error('the cluster has no master');
  const wall = Date.now();
  const at = performance.now();
  if (fault === 'kill') oldMaster.server.kill();
  else if (fault === 'kill-postmaster') oldMaster.server.signalPostmaster('SIGKILL');
  else {
    oldMaster.worker.freeze();
    oldMaster.server.freeze();
  }
  const first = await until(
    'another server acknowledges a write',
    () => writer.firstSince(at, oldMaster.name),
    timeoutMs,
  );
  const newMaster = cluster.node(first.server);
  await newMaster.worker.untilDecision('master-ready', wall);
  const decisions = newMaster.worker.decisions(wall);
  const steps = milestones.flatMap(([reason, what]) => {
    const found = decisions.find((decision) => decision.reason === reason);
    return found === undefined ? [] : [{ what, reason, atMs: found.time - wall }];
  });
  return { oldMaster, newMaster, faultAt: wall, outageMs: first.at - at, first, steps };
}
