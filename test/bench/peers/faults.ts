/** The faults of the comparison. Each is the same for all contenders. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { signalProcess } from '../../../src/process/processes.js';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { withQuota } from '../../support/cpu-quota.js';
import { withLoad } from '../../support/server-load.js';
import type { Fault, Scene } from './trial.js';

const alone = { pauseMs: 10 };
/** For the faults that run in several clusters at once. */
const besideOthers = { pauseMs: 100 };
/** A request wakes the daemon, so Patroni's long period does not matter. */
const onRequest = { phaseMs: 1000 };
/** Longer than Patroni's ttl, and than pgkeeper's worker_grace plus T. */
const absenceSeconds = 70;

export const crash: Fault = {
  title: 'crash of PostgreSQL',
  ...alone,
  async cause({ master, untilSuccessor, record }) {
    master.kill();
    record('the same node is master again', 'yes', Number((await untilSuccessor()).server === master.name));
  },
};

export const switchover: Fault = {
  title: 'switchover',
  ...alone,
  ...onRequest,
  async cause({ contender, master, untilSuccessor }) {
    await contender.switchover(master);
    await untilSuccessor();
  },
};

export const lostHost: Fault = {
  title: 'lost host',
  ...besideOthers,
  cause({ contender, master, untilSuccessor }) {
    for (const pid of contender.daemonPids(master)) signalProcess(pid, 'SIGSTOP');
    master.freeze();
    return untilSuccessor();
  },
  async repair({ contender, master }) {
    master.kill();
    for (const pid of contender.daemonPids(master)) signalProcess(pid, 'SIGKILL');
    await contender.endDaemon(master, 'SIGKILL');
    await until(`${master.name} is dead`, () => !master.isRunning());
  },
};

export const stoppedDaemon: Fault = {
  title: "master's daemon stopped",
  ...alone,
  ...onRequest,
  async cause({ contender, master, untilSuccessor }) {
    await contender.endDaemon(master, 'SIGTERM');
    await untilSuccessor();
  },
};

export const killedDaemon: Fault = {
  title: "master's daemon killed",
  ...besideOthers,
  async cause({ contender, master, untilSuccessor, record }) {
    const start = performance.now();
    await contender.endDaemon(master, 'SIGKILL');
    record('another node takes writes after', 's', ((await untilSuccessor()).at - start) / 1000);
    // An old master that still acknowledges writes loses them.
    await delay(2000);
    record('the old master still runs (no watchdog)', 'yes', Number(master.isRunning()));
  },
};

function recordStay({ master, successor, record }: Scene): void {
  const isMaster = master.isRunning() && !existsSync(join(master.dataDirectory, 'standby.signal'));
  record('the master stays', 'yes', Number(successor() === undefined && isMaster));
}

export function withoutDaemons(signal: 'SIGTERM' | 'SIGKILL'): Fault {
  return {
    title: `all daemons ${signal === 'SIGKILL' ? 'killed' : 'stopped'} for ${absenceSeconds} s`,
    ...besideOthers,
    async cause(scene) {
      const { contender, master } = scene;
      const standbys = contender.servers.filter((server) => server !== master);
      await Promise.all(standbys.map((server) => contender.endDaemon(server, signal)));
      await contender.endDaemon(master, signal);
      await delay(absenceSeconds * 1000);
      recordStay(scene);
    },
  };
}

export const cpuLimit: Fault = {
  title: '80 queries on half a core for 30 s',
  ...alone,
  phaseMs: 0,
  async cause(scene) {
    const { contender, master } = scene;
    // Of a worker, the quota and the load need only the pid.
    const node = {
      name: master.name,
      server: master,
      worker: { pid: contender.daemonPids(master)[0] },
    } as TestNode;
    await withQuota(node, 0.5, () => withLoad([node], 'queries', 80, () => delay(30_000)));
    recordStay(scene);
  },
  repair({ master }) {
    const sql = "select pg_terminate_backend(pid) from pg_stat_activity where application_name = 'load'";
    return until('the load has ended', async () => (await master.poll(sql)).length === 0, 90_000);
  },
};
