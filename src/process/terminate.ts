/** Sends SIGTERM to single processes of a server that keeps running. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { findServerProcess, type ServerProcess, scanServerProcesses, signalProcess } from './processes.js';

const walSenderTitle = /^postgres: .*\bwalsender\b/;
/** A scan of thousands of sessions must not delay the renewal of a lease. */
const processesPerTurn = 50;

/** Terminates the WAL receiver, so that the startup process reconnects with the current primary_conninfo. */
export function endWalReceiver(dataDirectory: string): Promise<void> {
  return endMatching(dataDirectory, ({ title }) => /^postgres: .*\bwalreceiver\b/.test(title));
}

export function endWalSenders(dataDirectory: string): Promise<void> {
  return endMatching(dataDirectory, ({ title }) => walSenderTitle.test(title));
}

/** A signal needs no grant, also if the standby streams as a superuser. */
export function endWalSender(dataDirectory: string, pid: number): void {
  if (walSenderTitle.test(findServerProcess(dataDirectory, pid)?.title ?? '')) signalProcess(pid, 'SIGTERM');
}

/** Terminates a child of the postmaster and the commands that it runs. Each such child leads a process group. */
export function endWithChildren(dataDirectory: string, pid: number): void {
  if (findServerProcess(dataDirectory, pid) !== null) signalProcess(-pid, 'SIGTERM');
}

/** Terminates the slot sync worker. The postmaster starts another, with the current primary_conninfo. */
export function endSlotSyncWorker(dataDirectory: string): Promise<void> {
  return endMatching(dataDirectory, ({ title }) => /^postgres: .*\bslotsync worker\s*$/.test(title));
}

/**
 * `known` has the pids that held a logical slot a moment ago. From PostgreSQL 16 on, the title also shows one
 * that has connected since: it has a database between the user and the client address.
 */
export function endLogicalWalSenders(dataDirectory: string, known: readonly number[]): Promise<void> {
  return endMatching(
    dataDirectory,
    ({ pid, title }) =>
      known.includes(pid) || /^postgres: .*\bwalsender \S+ \S.* \S+ START_REPLICATION\b/.test(title),
  );
}

async function endMatching(dataDirectory: string, matches: (one: ServerProcess) => boolean): Promise<void> {
  let count = 0;
  for (const one of scanServerProcesses(dataDirectory)) {
    if (matches(one)) signalProcess(one.pid, 'SIGTERM');
    count += 1;
    if (count % processesPerTurn === 0) await nextTurn();
  }
}
