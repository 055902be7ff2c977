/** What the commands that add or remove a node, a witness or a replica check and report. */

import type pg from 'pg';
import { registeredConninfoProblem } from '../../core/formats/conninfo-rules.js';
import { configuredStandbyNamesSql } from '../../postgres/client/file-settings.js';
import { nodeNameProblem } from '../../settings/check.js';
import { CommandFailure, type ExitCode, exitCodes, wrongUsage } from '../../terminal/exit-codes.js';
import { printJson, printStderr } from '../../terminal/output.js';
import type { ConnectionOptions } from '../connection/connection-options.js';
import type { Session } from '../connection/session.js';
import { missingPermitText } from '../diagnosis/prerequisites/worker-grace.js';
import { leavingWarnings } from '../diagnosis/subjects/frozen-slots.js';
import { type ClusterPoll, pollCluster } from '../polls/cluster-poll.js';
import { tryLogicalPoll } from '../polls/logical-poll.js';
import type { Waited } from './vote-wait.js';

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

export function checkNewServer(kind: VoterKind | 'replica', name: string, conninfo: string): void {
  const problem = nodeNameProblem(name);
  if (problem !== null) throw wrongUsage(`${kind} name "${name}" ${problem}`);
  if (conninfo.trim() === '') throw wrongUsage('the conninfo must not be empty');
  const unusable = registeredConninfoProblem(conninfo);
  if (unusable !== null) throw wrongUsage(`the conninfo of the ${kind}: ${unusable}`);
}

/** A function sends a NOTICE when it has to wait, and a WARNING if the node has no worker. */
export function showNotices(client: pg.Client): void {
  client.on('notice', ({ code, message = '', hint }) => {
    // SQLSTATE class 01 is a warning. The severity is translated, so it cannot be compared.
    printStderr(code?.startsWith('01') ? `warning: ${message}` : message);
    if (hint !== undefined) printStderr(hint);
  });
}

/** Call it after a change of the voters. That is done, so a failed poll does not fail the command. */
export async function warnOfMissingPermit(session: Session, polled?: ClusterPoll): Promise<void> {
  const cluster = polled ?? (await pollCluster(session).catch(() => null));
  if (cluster === null) return;
  // A role that may not read the files gets the answer for auto_sync.
  const files = await session.client.query(configuredStandbyNamesSql('pg_file_settings')).catch(() => null);
  const text = missingPermitText(cluster, (files?.rows.length ?? 0) > 0);
  if (text !== null) printStderr(`warning: ${text}`);
}

export async function warnOfLeftSlots({ client }: Session, node: string): Promise<void> {
  for (const text of leavingWarnings(await tryLogicalPoll(client), [node])) printStderr(`warning: ${text}`);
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

export function finish(
  outcome: Outcome,
  waited: Waited,
  options: NodeOptions,
  what = outcome.registered ? 'registered' : 'removed',
): ExitCode {
  if (options.json === true) printJson(outcome);
  const effect = outcome.registered ? 'has a vote' : 'has no vote any more';
  if (waited === 'done') printStderr(`${outcome.node} is ${what} and ${effect}`);
  else if (waited === 'not-waited') printStderr(`${outcome.node} is ${what}`);
  else if (waited === 'no-worker')
    printStderr(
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
