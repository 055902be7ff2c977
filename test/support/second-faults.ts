/**
 * Faults of three hosts after which the only standby of the new master needs a rewind or a copy. The tests and the
 * benchmark share them. Each leaves `scene.since` at the moment when the last master loses power.
 */

import type { TestNode } from '../../src/testbed/cluster.js';
import { until } from '../../src/testbed/until.js';
import { commitPastGate } from './default-gate.js';
import type { FaultScene } from './fault-scene.js';

const writeAloneSql = 'create table only_here (); drop table only_here';

export interface SecondFault {
  /** The node that must be rewound or copied. */
  readonly returning: TestNode;
  /** The master that has lost power. It stays down. */
  readonly dead: TestNode;
  /** The only node that can become master. */
  readonly survivor: TestNode;
  /** When the returning host was switched on, as Date.now(). */
  readonly bootedAt: number;
}

/** The master loses power with WAL that nobody has. It boots as its successor loses power. */
export async function oldMasterReturns(scene: FaultScene): Promise<SecondFault> {
  const returning = scene.master;
  scene.hosts.isolate(returning.name);
  await returning.server.query(`set synchronous_commit = local; ${writeAloneSql}`);
  scene.strike();
  await scene.powerOff(returning);
  scene.hosts.isolate(returning.name, (a, b) => scene.hosts.endCut(a, b));
  const successor = await scene.untilTakenOver();
  await scene.lasting(1000);
  return swapPower(scene, successor, returning);
}

/** A standby is promoted by hand while it is cut off, and is switched off. It boots as the master loses power. */
export async function promotedStandbyReturns(scene: FaultScene): Promise<SecondFault> {
  const [master, returning] = [scene.master, scene.standby(0)];
  await returning.worker.stop();
  scene.hosts.isolate(returning.name);
  await returning.server.query('select pg_promote()');
  await commitPastGate(returning.server, writeAloneSql);
  await scene.powerOff(returning);
  scene.hosts.isolate(returning.name, (a, b) => scene.hosts.endCut(a, b));
  // While it is in the synchronous set, it may have the only copy of a commit, and nobody may be promoted.
  await until(`${returning.name} has left the synchronous set`, async () => {
    const sql = 'select from pgkeeper.cluster_state where $1 <> all (sync_members)';
    return (await scene.standby(1).server.poll(sql, [returning.name])).length > 0;
  });
  await scene.untilWriting(master);
  return swapPower(scene, master, returning);
}

async function swapPower(scene: FaultScene, dead: TestNode, returning: TestNode): Promise<SecondFault> {
  const survivor = scene.cluster.nodes.find((node) => node !== dead && node !== returning);
  if (survivor === undefined) throw new Error('this fault needs three nodes');
  scene.strike();
  await scene.powerOff(dead);
  const bootedAt = Date.now();
  scene.powerOn(returning);
  return { returning, dead, survivor, bootedAt };
}
