/** `pgkeeper rebuild`: asks the worker of a standby or replica for a fresh copy, and shows the progress. */

import { setTimeout as delay } from 'node:timers/promises';
import { callSqlFunction } from '../../cluster/connection/call.js';
import { type ConnectionOptions, conninfoOf } from '../../cluster/connection/connection-options.js';
import { type Session, withReusedSession } from '../../cluster/connection/session.js';
import { forecastOf } from '../../cluster/diagnosis/forecast/forecast.js';
import { rebuildProblem, serverObservation } from '../../cluster/diagnosis/moves/rebuild.js';
import { type ClusterPoll, nodeOf, pollWithReplicas } from '../../cluster/polls/cluster-poll.js';
import { onMaster } from '../../cluster/polls/on-master.js';
import { pollFromAnywhere } from '../../cluster/polls/server-down.js';
import { overflowProblem } from '../../cluster/requests/restart/overflow.js';
import { pollUntil } from '../../poll-until.js';
import { type RebuildReport, readRebuild } from '../../postgres/registry/rebuilds.js';
import { askForPreview, parsePreview, type RebuildPreview } from '../../postgres/reports/rebuild-preview.js';
import { findMaster } from '../../process/known-nodes.js';
import { confirm } from '../../terminal/confirmation.js';
import { CommandFailure, type ExitCode, exitCodes, refused } from '../../terminal/exit-codes.js';
import { printJson, printStderr } from '../../terminal/output.js';
import { parseTimeout } from '../../terminal/timeout-option.js';

export interface RebuildOptions extends ConnectionOptions {
  readonly yes?: boolean;
  readonly dryRun?: boolean;
  readonly timeout: string;
  readonly json?: boolean;
}

const pollMs = 500;
/** A worker looks for the question every 3 s. */
const previewTimeoutMs = 15_000;

export async function runRebuild(node: string, options: RebuildOptions): Promise<ExitCode> {
  const timeoutMs = parseTimeout(options);
  const given = conninfoOf(options);
  const { cluster, notes } = await pollFromAnywhere(given);
  if (cluster === null) throw refused('no node is registered');
  const { master } = cluster.registry;
  // The local server may be the one that cannot start.
  const conninfo = notes.length === 0 ? given : (nodeOf(cluster, master)?.voter.conninfo ?? given);
  const { source, preview } = await onMaster(conninfo, async (session) => {
    await callSqlFunction(session.client, 'select pgkeeper.check_rebuild($1)', [node]);
    const problem = rebuildProblem(cluster, node);
    if (problem !== null) throw refused(`${node} is not rebuilt: ${problem}`);
    const preview = await previewOn(session, node, Math.min(timeoutMs, previewTimeoutMs));
    printStderr(
      `The worker of ${node} stops its server, and replaces its data by a fresh copy of ${master}. WAL that ${master} lacks is set aside.`,
    );
    printStderr(previewText(node, preview));
    if (serverObservation(cluster, node)?.isDelayed === true)
      printStderr(`warning: ${node} is delayed, and loses the past that it holds`);
    const others = { ...cluster, nodes: cluster.nodes.filter(({ voter }) => voter.name !== node) };
    if (forecastOf(others).would_promote === null)
      printStderr(`warning: no other node can become master until ${node} is back`);
    const overflow = await overflowProblem({ on: (_master, work) => work(session.client) }, cluster);
    if (overflow !== null)
      printStderr(`warning: ${node} may stay closed after the copy, because ${overflow}`);
    if (options.dryRun === true) return { source: null, preview };
    if (options.yes !== true) await confirm(node);
    await callSqlFunction(session.client, 'select pgkeeper.rebuild($1) as done', [node]);
    return { source: session.conninfo, preview };
  });
  const detail = source === null ? null : await follow(new MasterReader(source, cluster), node, timeoutMs);
  printStderr(detail === null ? 'dry run: nothing was changed' : `${node} streams again (${detail})`);
  if (options.json === true)
    printJson({ node, master, dry_run: source === null, detail, old_data: preview?.oldData ?? null });
  return exitCodes.done;
}

function notRebuilt(node: string, state: RebuildReport['state'], detail: string): CommandFailure {
  return new CommandFailure(
    state === 'refused' ? exitCodes.refused : exitCodes.failed,
    `${node} is not rebuilt: ${detail}`,
  );
}

/** Throws if that node's worker would not make the copy. Null if its plan is unknown. */
async function previewOn(
  { client }: Session,
  node: string,
  timeoutMs: number,
): Promise<RebuildPreview | null> {
  const answer = await askForPreview(client, node, timeoutMs);
  if (answer !== null && answer.verdict !== 'ready') throw notRebuilt(node, answer.verdict, answer.detail);
  return answer && parsePreview(answer.detail);
}

function previewText(node: string, preview: RebuildPreview | null): string {
  switch (preview?.oldData) {
    case 'kept':
      return `The old data of ${node} are kept beside the copy.`;
    case 'removed-after':
      return `The old data of ${node} stay until the copy is complete.`;
    case 'removed-first':
      return `warning: the old data of ${node} are deleted first, because ${preview.why}. Intact data go only after a full read of the master, during which ${node} is out of service. If the copy then fails, ${node} is empty`;
    default:
      return `warning: the directories and the free space of ${node} are not checked, because its worker gave no plan; it may be busy. It may still refuse, or delete the old data first`;
  }
}

/** Reads on the master, also after a switchover. */
class MasterReader {
  #conninfo: string;
  readonly #cluster: ClusterPoll;

  constructor(conninfo: string, cluster: ClusterPoll) {
    this.#conninfo = conninfo;
    this.#cluster = cluster;
  }

  async read<T>(work: (session: Session) => Promise<T>): Promise<T | null> {
    try {
      return await withReusedSession(this.#conninfo, work);
    } catch {
      const nodes = this.#cluster.registry.nodes.filter(({ kind }) => kind === 'node');
      this.#conninfo = (await findMaster(nodes, '').catch(() => null))?.conninfo ?? this.#conninfo;
      return null;
    }
  }
}

/** Returns the worker's description of the copy, once the server streams. */
async function follow(master: MasterReader, node: string, timeoutMs: number): Promise<string> {
  const { state, detail } = await awaitOutcome(master, node, timeoutMs);
  if (state === 'expired')
    throw new CommandFailure(
      exitCodes.timeout,
      `the request has expired: the worker of ${node} is silent, or the master has changed`,
      ['See pgkeeper status.'],
    );
  if (state !== 'done') throw notRebuilt(node, state, detail);
  let position = '';
  const streams = await pollUntil({ progress: () => position, timeoutMs, everyMs: pollMs }, async () => {
    const cluster = await master.read(pollWithReplicas);
    const seen = cluster && serverObservation(cluster, node);
    position = String(seen?.replayed);
    return seen?.walReceiver?.status === 'streaming' || seen?.isDelayed === true;
  });
  if (streams === null)
    throw new CommandFailure(exitCodes.timeout, `${node} has its copy, but does not stream yet`, [
      'See pgkeeper status.',
    ]);
  return detail;
}

/** A copy has no time limit while its worker reports. */
async function awaitOutcome(master: MasterReader, node: string, timeoutMs: number): Promise<RebuildReport> {
  let shown = '';
  for (let readAt = performance.now(); performance.now() - readAt < timeoutMs; await delay(pollMs)) {
    const report = await master.read(({ client }) => readRebuild(client, node));
    if (report === null) continue;
    if (report.state !== 'asked' && report.state !== 'running') return report;
    readAt = performance.now();
    if (report.detail !== shown) printStderr(`${node}: ${report.detail}`);
    shown = report.detail;
  }
  throw new CommandFailure(exitCodes.timeout, 'no master shows the request any more', [
    'The copy may go on. See pgkeeper status.',
  ]);
}
