/**
 * Faults of workers, servers and machines. Each returns a function that heals it, or null if it ends by
 * itself.
 */
import { runLongQuery } from '../model/clients.js';
import type { Cluster } from '../model/cluster.js';
import type { Host } from '../model/host.js';
import type { Server } from '../model/server.js';
import { restartAfterBackendCrash } from '../model/shutdown.js';
import type { Effect } from './network-faults.js';

/** Restarts a worker, as a supervisor such as systemd does. */
function reviveWorker(cluster: Cluster, host: Host): void {
  if (host.powered && !host.paused) host.startWorker();
  else cluster.world.after(500, () => reviveWorker(cluster, host));
}

/** Boots a machine. The server starts in whatever role its data directory says. */
export function boot(cluster: Cluster, host: Host): void {
  host.powerOn();
  const { random } = cluster.world;
  const serverMs = random.between(0, 8000);
  const workerMs = random.between(0, 8000);
  cluster.world.after(serverMs, () => host.whenAwake(() => host.server.start()));
  cluster.world.after(workerMs, () => host.whenAwake(() => host.startWorker()));
}

/** Removes all WAL that no current stream needs, as checkpoints do when slots retain too much. */
export function removeWal(server: Server): void {
  const streaming = server.senders.filter(({ connection }) => connection.isWhole);
  server.recovery.walFrom = Math.min(server.end, ...streaming.map(({ flushed }) => flushed));
}

/**
 * Starves a host of CPU time. Each statement and each start of a process waits for about `delayMs`, and the worker runs only
 * between stalls of up to that length. Returns the function that ends it.
 */
export function starveHost(cluster: Cluster, host: Host, delayMs: number): () => void {
  const { world } = cluster;
  let isOver = false;
  const slowDown = (ms: number): void => {
    Object.assign(host.server, { answerMs: ms, loginMs: 3 * ms, isStarved: ms > 0 });
  };
  const throttle = (): void => {
    if (isOver || cluster.healed) return;
    slowDown(delayMs * world.random.between(0.5, 1.5));
    // Another fault may have stalled it, and then also resumes it.
    const isRunning = !host.stalled;
    if (isRunning) host.stallWorker();
    world.after(delayMs * world.random.unit(), () => {
      if (isRunning && !host.paused) host.resumeWorker(true);
      world.after(delayMs / 4, throttle);
    });
  };
  throttle();
  return () => {
    isOver = true;
    slowDown(0);
  };
}

export const processEffects = {
  'kill-worker': (cluster, host) => {
    host.killWorker();
    return () => reviveWorker(cluster, host);
  },
  'stop-worker': (cluster, host) => {
    host.stopWorker();
    return () => reviveWorker(cluster, host);
  },
  'stall-worker': (cluster, host) => {
    host.stallWorker();
    return () => host.resumeWorker(cluster.world.random.chance(0.5));
  },
  'kill-guard': (_cluster, host) => {
    host.guard.die();
    return null;
  },
  'crash-server': (_cluster, host) => {
    host.server.crash('fault');
    return null;
  },
  'freeze-server': (_cluster, host) => {
    host.server.freeze();
    return () => host.server.thaw();
  },
  'freeze-host': (cluster, host) => {
    host.server.freeze();
    host.stallWorker();
    return () => {
      const { random } = cluster.world;
      cluster.world.after(random.between(0, 5), () => host.server.thaw());
      cluster.world.after(random.between(0, 5), () => host.resumeWorker());
    };
  },
  'pause-machine': (cluster, host, fault) => {
    if (!host.powered) return null;
    host.pause();
    const begun = cluster.world.now;
    // It depends on the hypervisor whether monotonic time advances.
    return () => host.unpause(fault.choice < 0.6 ? cluster.world.now - begun : 0);
  },
  'power-off': (cluster, host) => {
    host.powerOff();
    return () => boot(cluster, host);
  },
  'power-off-all': (cluster, _host, fault) => {
    for (const each of cluster.hosts) each.whenAwake(() => each.powerOff());
    return () => {
      const late = Math.floor(fault.choice * cluster.hosts.length * 2);
      cluster.hosts.forEach((each, i) => {
        cluster.world.after(i === late ? 60_000 : 0, () => boot(cluster, each));
      });
    };
  },
  'backend-crash': (_cluster, host) => {
    restartAfterBackendCrash(host.server);
    return null;
  },
  'restart-server': (cluster, host, fault) => {
    host.server.stop(() => {
      cluster.world.after(20 + 6000 * fault.choice, () => host.whenAwake(() => host.server.start()));
    });
    return null;
  },
  'stop-server': (_cluster, host) => {
    // The operator restarts the server, even if the shutdown ends only after the fault.
    let isOver = false;
    const start = () => host.whenAwake(() => host.server.start());
    host.server.stop(() => {
      if (isOver) start();
    });
    return () => {
      isOver = true;
      start();
    };
  },
  'checkpointer-busy': (cluster, host, fault) => {
    const { now } = cluster.world;
    for (const { server } of fault.choice < 0.5 ? [host] : cluster.hosts) {
      server.checkpointerBusySince = now;
      server.checkpointerBusyUntil = now + Math.min(fault.forMs, 15_000);
    }
    return null;
  },
  'remove-wal': (cluster, host, fault) => {
    for (const each of fault.choice < 0.5 ? [host] : cluster.hosts) removeWal(each.server);
    return null;
  },
  'pause-replay': (_cluster, host) => {
    if (!host.server.inRecovery || host.server.life !== 'up') return null;
    host.server.recovery.paused = true;
    return () => {
      host.server.recovery.paused = false;
      host.server.recovery.scheduleReplay();
    };
  },
  'block-replay': (_cluster, host, fault) => {
    runLongQuery(host.server, fault.forMs);
    return null;
  },
  'slow-replay': (_cluster, host, fault) => {
    host.server.replayDelayMs = 20 + 8000 * fault.choice ** 2;
    return () => {
      host.server.replayDelayMs = 0;
    };
  },
  'slow-disk': (_cluster, host, fault) => {
    host.server.diskMs = 10 + 4000 * fault.choice ** 3;
    return () => {
      host.server.diskMs = 0;
    };
  },
  'slow-server': (_cluster, { server, settings }, fault) => {
    server.answerMs = settings.leaseTtlMs * fault.choice ** 2;
    server.loginMs = Math.min(fault.forMs, 30_000, 20 * server.answerMs);
    return () => {
      server.answerMs = 0;
      server.loginMs = 0;
    };
  },
  'slow-hosts': (cluster, host, fault) => {
    const delayMs = host.settings.leaseTtlMs * (0.02 + 0.25 * ((10 * fault.choice) % 1));
    const ends = (fault.choice < 0.3 ? [host] : cluster.hosts).map((each) =>
      starveHost(cluster, each, delayMs),
    );
    // Every other time the slow hosts also have to elect a master.
    if (fault.choice >= 0.65) host.server.crash('fault');
    return () => {
      for (const end of ends) end();
    };
  },
  'connections-full': (_cluster, host) => {
    host.server.connectionsFull = true;
    return () => {
      host.server.connectionsFull = false;
    };
  },
  'jump-wall': (_cluster, host, fault) => {
    const ms = (fault.choice - 0.5) * 40_000;
    host.clock.jumpWall(ms);
    host.server.clock.jump(ms);
    return null;
  },
  'start-fails': (_cluster, host) => {
    host.server.startFails = true;
    return () => {
      host.server.startFails = false;
    };
  },
} satisfies Record<string, Effect>;
