/** Pauses the cluster, and waits until the pause is in force. */

import { pauseOf } from '../../core/model/plan.js';
import { readUntil } from '../../poll-until.js';
import { CommandFailure, exitCodes } from '../../terminal/exit-codes.js';
import { formatDuration } from '../../text/duration.js';
import { callSqlFunction } from '../connection/call.js';
import type { Session } from '../connection/session.js';
import { answered, pollCluster } from '../polls/cluster-poll.js';
import { readWorkerActivity, untilWorkerHasPolled } from '../polls/master-worker-polls.js';
import { requireLease } from './require-lease.js';

const pollMs = 100;

/**
 * Counts the voters that have stored the pause. It is in force on a majority: every election then sees it.
 */
async function knownTo(session: Session): Promise<{ readonly knows: number; readonly voters: number }> {
  const cluster = await pollCluster(session);
  if (cluster === null) return { knows: 0, voters: 0 };
  const { voters } = cluster.registry;
  const knowing = cluster.nodes.filter(
    (node) =>
      voters.some(({ name }) => name === node.voter.name) &&
      pauseOf(answered(node)?.observation.registry ?? null) !== null,
  );
  return { knows: knowing.length, voters: voters.length };
}

export interface Paused {
  readonly changed: boolean;
  readonly known_to: number;
  readonly voters: number;
  /** The master's worker was seen to act on the pause. */
  readonly confirmed: boolean;
}

/** `session` is on the master. */
export async function pauseCluster(session: Session, timeoutMs: number): Promise<Paused> {
  // Only a worker with the lease stands the guard down. If that guard killed the master, no node would replace it.
  await requireLease(session, 'pause');
  const changed = await callSqlFunction(session.client, 'select pgkeeper.pause() as done');
  const isStored = ({ knows, voters }: Awaited<ReturnType<typeof knownTo>>): boolean => knows * 2 > voters;
  const { knows, voters } = await readUntil({ everyMs: pollMs, timeoutMs }, () => knownTo(session), isStored);
  if (!isStored({ knows, voters }))
    throw new CommandFailure(
      exitCodes.timeout,
      `the pause is written, but only ${knows} of ${voters} voters have stored it after ${formatDuration(timeoutMs)}`,
      [
        'The pause takes effect once a majority has stored it. pgkeeper status shows which voters are missing.',
      ],
    );
  // Until the worker has acted on the pause, its guard would kill the master if the worker stopped.
  const confirmed = await untilWorkerHasPolled(() => readWorkerActivity(session.client)).catch(() => false);
  return { changed, known_to: knows, voters, confirmed };
}
