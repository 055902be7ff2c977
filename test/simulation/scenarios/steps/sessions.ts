/** Steps that depend on when a worker last used its session on a voter, and on how long that counts. */

import type { Stage } from '../stage.js';
import { writesOn } from './cluster.js';

/** Returns when `worker` last finished a statement on `voter`. */
export function lastContact(stage: Stage, worker: string, voter: string): number {
  const said = [...stage.server(voter).sessions].filter(
    ({ kind, owner, running }) => kind === 'worker' && owner === worker && !running,
  );
  return Math.max(0, ...said.map(({ idleSince }) => idleSince));
}

/** Waits until the worker's first statement after `after` has been answered. */
export function untilContact(stage: Stage, worker: string, voter: string, after = stage.now): void {
  stage.until(
    `${worker} says something on ${voter}`,
    () => lastContact(stage, worker, voter) > after,
    10_000,
  );
  stage.run(2);
}

/** Whether `giver` has put a notice to n1 on `voter`. */
export function hasNotice(stage: Stage, giver: string, voter: string): boolean {
  return [...stage.server(voter).sessions].some(
    ({ owner, noticeTo }) => owner === giver && noticeTo === 'n1',
  );
}

/** Changes lease_ttl on one node, as a reload does. */
export function setLeaseTtl(stage: Stage, name: string, leaseTtlMs: number): void {
  const host = stage.host(name);
  host.settings = { ...host.settings, leaseTtlMs };
  host.worker?.changeSettings({ ...host.settings, name });
}

/** The witness resets the session of n1, which does not notice and still believes in the vote. */
export function isResetOnWitness(stage: Stage): void {
  stage.cut('n1', 'w1');
  stage.endSessionOn('w1', 'n1');
  writesOn(stage, ['n1', 'n2'], 25_000);
}

/** Resumes the hung worker of n1. It renews its vote on the witness, and that session is then reset. */
export function renewsAndIsReset(stage: Stage, socketsFirst = false): void {
  stage.host('n1').resumeWorker(socketsFirst);
  stage.run(20);
  isResetOnWitness(stage);
}
