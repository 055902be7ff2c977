/** Injects the faults of a plan, and heals them. The checks are elsewhere. */
import type { Cluster } from '../model/cluster.js';
import type { Host } from '../model/host.js';
import { describeFault, type Fault, type FaultKind } from './fault-plan.js';
import { type Effect, machines, networkEffects } from './network-faults.js';
import { boot, processEffects } from './process-faults.js';
import { storm } from './storm.js';
import { startWitness, witnessEffects } from './witness-faults.js';
import { zoneEffects } from './zone-faults.js';

const effects: Readonly<Record<FaultKind, Effect>> = {
  ...networkEffects,
  ...processEffects,
  ...witnessEffects,
  ...zoneEffects,
  storm,
};

function targetOf(cluster: Cluster, fault: Fault, actor: Host | null): Host {
  const at = (i: number) => cluster.hosts[i % cluster.hosts.length] as Host;
  const any = at(fault.node);
  const master = cluster.hosts.find((host) => host.server.writable);
  switch (fault.aim) {
    case 'any':
      return any;
    case 'master':
      return master ?? any;
    case 'standby':
      return any === master ? at(fault.node + 1) : any;
    case 'actor':
      return actor ?? any;
    case 'peer':
      return any === actor ? at(fault.node + 1) : any;
  }
}

/** Schedules every fault. A fault that waits for a decision strikes once. */
export function schedule(cluster: Cluster, faults: readonly Fault[]): void {
  const waiting = new Map<Fault, number>();
  for (const fault of faults) {
    if (fault.ambush === null) {
      cluster.world.at(fault.at - 1000, () => cluster.watchClosely(1000));
      cluster.world.at(fault.at, () => begin(cluster, fault, null));
    } else waiting.set(fault, fault.ambush.skip);
  }
  cluster.onDecision = (actor, code) => {
    for (const [fault, left] of waiting) {
      const { ambush } = fault;
      if (ambush === null || ambush.code !== code || cluster.world.now < fault.at || cluster.healed) continue;
      waiting.set(fault, left - 1);
      if (left > 0) continue;
      waiting.delete(fault);
      cluster.world.after(ambush.delayMs, () => begin(cluster, fault, actor));
    }
  };
}

function begin(cluster: Cluster, fault: Fault, actor: Host | null): void {
  const host = targetOf(cluster, fault, actor);
  const { world } = cluster;
  if (host.paused || cluster.healed) return;
  world.say('fault', `${describeFault(fault)} -> ${host.name}`);
  if (host.worker?.isAtRest() === true) cluster.faultsAtRest += 1;
  cluster.outages.disturbed();
  cluster.hurry(fault.forMs + 20_000);
  cluster.watchClosely(5000);
  const end = effects[fault.kind](cluster, host, fault);
  if (end !== null) {
    world.after(fault.forMs, () => {
      world.say('fault', `end of ${fault.kind} ${host.name}`);
      cluster.outages.disturbed();
      cluster.hurry(20_000);
      cluster.watchClosely(5000);
      if (fault.kind === 'pause-machine') end();
      else host.whenAwake(end);
    });
  }
}

/**
 * Heals the network, powers the machines on and resumes all processes. Crashed servers are left to their
 * workers.
 */
export function healAll(cluster: Cluster): void {
  const { network, world } = cluster;
  world.say('fault', 'all faults are healed');
  cluster.healed = true;
  network.streamsOnly.clear();
  cluster.outages.disturbed();
  for (const a of machines(cluster)) {
    for (const b of machines(cluster)) {
      if (a === b) continue;
      network.setPath(a, b, 'up');
      network.setSlow(a, b, 0);
    }
  }
  network.lossShare = 0;
  for (const host of cluster.hosts) {
    const { server } = host;
    host.unpause(0);
    server.thaw();
    host.resumeWorker();
    if (!host.powered) boot(cluster, host);
    else host.startWorker();
    Object.assign(server, {
      replayDelayMs: 0,
      diskMs: 0,
      answerMs: 0,
      loginMs: 0,
      lookupMs: 0,
      isStarved: false,
      lacksTransactionIds: false,
      connectionsFull: false,
      startFails: false,
    });
    server.checkpointerBusyUntil = 0;
    server.recovery.paused = false;
    // Undo the stalled disk of a scenario that ended before it could release it.
    Reflect.deleteProperty(server.recovery, 'received');
    server.recovery.scheduleReplay();
    // An operator restarts a server that an operator has stopped.
    if (server.life === 'down' && server.cleanShutdown && host.powered) server.start();
  }
  for (const witness of cluster.witnesses) {
    witness.thaw();
    startWitness(witness);
  }
  cluster.hurry(60_000);
}
