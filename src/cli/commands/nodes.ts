/**
 * `pgkeeper add-node`, `del-node`, `add-witness` and `del-witness`. Each calls the registry's function, and
 * then waits until the master's worker has changed the voters. Only then does the node or witness gain or
 * lose its vote.
 */

import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';
import { registeredConninfoProblem } from '../../core/formats/conninfo-rules.js';
import { queryWithDeadline } from '../../postgres/client/connect.js';
import { classifyFailure } from '../../postgres/client/failure.js';
import { nodeNameProblem } from '../../settings/check.js';
import { pollCluster } from '../cluster/cluster-poll.js';
import { strictWaitOf } from '../cluster/durability.js';
import { leavingWarnings, tryLogicalPoll } from '../cluster/frozen-slots.js';
import { onMaster } from '../cluster/on-master.js';
import { twoNodesText } from '../cluster/quorum.js';
import { call } from '../connection/call.js';
import { type ConnectionOptions, conninfoOf } from '../connection/connection-options.js';
import { answerBoundMs, type Session } from '../connection/session.js';
import { sqlFailure } from '../connection/sql-failure.js';
import { CommandFailure, type ExitCode, exitCodes } from '../terminal/exit-codes.js';
import { printJson, say } from '../terminal/output.js';
import { timeoutOf } from '../terminal/timeout-option.js';
import { type PasswordOptions, registerWithPrompt, withPasswordOfFile } from './new-voter-password.js';

export interface NodeOptions extends ConnectionOptions {
  readonly json?: boolean;
  /** false with --no-wait. */
  readonly wait: boolean;
  readonly timeout: string;
}

interface Outcome {
  readonly node: string;
  readonly registered: boolean;
  readonly voting: boolean;
}

export type VoterKind = 'node' | 'witness';

export async function runAdd(
  kind: VoterKind,
  name: string,
  given: string,
  options: NodeOptions & PasswordOptions,
): Promise<ExitCode> {
  checkNewServer(kind, name, given);
  const conninfo = withPasswordOfFile(given, options);
  const timeoutMs = timeoutOf(options);
  const add = async ({ client }: Session): Promise<ExitCode> => {
    showNotices(client);
    await registerWithPrompt(name, conninfo, options, (whole) =>
      call(client, `select pgkeeper.add_${kind}($1, $2) as done`, [name, whole]),
    );
    const waited = options.wait ? await waitForVote(client, name, true, timeoutMs) : 'not-waited';
    return finish({ node: name, registered: true, voting: waited === 'done' }, waited, options);
  };
  // A new standby is not registered yet. add_node refuses a server that does not stream from the master.
  return onMaster(conninfoOf(options), add, { allowsUnregistered: kind === 'node' });
}

export function checkNewServer(kind: VoterKind | 'replica', name: string, conninfo: string): void {
  const problem = nodeNameProblem(name);
  if (problem !== null) throw new CommandFailure(exitCodes.usage, `${kind} name "${name}" ${problem}`);
  if (conninfo.trim() === '') throw new CommandFailure(exitCodes.usage, 'the conninfo must not be empty');
  const unusable = registeredConninfoProblem(conninfo);
  if (unusable !== null)
    throw new CommandFailure(exitCodes.usage, `the conninfo of the ${kind}: ${unusable}`);
}

/** A function sends a NOTICE when it has to wait, and a WARNING if the node has no worker. */
export function showNotices(client: pg.Client): void {
  client.on('notice', ({ code, message = '', hint }) => {
    // SQLSTATE class 01 is a warning. The severity is translated, so it cannot be compared.
    say(code?.startsWith('01') ? `warning: ${message}` : message);
    if (hint !== undefined) say(hint);
  });
}

export interface DelNodeOptions extends NodeOptions {
  readonly seqno?: string;
}

export async function runDelNode(name: string | undefined, options: DelNodeOptions): Promise<ExitCode> {
  if ((name === undefined) === (options.seqno === undefined))
    throw new CommandFailure(exitCodes.usage, 'give the name of the node, or its number with --seqno');
  if (options.seqno !== undefined && !/^\d{1,9}$/.test(options.seqno))
    throw new CommandFailure(exitCodes.usage, `--seqno ${options.seqno}: not a number`);
  const timeoutMs = timeoutOf(options);
  return onMaster(conninfoOf(options), async (session) => {
    const { client } = session;
    const node = name ?? (await nameOf(client, Number(options.seqno)));
    const removed =
      node !== undefined && (await call(client, 'select pgkeeper.del_node($1::text) as done', [node]));
    if (!removed || node === undefined) {
      const wanted = name ?? `seqno ${options.seqno}`;
      throw new CommandFailure(exitCodes.usage, `no node is registered as ${wanted}`, [
        await otherKindHint(client, node),
      ]);
    }
    const waited = options.wait ? await waitForVote(client, node, false, timeoutMs) : 'not-waited';
    const code = finish({ node, registered: false, voting: waited !== 'done' }, waited, options);
    await warnAfterRemoval(session);
    await warnOfLeftSlots(session, node);
    return code;
  });
}

export async function runDelWitness(name: string, options: NodeOptions): Promise<ExitCode> {
  const timeoutMs = timeoutOf(options);
  return onMaster(conninfoOf(options), async (session) => {
    const { client } = session;
    if (!(await call(client, 'select pgkeeper.del_witness($1) as done', [name])))
      throw new CommandFailure(exitCodes.usage, `no witness is registered as ${name}`, [
        await otherKindHint(client, name),
      ]);
    const waited = options.wait ? await waitForVote(client, name, false, timeoutMs) : 'not-waited';
    const code = finish({ node: name, registered: false, voting: waited !== 'done' }, waited, options);
    await warnAfterRemoval(session);
    const { rows } = await client.query<{ id: string }>(
      'select system_identifier::text as id from pg_control_system()',
    );
    say(
      `the witness still has a copy of the conninfos; to remove it, run there: DELETE FROM pgkeeper_witness.kept WHERE system_identifier = '${rows[0]?.id}'`,
    );
    return code;
  });
}

/** The voter is already removed at this point, so a failed poll does not fail the command. */
export async function warnAfterRemoval(session: Session): Promise<void> {
  const cluster = await pollCluster(session).catch(() => null);
  if (cluster === null) return;
  const text = twoNodesText(cluster);
  if (text !== null) say(`warning: ${text} (pgkeeper add-witness NAME CONNINFO)`);
  const wait = strictWaitOf(cluster);
  if (wait !== null) say(`warning: ${wait.text}; ${wait.mend}`);
}

export async function warnOfLeftSlots({ client }: Session, node: string): Promise<void> {
  for (const text of leavingWarnings(await tryLogicalPoll(client), [node])) say(`warning: ${text}`);
}

/** Points to another del- command if the name belongs to another kind of server. */
export async function otherKindHint(client: pg.Client, name: string | undefined): Promise<string> {
  const { rows } = await client.query<{ kind: string }>(
    `select case when n ->> 'name' = $1 then n ->> 'kind' else 'replica' end as kind
     from pgkeeper.cluster_state c, jsonb_array_elements(c.nodes) n
     where n ->> 'name' = $1 or n -> 'replicas' @> jsonb_build_array(jsonb_build_object('name', $1::text))`,
    [name],
  );
  const other = rows[0]?.kind;
  if (other !== undefined) return `${name} is a ${other}: pgkeeper del-${other} ${name}`;
  return 'pgkeeper status lists the registered nodes and witnesses.';
}

async function nameOf(client: pg.Client, seqno: number): Promise<string | undefined> {
  try {
    const { rows } = await client.query<{ name: string }>(
      'select name from pgkeeper.node_info where seqno = $1',
      [seqno],
    );
    return rows[0]?.name;
  } catch (error) {
    throw sqlFailure(error);
  }
}

export type Waited = 'done' | 'no-worker' | 'timeout' | 'not-waited';

const pollMs = 50;
/** A running worker is visible within this time. If none is, nothing will apply the change. */
const workerBoundMs = 2000;

/**
 * Waits until the master's worker, which changes one voter at a time, has added or removed this one. The
 * worker is recognised by the application_name of its local session, which PostgreSQL cuts at 63 bytes.
 */
export async function waitForVote(
  client: pg.Client,
  node: string,
  wanted: boolean,
  timeoutMs: number,
): Promise<Waited> {
  const started = performance.now();
  for (;;) {
    const row = await pollVote(client, node, answerBoundMs(started + timeoutMs));
    if (row === 'silent') return 'timeout';
    const waitedMs = performance.now() - started;
    if ((row?.votes === true) === wanted) return 'done';
    if (row?.worker !== true && waitedMs > Math.min(workerBoundMs, timeoutMs)) return 'no-worker';
    if (waitedMs > timeoutMs) return 'timeout';
    await delay(pollMs);
  }
}

interface VoteRow {
  readonly votes: boolean;
  readonly worker: boolean;
}

async function pollVote(
  client: pg.Client,
  node: string,
  deadlineMs: number,
): Promise<VoteRow | undefined | 'silent'> {
  const sql = `select exists (select from jsonb_array_elements(c.voters) v where v ->> 'name' = $1) as votes,
       exists (select from pg_stat_activity a where a.application_name like 'pgk master:%'
         and a.application_name = left('pgk ' || split_part(a.application_name, ' ', 2) || ' ' || c.master, 63)) as worker
     from pgkeeper.cluster_state c`;
  try {
    return (await queryWithDeadline(client, sql, [node], deadlineMs)).rows[0] as VoteRow | undefined;
  } catch (error) {
    if (classifyFailure(error).kind === 'timeout') return 'silent';
    throw error;
  }
}

export function finish(
  outcome: Outcome,
  waited: Waited,
  options: NodeOptions,
  what = outcome.registered ? 'registered' : 'removed',
): ExitCode {
  if (options.json === true) printJson(outcome);
  const effect = outcome.registered ? 'has a vote' : 'has no vote any more';
  if (waited === 'done') say(`${outcome.node} is ${what} and ${effect}`);
  else if (waited === 'not-waited') say(`${outcome.node} is ${what}`);
  else if (waited === 'no-worker')
    say(
      `${outcome.node} is ${what}; this takes effect once a worker runs beside the master (pgkeeper worker)`,
    );
  else {
    throw new CommandFailure(
      exitCodes.timeout,
      `${outcome.node} is ${what}, but the master's worker has not applied the change within ${options.timeout}`,
      ['See pgkeeper status and the log of that worker; there is no need to repeat this command.'],
    );
  }
  return exitCodes.done;
}
