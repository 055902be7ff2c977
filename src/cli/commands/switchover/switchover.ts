/**
 * `pgkeeper switchover`: asks the master's worker to hand over, and follows the request across the change of
 * master. It then waits for the former master, so that the next command on that host finds a running server.
 */

import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';
import { replicaNamed } from '../../../core/model/replicas.js';
import { discardClient, openClient, queryWithDeadline } from '../../../postgres/client/connect.js';
import { wholeConninfo } from '../../../postgres/client/node-address.js';
import { pollAsked, pollCluster } from '../../cluster/cluster-poll.js';
import { onMaster } from '../../cluster/on-master.js';
import { conninfoOf } from '../../connection/connection-options.js';
import { answerBoundMs, withSession } from '../../connection/session.js';
import { sqlFailure } from '../../connection/sql-failure.js';
import { CommandFailure, type ExitCode, exitCodes } from '../../terminal/exit-codes.js';
import { printJson, say } from '../../terminal/output.js';
import { timeoutOf } from '../../terminal/timeout-option.js';
import { unknownNode } from '../../terminal/unknown-node.js';
import { clientWarnings } from './client-rules.js';
import { backLine, type FormerMaster, untilBack } from './former-master.js';
import { warnOfLostSlots } from './logical-slots.js';
import { rehearsalOf, rehearse, type SwitchoverOptions } from './rehearsal.js';

export interface RequestRow {
  readonly id: number;
  readonly target: string | null;
  readonly state: string;
  readonly reason: string;
}

interface NodeRow extends FormerMaster {
  readonly is_master: boolean;
}

/** The node named by the argument or by --candidate, which is Patroni's spelling. Null if neither is given. */
export function requestedTarget(argument: string | undefined, candidate: string | undefined): string | null {
  if (argument !== undefined && candidate !== undefined && argument !== candidate)
    throw new CommandFailure(
      exitCodes.usage,
      `two targets were given, ${argument} and --candidate ${candidate}: give only one`,
    );
  return argument ?? candidate ?? null;
}

export async function runSwitchover(
  argument: string | undefined,
  options: SwitchoverOptions,
): Promise<ExitCode> {
  const target = requestedTarget(argument, options.candidate);
  const timeoutMs = timeoutOf(options);
  if (options.dryRun === true) return rehearse(target, options);
  const until = performance.now() + timeoutMs;
  const { id, nodes, master, warnings } = await onMaster(conninfoOf(options), async (session) => {
    const { client, conninfo } = session;
    const warnings = [
      ...(await warnOfLostClients(conninfo, target)),
      ...(await warnOfLostSlots(session, target, timeoutMs)),
    ];
    try {
      const ask = async (text: string, values: readonly unknown[] = []) =>
        (await queryWithDeadline(client, text, values, answerBoundMs(until))).rows;
      const [asked] = await ask('select pgkeeper.switchover($1) as id', [target]);
      const nodes: readonly NodeRow[] = await ask(
        'select name, conninfo, is_master from pgkeeper.node_info order by seqno',
      );
      const whole = nodes.map((node) => ({ ...node, conninfo: wholeConninfo(node.conninfo) }));
      return { id: Number((asked as { id: string }).id), nodes: whole, master: conninfo, warnings };
    } catch (error) {
      const registry =
        (await pollAsked({ client, conninfo }).catch(() => null))?.observation.registry ?? null;
      if (target !== null && replicaNamed(registry, target) !== undefined)
        throw unknownNode(registry, target);
      throw sqlFailure(error);
    }
  });
  const stopTelling = tellIfInterrupted(id);
  say(`request ${id}: switchover to ${target ?? 'the best node'}`);
  const others = nodes.map(({ conninfo }) => conninfo);
  const request = await untilFinished(
    [...new Set([master, conninfoOf(options), ...others])],
    id,
    until - performance.now(),
  );
  stopTelling();
  return finish(request, id, options, nodes.find((node) => node.is_master) ?? null, until, warnings);
}

/** Returns the warnings that it has printed. A role that may only request a switchover gets none. */
async function warnOfLostClients(conninfo: string, target: string | null): Promise<readonly string[]> {
  // A poll that times out closes its session, and the request still needs the command's.
  const cluster = await withSession(conninfo, pollCluster).catch(() => null);
  const warnings =
    cluster === null ? [] : await clientWarnings(cluster, target ?? rehearsalOf(cluster, null).target);
  for (const text of warnings) say(`warning: ${text}`);
  return warnings;
}

/** On Ctrl-C, says that the request keeps running, and then lets the signal end the process. */
function tellIfInterrupted(id: number): () => void {
  const tell = () => {
    say(`\nrequest ${id} keeps running; SELECT * FROM pgkeeper.requests shows its state`);
    process.kill(process.pid, 'SIGINT');
  };
  process.once('SIGINT', tell);
  return () => process.off('SIGINT', tell);
}

const pollMs = 100;
/** The timeout for connecting and for each query. When it expires, the next server is tried. */
const silentMs = 2000;

/** Polls the request on whichever server is master. Returns null if it has not finished in time. */
export async function untilFinished(
  conninfos: readonly string[],
  id: number,
  timeoutMs: number,
  tell: (line: string) => void = say,
): Promise<RequestRow | null> {
  const until = performance.now() + timeoutMs;
  let session: pg.Client | null = null;
  let place = 0;
  let said = '';
  try {
    while (performance.now() < until) {
      try {
        session ??= await openClient(conninfos[place] ?? '', {
          applicationName: 'pgkeeper',
          connectTimeoutMs: silentMs,
        });
        const request = await readRequest(session, id, Math.min(silentMs, answerBoundMs(until)));
        if (request !== null && request.state !== said) {
          said = request.state;
          if (!isFinished(said)) tell(`${said}: ${request.reason || 'the worker has not started on it yet'}`);
        }
        if (request !== null && isFinished(request.state)) return request;
        if (request !== null) {
          await delay(pollMs);
          continue;
        }
      } catch {
        // This server is stopped or still starting: try the next one.
      }
      if (session !== null) discardClient(session);
      session = null;
      place = (place + 1) % conninfos.length;
      await delay(pollMs / 2);
    }
    return null;
  } finally {
    if (session !== null) discardClient(session);
  }
}

function isFinished(state: string): boolean {
  return /^(done|failed|refused|timed-out)$/.test(state);
}

/** Returns null on a standby, whose copy of the request may be stale. */
async function readRequest(client: pg.Client, id: number, deadlineMs: number): Promise<RequestRow | null> {
  const sql = `select id::int as id, target, state, reason from pgkeeper.requests where id = $1 and not pg_is_in_recovery()`;
  const [row] = (await queryWithDeadline(client, sql, [id], deadlineMs)).rows as RequestRow[];
  return row ?? null;
}

async function finish(
  request: RequestRow | null,
  id: number,
  options: SwitchoverOptions,
  former: FormerMaster | null,
  until: number,
  warnings: readonly string[],
): Promise<ExitCode> {
  if (request === null) {
    throw new CommandFailure(exitCodes.timeout, `request ${id} is not finished after ${options.timeout}`, [
      'The request keeps running. pgkeeper status shows it while it is open, and pgkeeper events shows the result.',
    ]);
  }
  const { target, state } = request;
  const reason = saidOnce(request.reason);
  const done = state === 'done';
  if (done) say(reason);
  const former_master = done && former !== null ? await waitFor(former, until) : null;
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

/**
 * Removes repeated reasons. Without a target, a reason that applies to all standbys is given once for each.
 */
export function saidOnce(reason: string): string {
  return [...new Set(reason.split('; '))].join('; ');
}

/** Waits for the former master. The switchover has succeeded whether or not that server comes back. */
async function waitFor(former: FormerMaster, until: number): Promise<object> {
  const found = await untilBack(former, until - performance.now());
  say(backLine(found));
  return { name: former.name, back: found.back };
}
