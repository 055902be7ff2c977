/**
 * `join --from-patroni`: with synchronous_mode, the acknowledged commits may be only on members that have yet to move.
 * So failover is paused until all have moved, or until there are three voters with a synchronous standby among them.
 */

import type pg from 'pg';
import { callSqlFunction } from '../../cluster/connection/call.js';
import { sqlFailure } from '../../cluster/connection/sql-failure.js';
import { checkNewServer } from '../../cluster/requests/membership.js';
import { waitForVote } from '../../cluster/requests/vote-wait.js';
import type { Step } from '../../host/machine/plan.js';
import { pollUntil } from '../../poll-until.js';
import { CommandFailure, exitCodes } from '../../terminal/exit-codes.js';
import type { PreparedJoin } from '../join/preparation.js';
import { onPresentMaster } from '../join/source.js';
import { twoVotersLoss } from './cluster-verdict.js';

const witnessName = 'witness';

const votersSql = `select jsonb_array_length(c.voters) as voters, jsonb_array_length(c.nodes) as registered,
  p.pause <> 'off' as "isPaused",
  exists (select from pgkeeper.witness_info where name = '${witnessName}') as "hasWitness",
  c.sync_wished > 0 or current_setting('synchronous_standby_names') = '' as "knowsSyncSet"
  from pgkeeper.cluster_state c, pgkeeper.cluster_plan p`;

interface Voters {
  readonly voters: number;
  /** The nodes and witnesses, also those without a vote yet. */
  readonly registered: number;
  readonly isPaused: boolean;
  readonly hasWitness: boolean;
  /** False while commits wait only for standbys that have not joined. */
  readonly knowsSyncSet: boolean;
}

const votersOn = async (client: pg.Client): Promise<Voters> =>
  (await client.query(votersSql)).rows[0] as Voters;

export interface VoterPlan {
  readonly lost: readonly string[];
  /** These run before Patroni ends. */
  readonly before: readonly Step[];
  readonly after: readonly Step[];
  /** Valid once the steps have run. */
  readonly isPaused: () => boolean;
}

interface Move {
  /** The number of members that have yet to move. */
  readonly remaining: number;
  /** The conninfo of --witness. */
  readonly witness: string | undefined;
  /** Patroni's synchronous_mode. */
  readonly isSynchronous: boolean;
}

export async function planVoters(
  ready: PreparedJoin,
  { remaining, witness, isSynchronous }: Move,
): Promise<VoterPlan> {
  const { source, server, replica, isRegistered } = ready;
  const onMaster = <T>(work: (client: pg.Client) => Promise<T>): Promise<T> =>
    onPresentMaster(source, ({ client }) => work(client));
  const { registered, hasWitness, knowsSyncSet } = await onMaster(votersOn);
  const newWitness = hasWitness ? undefined : witness;
  if (newWitness !== undefined) await onMaster((client) => refuseUnfitWitness(client, newWitness));
  const ownVote = replica === null ? 1 : 0;
  const others = registered - (isRegistered ? ownVote : 0);
  const atEnd = others + ownVote + remaining + (newWitness === undefined ? 0 : 1);
  const pauses = isSynchronous && others === 1 && ownVote === 1 && remaining > 0;
  // The pause of a cluster that was safe already is an operator's.
  const resumes = pauses || (isSynchronous && others > 1 && !(others >= 3 && knowsSyncSet));
  let isPaused = false;
  const pause = async (client: pg.Client): Promise<void> => {
    if ((await votersOn(client)).voters === 1)
      await callSqlFunction(client, 'select pgkeeper.pause() as done');
  };
  const resume = async (client: pg.Client): Promise<void> => {
    if (remaining === 0 || (await isSafe(client))) await endPause(client, server.timeoutMs);
    isPaused = (await votersOn(client)).isPaused;
  };
  const step = (text: string, work: (client: pg.Client) => Promise<void>): Step => ({
    text,
    run: () => onMaster(work),
  });
  return {
    lost: atEnd === 2 ? [twoVotersLoss] : [],
    before: pauses
      ? [{ ...step('pause pgkeeper until the next member has moved', pause), isPreparatory: true }]
      : [],
    after: [
      ...(newWitness === undefined
        ? []
        : [step('add the witness', (client) => addWitness(client, newWitness, server.timeoutMs))]),
      ...(resumes ? [step("end pgkeeper's pause, if failover is safe now", resume)] : []),
    ],
    isPaused: () => isPaused,
  };
}

async function refuseUnfitWitness(client: pg.Client, conninfo: string): Promise<void> {
  checkNewServer('witness', witnessName, conninfo);
  await client
    .query('select pgkeeper.check_witness(pgkeeper.server_facts($1))', [conninfo])
    .catch((error: unknown) => {
      const failure = sqlFailure(error);
      throw failure instanceof CommandFailure
        ? new CommandFailure(failure.exitCode, `--witness: ${failure.message}`, failure.hints)
        : failure;
    });
}

async function addWitness(client: pg.Client, conninfo: string, timeoutMs: number): Promise<void> {
  await callSqlFunction(client, 'select pgkeeper.add_witness($1, $2) as done', [witnessName, conninfo]);
  if ((await waitForVote(client, witnessName, true, timeoutMs)) === 'timeout')
    throw new CommandFailure(exitCodes.timeout, 'the witness has no vote yet', [
      'pgkeeper status shows why.',
    ]);
}

/** The master's worker records the synchronous set within this time of a standby's vote. */
const syncSetTimeoutMs = 3000;

async function isSafe(client: pg.Client): Promise<boolean> {
  if ((await votersOn(client)).voters < 3) return false;
  const knows = async (): Promise<boolean> => (await votersOn(client)).knowsSyncSet;
  return (await pollUntil({ timeoutMs: syncSetTimeoutMs, everyMs: 100 }, knows)) === true;
}

async function endPause(client: pg.Client, timeoutMs: number): Promise<void> {
  if (!(await callSqlFunction(client, 'select pgkeeper.resume() as done'))) return;
  const hasEnded = async (): Promise<boolean> => !(await votersOn(client)).isPaused;
  if ((await pollUntil({ timeoutMs, everyMs: 50 }, hasEnded)) === null)
    throw new CommandFailure(exitCodes.timeout, 'the pause has not ended', ['pgkeeper status shows why.']);
}
