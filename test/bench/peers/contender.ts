/** What the comparison needs from a cluster of three nodes, whichever tool runs it. */
import type { TestServer } from '../../../src/testbed/server.js';

export const contenderNames = ['pgkeeper', 'Patroni, default timers', 'Patroni, tightest timers'] as const;
export type ContenderName = (typeof contenderNames)[number];

export interface Contender {
  readonly name: ContenderName;
  readonly servers: readonly TestServer[];
  /** The time between two checks of a daemon. */
  readonly periodMs: number;
  readonly etcdPids: readonly number[];
  /** The running daemon of that node first, and then the processes that it keeps beside the server. */
  daemonPids(server: TestServer): readonly number[];
  /** Sends SIGTERM or SIGKILL to the daemon alone, and waits for its exit. */
  endDaemon(server: TestServer, signal: 'SIGTERM' | 'SIGKILL'): Promise<void>;
  startMissingDaemons(): void;
  /** The tool chooses the successor. */
  switchover(master: TestServer): Promise<void>;
  /** Waits until the tool is ready for the next fault, and returns the master. */
  untilReady(): Promise<TestServer>;
}

/** Like `Promise.all`, but it waits for all work even after a failure. The cleanup would miss a process that starts later. */
export async function allFinished<T>(work: readonly Promise<T>[]): Promise<T[]> {
  await Promise.allSettled(work);
  return Promise.all(work);
}
