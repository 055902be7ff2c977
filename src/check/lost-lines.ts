/** Reads afresh which lines the configuration files of each server have lost. */

import type { Session } from '../cluster/connection/session.js';
import type { Finding } from '../cluster/diagnosis/finding.js';
import { lostLinesFindings } from '../cluster/diagnosis/subjects/lost-lines.js';
import { unreadFinding } from '../cluster/diagnosis/unread.js';
import { answered, answeringNodes, type ClusterPoll } from '../cluster/polls/cluster-poll.js';
import { isUnexpected, readFailureOf } from '../cluster/polls/read-failure.js';
import { factsSession } from '../cluster/polls/server-facts.js';
import { withReusedClient } from '../postgres/client/reused-sessions.js';
import { readLostLines } from '../settings/lost-lines/on-server.js';

export async function lostSettingFindings(own: Session, cluster: ClusterPoll): Promise<readonly Finding[]> {
  const replicas = (cluster.replicas ?? []).filter((one) => answered(one) !== null);
  const examined = [...answeringNodes(cluster), ...replicas].map(async ({ voter: { name, conninfo } }) => {
    try {
      const lost = await (name === cluster.asked
        ? readLostLines(own.client, name)
        : withReusedClient(conninfo, factsSession, (client) => readLostLines(client, name)));
      return lostLinesFindings(name, lost, 'check');
    } catch (error) {
      const failure = readFailureOf(error);
      return isUnexpected(failure)
        ? [unreadFinding({ ...failure, node: name, what: 'the configuration files' })]
        : [];
    }
  });
  return (await Promise.all(examined)).flat();
}
