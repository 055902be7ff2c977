/** Steps that go by what a worker says on a voter, and by how long that counts. */

import type { Stage } from '../stage.js';
import { writesOn } from './cluster.js';

/** When that worker last said something on the voter. */
export function lastContact(stage: Stage, worker: string, voter: string): number {
  const said = [...stage.server(voter).sessions].filter(
    ({ kind, owner, running }) => kind === 'worker' && owner === worker && !running,
  );
  return Math.max(0, ...said.map(({ idleSince }) => idleSince));
}

/** Until its first word after that time has been answered. */
export function untilContact(stage: Stage, worker: string, voter: string, after = stage.now): void {
  stage.until(
    `${worker} says something on ${voter}`,
    () => lastContact(stage, worker, voter) > after,
    10_000,
  );
  stage.run(2);
}

/** To n1. */
export function hasNotice(stage: Stage, giver: string, voter: string): boolean {
  return [...stage.server(voter).sessions].some(
    ({ owner, noticeTo }) => owner === giver && noticeTo === 'n1',
  );
}

/** By a reload. */
export function setLeaseTtl(stage: Stage, name: string, leaseTtlMs: number): void {
  const host = stage.host(name);
  host.settings = { ...host.settings, leaseTtlMs };
  host.worker?.changeSettings({ ...host.settings, name });
}

/** n1 hears nothing of that, and believes in the vote. */
export function isResetOnWitness(stage: Stage): void {
  stage.cut('n1', 'w1');
  stage.endSessionOn('w1', 'n1');
  writesOn(stage, ['n1', 'n2'], 25_000);
}

/** The worker of n1 has stood still until now. */
export function renewsAndIsReset(stage: Stage, socketsFirst = false): void {
  stage.host('n1').resumeWorker(socketsFirst);
  stage.run(20);
  isResetOnWitness(stage);
}
