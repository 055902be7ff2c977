/**
 * `pgkeeper pause` and `resume`. Each calls its SQL function. `pause` then waits until a majority of the
 * voters has stored the pause and the master's worker has acted on it. `resume` waits until the newest
 * cluster state has no pause.
 */

import { callSqlFunction } from '../../cluster/connection/call.js';
import { type ConnectionOptions, conninfoOf } from '../../cluster/connection/connection-options.js';
import { type Session, withReusedSession } from '../../cluster/connection/session.js';
import { pollCluster } from '../../cluster/polls/cluster-poll.js';
import { onMaster } from '../../cluster/polls/on-master.js';
import { pauseCluster } from '../../cluster/requests/pause.js';
import { pauseOf } from '../../core/model/plan.js';
import { pollUntil } from '../../poll-until.js';
import { CommandFailure, type ExitCode, exitCodes } from '../../terminal/exit-codes.js';
import { printJson, printStderr } from '../../terminal/output.js';
import { parseTimeout } from '../../terminal/timeout-option.js';

export interface PauseOptions extends ConnectionOptions {
  readonly json?: boolean;
  readonly timeout: string;
}

export interface ResumeOptions extends PauseOptions {
  readonly masterIsDown?: boolean;
}

const pollMs = 100;

export async function runPause(options: PauseOptions): Promise<ExitCode> {
  const timeoutMs = parseTimeout(options);
  const paused = await onMaster(conninfoOf(options), (session) => pauseCluster(session, timeoutMs));
  if (options.json === true) printJson({ paused: true, ...paused });
  printStderr(
    `${paused.changed ? 'the cluster is paused' : 'the cluster was paused already'}; ${paused.known_to} of ${paused.voters} voters have stored the pause. Automatic failover is off until pgkeeper resume`,
  );
  if (!paused.confirmed)
    printStderr(
      "warning: the master's worker was not seen to act on the pause. If it runs, see pgkeeper status before you stop it: its guard may still kill the master",
    );
  return exitCodes.done;
}

export async function runResume(options: ResumeOptions): Promise<ExitCode> {
  const timeoutMs = parseTimeout(options);
  const resume = async (session: Session): Promise<ExitCode> => {
    const changed = await callSqlFunction(session.client, 'select pgkeeper.resume($1) as done', [
      options.masterIsDown === true,
    ]);
    if (changed && !(await pollUntil({ everyMs: pollMs, timeoutMs }, () => isOver(session))))
      throw new CommandFailure(
        exitCodes.timeout,
        `the pause is not over after ${options.timeout}: only the worker of a master that holds a majority of the votes can end it`,
        ['pgkeeper status shows the votes, and pgkeeper explain shows what blocks a promotion.'],
      );

    if (options.json === true) printJson({ paused: false, changed });
    printStderr(changed ? 'the pause is over' : 'the cluster is not paused');
    return exitCodes.done;
  };
  return onMaster(conninfoOf(options), resume, { startsOnStandby: hasReplayedPause });
}

/**
 * A standby that has replayed the pause decides itself whether its master is gone. Any other standby would
 * answer that there is no pause, even if the master has one.
 */
function hasReplayedPause({ client }: Session): Promise<boolean> {
  return callSqlFunction(client, "select pause <> 'off' as done from pgkeeper.cluster_plan");
}

/**
 * Checks the newest cluster state on any node. Reconnects if the poll fails, because this session's server
 * may be restarted for a rewind when the pause ends.
 */
async function isOver(session: Session): Promise<boolean> {
  const poll = async (of: Session) => {
    const cluster = await pollCluster(of);
    return cluster !== null && pauseOf(cluster.registry) === null;
  };
  try {
    return await poll(session);
  } catch {
    return withReusedSession(session.conninfo, poll).catch(() => false);
  }
}
