/** `pgkeeper status`: the cluster at a glance, from any node, also from an isolated standby. */

import { setTimeout as delay } from 'node:timers/promises';
import { type ConnectionOptions, conninfoOf } from '../../../cluster/connection/connection-options.js';
import type { ClusterStatus } from '../../../cluster/diagnosis/cluster-status.js';
import type { ClusterPoll } from '../../../cluster/polls/cluster-poll.js';
import { pollFromAnywhere, pollWithFallback, printNotes } from '../../../cluster/polls/server-down.js';
import { maskConninfo } from '../../../core/formats/conninfo.js';
import { statusOf } from '../../../diagnosis/status.js';
import type { KnownNode } from '../../../process/known-nodes.js';
import { type ExitCode, exitCodes, wrongUsage } from '../../../terminal/exit-codes.js';
import { print, printJson, printStderr } from '../../../terminal/output.js';
import { wrapped } from '../../../terminal/wrapped.js';
import { parseDuration } from '../../../text/duration.js';
import { messageOf } from '../../../text/error-text.js';
import { pipeLines, terminalLines } from './table.js';

export interface StatusOptions extends ConnectionOptions {
  readonly json?: boolean;
  /** The refresh interval, or true for the default. */
  readonly watch?: true | string;
}

/** `width` is that of the terminal. Without one, returns the table that scripts parse. */
export function statusLines(status: ClusterStatus, width: number | null = null): readonly string[] {
  return width === null ? pipeLines(status) : terminalLines(status, width);
}

function terminalWidth(): number | null {
  return process.stdout.isTTY ? process.stdout.columns || 80 : null;
}

export async function runStatus(options: StatusOptions, width = terminalWidth()): Promise<ExitCode> {
  const conninfo = conninfoOf(options);
  if (options.watch !== undefined) return watch(conninfo, intervalOf(options.watch), options.json === true);
  const { cluster, notes } = await pollFromAnywhere(conninfo);
  const status = cluster === null ? null : statusOf(cluster);
  printNotes(notes);
  if (status === null) {
    if (options.json === true) printJson(emptyStatus);
    printStderr('no node is registered; on the master: pgkeeper add-node NAME CONNINFO');
    return exitCodes.done;
  }
  if (options.json === true) printJson(status);
  else print(statusLines(status, width).join('\n'));
  return notes.length === 0 ? exitCodes.done : exitCodes.cannotConnect;
}

const emptyStatus: ClusterStatus = {
  cluster_name: null,
  epoch: 0,
  master: null,
  asked: null,
  would_promote: null,
  sync: 'off',
  sync_mode: 'auto',
  zone_mode: 'auto',
  commits_in_two_zones: null,
  sync_set: { needed: 0, wished: 0, members: [] },
  pause: null,
  quorum: { voters: 0, needed: 0, held: 0 },
  nodes: [],
  replicas: [],
  warnings: [],
};

const defaultIntervalMs = 1000;
const shortestIntervalMs = 100;

function intervalOf(given: true | string): number {
  if (given === true) return defaultIntervalMs;
  const interval = parseDuration(given);
  if (interval.kind === 'problem') throw wrongUsage(`--watch: ${interval.message}`);
  if (interval.ms < shortestIntervalMs)
    throw wrongUsage(`--watch: the interval must be at least ${shortestIntervalMs}ms`);
  return interval.ms;
}

/** Refreshes until interrupted. Every refresh tries the requested server first, then the other nodes. */
async function watch(conninfo: string, intervalMs: number, json: boolean): Promise<ExitCode> {
  const interrupt = new AbortController();
  process.once('SIGINT', () => interrupt.abort());
  let others: readonly KnownNode[] = [];
  while (!interrupt.signal.aborted) {
    try {
      const { cluster, notes } = await pollWithFallback(conninfo, others);
      if (cluster !== null && notes.length === 0) others = otherNodes(cluster);
      const status = cluster === null ? null : statusOf(cluster);
      if (json) print(JSON.stringify(status ?? emptyStatus));
      else showScreen(status === null ? [...notes, 'no node is registered'] : notes, status);
    } catch (error) {
      if (json) throw error;
      showScreen([messageOf(error)], null);
    }
    await delay(intervalMs, undefined, { signal: interrupt.signal }).catch(() => undefined);
  }
  return exitCodes.done;
}

function otherNodes({ registry, asked }: ClusterPoll): readonly KnownNode[] {
  return registry.nodes.filter(({ kind, name }) => kind === 'node' && name !== asked);
}

/** On a terminal, each refresh replaces the previous one. */
function showScreen(notes: readonly string[], status: ClusterStatus | null): void {
  const width = terminalWidth();
  const shownNotes = notes
    .map(maskConninfo)
    .map((note) => (width === null ? note : wrapped(note, '  ', width)));
  const table = status === null ? [] : statusLines(status, width);
  if (width !== null) process.stdout.write('\u001b[2J\u001b[H');
  print([new Date().toISOString(), ...shownNotes, ...table, ''].join('\n'));
}
