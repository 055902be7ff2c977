/**
 * For commands that write. On a standby, they report which node is the master, or what to do if there is
 * none.
 */
import { secretKeywords, withKeywords } from '../../core/formats/conninfo.js';
import { failureText } from '../connection/failure-text.js';
import { ownCall } from '../connection/server-owner.js';
import { type Session, withSession } from '../connection/session.js';
import { shellWord } from '../terminal/command-advice.js';
import { CommandFailure, exitCodes } from '../terminal/exit-codes.js';
import { type ClusterPoll, pollCluster } from './cluster-poll.js';

/**
 * The end of the error of pgkeeper.refuse_on_standby. That function knows only what the standby has replayed,
 * so the cluster is polled for the current master.
 */
const refusal = /: this server is a standby$/;

/** Like withSession, for work that only the master can do. */
export function onMaster<T>(conninfo: string, run: (session: Session) => Promise<T>): Promise<T> {
  return withSession(conninfo, async (session) => {
    try {
      return await run(session);
    } catch (error) {
      if (!(error instanceof CommandFailure) || !refusal.test(error.message)) throw error;
      const cluster = await pollCluster(session).catch(() => null);
      throw cluster === null ? error : notOnStandby(cluster, ownCall().command);
    }
  });
}

export function notOnStandby({ registry, nodes }: ClusterPoll, command: string): CommandFailure {
  const last = nodes.find(({ voter }) => voter.name === registry.master);
  if (last?.poll.kind === 'answered' && !last.poll.observation.inRecovery) {
    const conninfo = withoutSecrets(last.voter.conninfo);
    return new CommandFailure(
      exitCodes.refused,
      `run this on the master, which is "${last.voter.name}": this server is a standby`,
      [`From here: pgkeeper ${command} ... -d ${shellWord(conninfo)}`],
    );
  }
  const why =
    last?.poll.kind === 'silent' ? `does not answer (${failureText(last.poll.failure)})` : 'is a standby now';
  return new CommandFailure(
    exitCodes.refused,
    `no master is reachable from this host: the last master, ${registry.master}, ${why}`,
    [
      'pgkeeper explain shows which node would be promoted, and what blocks it.',
      'If the missing nodes are permanently lost: pgkeeper failover NODE',
    ],
  );
}

function withoutSecrets(conninfo: string): string {
  return withKeywords(conninfo, Object.fromEntries(secretKeywords.map((keyword) => [keyword, null])));
}
