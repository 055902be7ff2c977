/**
 * `pgkeeper switchover`: asks the master's worker to hand over, and follows the request across the change of
 * master. It then waits for the former master, so that the next command on that host finds a running server.
 */

import { conninfoOf } from '../../../cluster/connection/connection-options.js';
import { answerTimeoutMs } from '../../../cluster/connection/session.js';
import { sqlFailure } from '../../../cluster/connection/sql-failure.js';
import { pollAsked } from '../../../cluster/polls/cluster-poll.js';
import { onMaster } from '../../../cluster/polls/on-master.js';
import { pollPools } from '../../../cluster/polls/pool-poll.js';
import { requireLease } from '../../../cluster/requests/require-lease.js';
import {
  type RequestRow,
  switchoverQuery,
  untilFinished,
  withoutRepeatedReasons,
} from '../../../cluster/requests/switchover-request.js';
import { verifyPools } from '../../../cluster/requests/verify-pools.js';
import { WarmingLines } from '../../../cluster/requests/warming-lines.js';
import { replicaNamed } from '../../../core/model/replicas.js';
import { queryWithTimeout } from '../../../postgres/client/connect.js';
import { wholeConninfo } from '../../../postgres/client/node-address.js';
import { CommandFailure, type ExitCode, exitCodes, wrongUsage } from '../../../terminal/exit-codes.js';
import { printJson, printStderr } from '../../../terminal/output.js';
import { parseTimeout } from '../../../terminal/timeout-option.js';
import { unknownNode } from '../../../terminal/unknown-node.js';
import { replaceMasterAdvice } from '../../../text/lease-advice.js';
import { awaitWorkers, dryRunSwitchover, type SwitchoverOptions } from './dry-run.js';
import {
  backLine,
  type FormerMaster,
  failedStartLine,
  waitForFormerMaster,
  warnOfNextStart,
} from './former-master.js';
import { checkLosses } from './losses.js';
import { poolWarnings } from './pools.js';

interface NodeRow extends FormerMaster {
  readonly is_master: boolean;
}

/** The node named by the argument or by --candidate, which is Patroni's spelling. Null if neither is given. */
export function requestedTarget(argument: string | undefined, candidate: string | undefined): string | null {
  if (argument !== undefined && candidate !== undefined && argument !== candidate)
    throw wrongUsage(`two targets were given, ${argument} and --candidate ${candidate}: give only one`);
  return argument ?? candidate ?? null;
}

export async function runSwitchover(
  argument: string | undefined,
  options: SwitchoverOptions,
): Promise<ExitCode> {
  const target = requestedTarget(argument, options.candidate);
  const timeoutMs = parseTimeout(options);
  if (options.dryRun === true) return dryRunSwitchover(target, options);
  const until = performance.now() + timeoutMs;
  const { id, nodes, master, warnings, pools } = await onMaster(conninfoOf(options), async (session) => {
    const { client, conninfo } = session;
    await requireLease(session, 'switchover', replaceMasterAdvice);
    const [losses, ofStart] = await Promise.all([
      checkLosses(conninfo, target, timeoutMs, options.acceptDataLoss === true),
      warnOfNextStart(conninfo, timeoutMs / 4),
      // The master's worker judges the request, so a failed poll is no reason to hold it back.
      awaitWorkers(session, target).catch(() => null),
    ]);
    const pools = await pollPools(conninfo).catch(() => []);
    const ofPools = await poolWarnings(pools, conninfo);
    for (const text of ofPools) printStderr(`warning: ${text}`);
    const warnings = [...losses, ...ofStart, ...ofPools];
    try {
      const ask = async (text: string, values: readonly unknown[] = []) =>
        (await queryWithTimeout(client, text, values, answerTimeoutMs(until))).rows;
      const [asked] = await ask(...switchoverQuery(target, until - performance.now(), options));
      const nodes: readonly NodeRow[] = await ask(
        'select name, conninfo, is_master from pgkeeper.node_info order by seqno',
      );
      const whole = nodes.map((node) => ({ ...node, conninfo: wholeConninfo(node.conninfo) }));
      return { id: Number((asked as { id: number }).id), nodes: whole, master: conninfo, warnings, pools };
    } catch (error) {
      const registry =
        (await pollAsked({ client, conninfo }).catch(() => null))?.observation.registry ?? null;
      if (target !== null && replicaNamed(registry, target) !== undefined)
        throw unknownNode(registry, target);
      throw sqlFailure(error);
    }
  });
  const stopTelling = tellIfInterrupted(id);
  printStderr(`request ${id}: switchover to ${target ?? 'the best node'}`);
  const others = nodes.map(({ conninfo }) => conninfo);
  const request = await untilFinished(
    [...new Set([master, conninfoOf(options), ...others])],
    id,
    until - performance.now(),
    printStderr,
    new WarmingLines(printStderr),
  );
  stopTelling();
  if (request?.state === 'done') {
    printStderr(withoutRepeatedReasons(request.reason));
    warnings.push(...(await verifyPools(pools, master, request.target)));
  }
  return finish(request, id, options, nodes, until, warnings);
}

/** On Ctrl-C, says that the request keeps running, and then lets the signal end the process. */
function tellIfInterrupted(id: number): () => void {
  const tell = () => {
    printStderr(`\nrequest ${id} keeps running; SELECT * FROM pgkeeper.requests shows its state`);
    process.kill(process.pid, 'SIGINT');
  };
  process.once('SIGINT', tell);
  return () => process.off('SIGINT', tell);
}

async function finish(
  request: RequestRow | null,
  id: number,
  options: SwitchoverOptions,
  nodes: readonly NodeRow[],
  until: number,
  warnings: readonly string[],
): Promise<ExitCode> {
  if (request === null) {
    throw new CommandFailure(exitCodes.timeout, `request ${id} is not finished after ${options.timeout}`, [
      'The request keeps running. pgkeeper status shows it while it is open, and pgkeeper events shows the result.',
    ]);
  }
  const { target, state } = request;
  const reason = withoutRepeatedReasons(request.reason);
  const done = state === 'done';
  const former = nodes.find((node) => node.is_master);
  const successor = nodes.find(({ name }) => name === target);
  const former_master = done && former !== undefined ? await waitFor(former, successor, until) : null;
  if (options.json === true)
    printJson({
      request: id,
      target,
      state,
      reason,
      ...(former_master === null ? {} : { former_master }),
      ...(warnings.length === 0 ? {} : { warnings }),
    });
  if (done) return exitCodes.done;
  const code =
    state === 'refused' ? exitCodes.refused : state === 'timed-out' ? exitCodes.timeout : exitCodes.failed;
  throw new CommandFailure(code, `switchover ${state}: ${reason}`, [
    'pgkeeper switchover --dry-run shows every check; pgkeeper events shows what happened.',
  ]);
}

/** Waits for the former master. The switchover has succeeded whether or not that server comes back. */
async function waitFor(former: FormerMaster, successor: NodeRow | undefined, until: number): Promise<object> {
  const found = await waitForFormerMaster(former, until - performance.now());
  const failure =
    found.back || successor === undefined ? null : await failedStartLine(former.name, successor.conninfo);
  printStderr(failure ?? backLine(found));
  return { name: former.name, back: found.back };
}
