/**
 * A smart shutdown refuses new sessions, and waits for the open ones. Outside a pause, this job makes that of a
 * master a fast one. On every other server it ends the worker's own sessions. The core sees an ordinary stop.
 */

import { existsSync } from 'node:fs';
import { access } from 'node:fs/promises';
import { join } from 'node:path';
import type pg from 'pg';
import { memoize } from '../../core/formats/memoize.js';
import { pauseOf } from '../../core/model/plan.js';
import type { Note } from '../../core/model/reasons.js';
import type { Registry } from '../../core/model/types.js';
import type { NodeView } from '../../core/node-view.js';
import type { Next, WithSession } from '../../jobs/scheduler.js';
import { ConninfoError, parseTarget, queryWithTimeout, withClient } from '../../postgres/client/connect.js';
import { addressKeyOf, leaveServer } from '../../postgres/client/open-sessions.js';
import { ShutdownProbe } from '../../postgres/client/shutdown-probe.js';
import { registryOf, registrySql } from '../../postgres/voting/observation.js';
import { consumersOf } from '../../process/clean-stop.js';
import { FileChange } from '../../process/file-change.js';
import type { KnownNode } from '../../process/known-nodes.js';
import { pidFilePath } from '../../process/pid-file.js';
import { stoppingPostmaster } from '../../process/postmaster.js';
import { signalProcess } from '../../process/processes.js';
import { endLogicalWalSenders } from '../../process/terminate.js';
import type { Settings } from '../../settings/settings.js';
import type { Worker } from '../../worker/worker.js';

/** The shares of shutdown_timeout after which the shutdown becomes fast, and immediate. The rest is for the election. */
const fastShare = 1 / 6;
const immediateShare = 2 / 3;
const timeoutMs = 1000;
const stepMs = 300;
/** A file system may fail to report a change. */
const watchedMs = 10_000;

const clientsSql = `select from pg_stat_activity
  where backend_type = 'client backend' and application_name !~ '^(pgk|pgkw|pgkeeper)( |$)' limit 1`;

export interface ShutdownWatchOptions {
  readonly nodeName: string;
  readonly ownConninfo: string;
  readonly dataDirectory: string;
  readonly worker: Worker;
  readonly settings: () => Pick<Settings, 'shutdownTimeoutMs'>;
  readonly nodes: () => readonly KnownNode[];
  readonly note: (note: Note) => void;
  /** Asks for a call of `run`. */
  readonly wake: () => void;
  /** `forNewClients` may give another view now. */
  readonly onChange: () => void;
}

interface Shutdown {
  readonly pid: number;
  readonly since: number;
  /** postmaster.pid does not show the mode. Only in a smart shutdown does a session still answer. */
  mode: 'unknown' | 'smart' | 'fast' | 'immediate';
  consumers: readonly number[];
}

export class ShutdownWatch {
  readonly #options: ShutdownWatchOptions;
  readonly #probe = new ShutdownProbe();
  readonly #pidFile: FileChange;
  #shutdown: Shutdown | null = null;

  constructor(options: ShutdownWatchOptions) {
    this.#options = options;
    this.#pidFile = new FileChange(pidFilePath(options.dataDirectory), options.wake);
  }

  stop(): void {
    this.#pidFile.stop();
  }

  /** A server that shuts down offers nothing to a new client. */
  forNewClients(view: NodeView): NodeView {
    // The server may be back before the next run.
    const isOver = this.#shutdown === null || !existsSync(`/proc/${this.#shutdown.pid}`);
    return isOver
      ? view
      : { ...view, isPrimary: false, hasSteppedDown: true, isReplica: false, server: null };
  }

  /** A worker leaves its own server when that shuts down. So only the servers without a worker cost a login. */
  probeOthers(): Next {
    const { ownConninfo, worker } = this.#options;
    this.#probe.run([ownConninfo, ...worker.conninfosWithWorker()].flatMap(addressesOf));
    return 'idle';
  }

  async run(withSession: WithSession): Promise<Next> {
    const pid = await stoppingPostmaster(this.#options.dataDirectory);
    if (pid === null) this.#shutdown = null;
    else if (this.#shutdown?.pid === pid) await this.#advance(this.#shutdown, withSession);
    else this.#shutdown = { pid, since: performance.now(), mode: 'unknown', consumers: [] };
    this.#options.onChange();
    if (pid !== null) return stepMs;
    if (this.#pidFile.isWatched) return watchedMs;
    // The read has shown that the disk answers. The file is read again, since it may have changed before the watch began.
    return this.#pidFile.start() ? 0 : 'idle';
  }

  async #advance(shutdown: Shutdown, withSession: WithSession): Promise<void> {
    if (shutdown.mode === 'fast' || shutdown.mode === 'immediate') return this.#finish(shutdown);
    const { worker, note } = this.#options;
    const role = await this.#role();
    const clients = worker.view().server === null ? undefined : await withSession(hasClients);
    if (shutdown.mode === 'unknown' && clients !== undefined) {
      shutdown.mode = 'smart';
      note({ code: 'smart-shutdown', details: { action: actions[role] } });
    }
    if (role === 'other') return this.#leave(shutdown);
    // The clients of a paused master may need its lease for their commits.
    if (role === 'paused-master') return clients === true ? undefined : this.#leave(shutdown);
    if (clients !== false && !this.#hasUsed(shutdown, fastShare)) return;
    // The worker may have started, or lost its session, during a smart shutdown. A fast one ignores the signal.
    if (shutdown.mode === 'unknown') return this.#signal(shutdown, 'SIGINT');
    shutdown.consumers = (await withSession((client) => consumersOf(client, timeoutMs))) ?? [];
    await this.#escalate(shutdown, 'fast');
  }

  /** A fast shutdown still waits for logical consumers, for silent standbys and for archive_command. */
  async #finish(shutdown: Shutdown): Promise<void> {
    const { dataDirectory, worker } = this.#options;
    if (shutdown.mode === 'fast' && this.#hasUsed(shutdown, immediateShare) && worker.isReplaceable())
      await this.#escalate(shutdown, 'immediate');
    else await endLogicalWalSenders(dataDirectory, shutdown.consumers);
  }

  #hasUsed({ since }: Shutdown, share: number): boolean {
    return performance.now() - since >= share * this.#options.settings().shutdownTimeoutMs;
  }

  async #escalate(shutdown: Shutdown, mode: 'fast' | 'immediate'): Promise<void> {
    await this.#signal(shutdown, mode === 'fast' ? 'SIGINT' : 'SIGQUIT');
    shutdown.mode = mode;
    const forMs = Math.round(performance.now() - shutdown.since);
    this.#options.note({ code: 'shutdown-escalated', details: { mode, forMs } });
  }

  /** The server may have been restarted during the last query. */
  async #signal({ pid }: Shutdown, signal: NodeJS.Signals): Promise<void> {
    if ((await stoppingPostmaster(this.#options.dataDirectory)) === pid) signalProcess(pid, signal);
  }

  #leave({ since }: Shutdown): void {
    const { ownConninfo, nodeName, worker } = this.#options;
    for (const address of [ownConninfo, worker.conninfoOf(nodeName) ?? ownConninfo].flatMap(addressesOf))
      leaveServer(address, since);
  }

  async #role(): Promise<keyof typeof actions> {
    const { dataDirectory, nodeName, worker } = this.#options;
    const isStandby = await access(join(dataDirectory, 'standby.signal')).then(
      () => true,
      () => false,
    );
    if (isStandby || worker.isIdle()) return 'other';
    const registry = worker.registry ?? (await this.#askOthers());
    if (registry === null || !registry.nodes.some(({ name }) => name === nodeName)) return 'other';
    return pauseOf(registry) === null ? 'master' : 'paused-master';
  }

  /** A worker that starts during the shutdown cannot read its own server's cluster state. */
  async #askOthers(): Promise<Registry | null> {
    const { nodes, nodeName } = this.#options;
    const others = nodes().filter(({ name }) => name !== nodeName);
    const found = (await Promise.all(others.map(readRegistry))).filter((registry) => registry !== null);
    return found.sort((a, b) => b.epoch - a.epoch || b.version - a.version)[0] ?? null;
  }
}

const actions = {
  master: 'the worker keeps the lease, and will make it a fast one',
  'paused-master': 'the cluster is paused, so it waits for its clients; pg_ctl stop -m fast ends that',
  other: 'the workers end their own sessions there',
} as const;

/** Empty for a conninfo with which no session can have been opened. */
const addressesOf = memoize((conninfo): readonly string[] => {
  try {
    return [addressKeyOf(parseTarget(conninfo))];
  } catch (error) {
    if (error instanceof ConninfoError) return [];
    throw error;
  }
});

async function hasClients(client: pg.Client): Promise<boolean> {
  return (await queryWithTimeout(client, clientsSql, [], timeoutMs)).rows.length > 0;
}

function readRegistry({ conninfo }: KnownNode): Promise<Registry | null> {
  return withClient(
    conninfo,
    { applicationName: 'pgkeeper probe', connectTimeoutMs: timeoutMs },
    async (client) => {
      const { rows } = await queryWithTimeout(client, `select ${registrySql} as registry`, [], timeoutMs);
      return registryOf(rows[0].registry);
    },
  ).catch(() => null);
}
