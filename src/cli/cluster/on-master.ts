/** Commands that write: pointed at a standby, they say where the master is now, or that there is none and what leads to one. */
import { secretKeywords, withKeywords } from '../../core/formats/conninfo.js';
import { failureText } from '../connection/failure-text.js';
import { ownCall } from '../connection/server-owner.js';
import { type Session, withSession } from '../connection/session.js';
import { shellWord } from '../terminal/command-advice.js';
import { CommandFailure, exitCodes } from '../terminal/exit-codes.js';
import { type ClusterPoll, pollCluster } from './cluster-poll.js';

/** As pgkeeper.refuse_on_standby ends: it knows what this standby has replayed, and nobody but the cluster knows who is master now. */
const refusal = /: this server is a standby$/;

/** As withSession, for what only the master can do. */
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
  if (last?.look.kind === 'answered' && !last.look.observation.inRecovery) {
    const conninfo = withoutSecrets(last.voter.conninfo);
    return new CommandFailure(
      exitCodes.refused,
      `run this on the master, which is "${last.voter.name}": this server is a standby`,
      [`From here: pgkeeper ${command} ... -d ${shellWord(conninfo)}`],
    );
  }
  const why =
    last?.look.kind === 'silent' ? `does not answer (${failureText(last.look.failure)})` : 'is a standby now';
  return new CommandFailure(
    exitCodes.refused,
    `there is no master now, as far as this host can see: ${registry.master}, the last one, ${why}`,
    [
      'pgkeeper explain says who would take over, and what that waits for.',
      'If it waits for what is gone for good: pgkeeper failover NODE',
    ],
  );
}

function withoutSecrets(conninfo: string): string {
  return withKeywords(conninfo, Object.fromEntries(secretKeywords.map((keyword) => [keyword, null])));
}
