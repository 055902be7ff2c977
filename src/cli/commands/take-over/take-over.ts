/**
 * `pgkeeper take-over`: makes the connected replica the master and only node, when all nodes are lost. It
 * promotes the server, and then rewrites the registry in one transaction. A second run continues after an
 * interruption, because the replica's worker leaves a promoted server alone until the registry lists it.
 */

import { type ConnectionOptions, conninfoOf } from '../../../cluster/connection/connection-options.js';
import { type Session, withSession } from '../../../cluster/connection/session.js';
import { sqlFailure } from '../../../cluster/connection/sql-failure.js';
import { answered, isSameNode, pollAsked } from '../../../cluster/polls/cluster-poll.js';
import type { Answered } from '../../../cluster/polls/server-poll.js';
import { epochsOfLostNodes } from '../../../core/election/repoint.js';
import { holdNames, isDrill } from '../../../core/model/types.js';
import { pollUntil } from '../../../poll-until.js';
import { requestPromotion, writeTakeOver } from '../../../postgres/voting/take-over.js';
import { confirm } from '../../../terminal/confirmation.js';
import { CommandFailure, type ExitCode, exitCodes, refused } from '../../../terminal/exit-codes.js';
import { printJson, printStderr } from '../../../terminal/output.js';
import { parseTimeout } from '../../../terminal/timeout-option.js';
import { howTo } from '../../../text/platform-advice.js';
import { disconnectDrill, drillEndLines, drillLinesOf, refuseOutwardSettings } from './drill.js';
import { type Inspection, inspectCluster } from './inspect.js';
import { formatLines, masterAlready, type Prediction, predictTakeOver } from './prediction.js';

export interface TakeOverOptions extends ConnectionOptions {
  readonly acceptDataLoss?: boolean;
  readonly drill?: boolean;
  readonly dryRun?: boolean;
  readonly yes?: boolean;
  readonly json?: boolean;
  readonly timeout: string;
}

const pollMs = 100;

export async function runTakeOver(options: TakeOverOptions): Promise<ExitCode> {
  const timeoutMs = parseTimeout(options);
  const conninfo = conninfoOf(options);
  const inspection = await withSession(conninfo, inspectCluster);
  // Within a drill, a take-over follows the usual rules.
  const drill = options.drill === true && !isDrill(inspection.registry);
  const master = masterAlready(inspection);
  refuseOtherKind(inspection, master, options.drill === true);
  if (master !== null) {
    if (options.json === true) printJson({ master, epoch: inspection.registry.epoch, changed: false });
    const isRepeated = options.drill === true && options.dryRun !== true;
    const lines = isRepeated ? await withSession(conninfo, disconnectDrill) : [];
    printStderr(`${master} is the master already${lines.length === 0 ? '; nothing was done' : ''}`);
    for (const line of lines) printStderr(line);
    return exitCodes.done;
  }
  const prediction = predictTakeOver(inspection, drill);
  for (const line of (drill ? drillLinesOf : formatLines)(prediction)) printStderr(line);
  if (options.dryRun === true && options.json === true) printJson(prediction);
  refuseLoss(prediction, options);
  if (drill) await refuseOutwardSettings(inspection, prediction);
  if (options.dryRun === true) return exitCodes.done;
  if (options.yes !== true) await confirm(prediction.replica);
  return withSession(conninfo, async (session) => {
    // The answer may have taken long, and a list of hosts may lead to another server now.
    const latest = await inspectCluster(session);
    const now = predictTakeOver(latest, drill);
    if (now.replica !== prediction.replica)
      throw refused(`the connection now leads to ${now.replica}; nothing was done`);
    refuseLoss(now, options);
    const endsAt = performance.now() + timeoutMs;
    if (!now.promoted) await promote(session, endsAt, options);
    const epoch = await rewriteRegistry(session, drill ? { inspection: latest, outlook: now } : null);
    if (options.json === true) printJson({ ...now, master: now.replica, epoch, changed: true });
    printStderr(`${now.replica} is the master and the only node, in epoch ${epoch}`);
    if (drill) for (const line of await disconnectDrill(session)) printStderr(line);
    await awaitWorker(session, now.replica, endsAt);
    printStderr(
      'The other replicas follow by themselves. To restore automatic failover, run for two of them: pgkeeper make-node NAME',
    );
    if (drill) for (const line of await drillEndLines(session, now)) printStderr(line);
    return exitCodes.done;
  });
}

function refuseOtherKind({ registry }: Inspection, master: string | null, drill: boolean): void {
  if (isDrill(registry) && !drill)
    throw refused('this server belongs to a drill, which cannot replace the first site', [
      'Take over on a replica that is not in the drill. To go on with the drill, add --drill.',
    ]);
  if (master !== null && drill && !isDrill(registry))
    throw refused(`${master} is a master, and not that of a drill`, [
      'If its take-over was meant as a drill, run at the first site: pgkeeper del-replica NAME, for each of its servers.',
    ]);
}

function refuseLoss({ replica, ahead: [best] }: Prediction, options: TakeOverOptions): void {
  if (best === undefined || options.acceptDataLoss === true) return;
  throw refused(`${best} has more WAL than ${replica}`, [
    `Run pgkeeper take-over on ${best} instead. To give up that WAL, add --accept-data-loss.`,
  ]);
}

/** Returns the first poll that `isDone` accepts, or null at `endsAt`. */
async function waitForServer(
  session: Session,
  endsAt: number,
  isDone: (own: Answered) => boolean,
): Promise<Answered | null> {
  return pollUntil({ everyMs: pollMs, timeoutMs: endsAt - performance.now() }, async () => {
    const own = await pollAsked(session);
    return isDone(own) && own;
  });
}

function rethrow(error: unknown): never {
  throw sqlFailure(error);
}

async function promote(session: Session, endsAt: number, options: TakeOverOptions): Promise<void> {
  await requestPromotion(session.client).catch(rethrow);
  if ((await waitForServer(session, endsAt, ({ observation }) => !observation.inRecovery)) !== null) return;
  throw new CommandFailure(exitCodes.timeout, `the promotion has not finished within ${options.timeout}`, [
    'The server first replays all its WAL, and the promotion goes on. Run this command again to complete the take-over.',
  ]);
}

/**
 * Inspects the cluster again, because the promotion has replayed the rest of the WAL, and because somebody may have
 * promoted another replica at the same time. A drill does not wait for that: its followers return to the first site
 * after a few seconds without the new cluster state.
 */
async function rewriteRegistry(
  session: Session,
  drill: { readonly inspection: Inspection; readonly outlook: Prediction } | null,
): Promise<number> {
  try {
    const inspection = drill?.inspection ?? (await inspectCluster(session));
    const { replica, followers } = drill?.outlook ?? predictTakeOver(inspection);
    const epoch = highestEpochOf(inspection) + epochsOfLostNodes;
    await writeTakeOver(session.client, replica, epoch, followers);
    return epoch;
  } catch (error) {
    const { exitCode, message, hints } = sqlFailure(error);
    throw new CommandFailure(exitCode, message, [
      ...hints,
      'This server is promoted and accepts writes, but the take-over is not complete. Run this command again, or stop the server.',
    ]);
  }
}

function highestEpochOf({ registry, voters, replicas }: Inspection): number {
  const seen = [...voters, ...replicas].flatMap((server) => answered(server)?.observation ?? []);
  return Math.max(registry.epoch, ...seen.flatMap(({ registry, ballot }) => [registry?.epoch ?? 0, ballot]));
}

/** The take-over is complete at this point, so a missing worker only causes a warning. */
async function awaitWorker(session: Session, name: string, endsAt: number): Promise<void> {
  const stateOf = ({ workers }: Answered) => workers.findLast((worker) => isSameNode(worker, name))?.state;
  const leads = (own: Answered) =>
    stateOf(own)?.role === 'master' && own.voteHolder !== null && own.observation.names !== holdNames;
  const own = await waitForServer(session, endsAt, (poll) => leads(poll) || stateOf(poll) === undefined);
  if (own === null)
    printStderr(
      `warning: the worker of ${name} has not taken up the master's role yet; see pgkeeper status and its log`,
    );
  else if (!leads(own))
    printStderr(`warning: no worker runs beside ${name}; start it: ${howTo('enable-worker')}`);
  else if (own.observation.names !== '')
    printStderr(
      `warning: synchronous_standby_names is '${own.observation.names}' on ${name}, so commits may wait for now`,
    );
}
