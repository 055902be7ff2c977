/** Refuses a proxy at an address from which a server admits clients without a password. */

import type pg from 'pg';
import type { Session } from '../../cluster/connection/session.js';
import { answered, type ClusterPoll } from '../../cluster/polls/cluster-poll.js';
import { loginOnMaster } from '../../cluster/polls/master-login.js';
import { parseTarget } from '../../postgres/client/connect.js';
import { refused } from '../../terminal/exit-codes.js';
import { printStderr } from '../../terminal/output.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { lendingFix, lendingsOf, lendingText } from '../files/lending-rules.js';
import { readRules, serverRulesOf } from '../files/server-rules.js';

async function lendingTexts(
  client: pg.Client,
  conninfo: string,
  sources: readonly string[],
  node: string,
): Promise<readonly string[]> {
  const server = await serverRulesOf(await readRules(client), parseTarget(conninfo).host);
  return lendingsOf(server, sources).map((one) => `- on ${node}, ${lendingText(one)}`);
}

function refuseAny(texts: readonly string[]): void {
  if (texts.length > 0)
    throw refused('everybody who reaches this proxy could log in without a password', [
      ...texts,
      `In pg_hba.conf, or with pgkeeper hba for a shared rule, ${lendingFix}. Then repeat this command.`,
    ]);
}

/** For `init` and `join`, before they change anything. `node` names the session's server in the message. */
export async function refuseLendingServer(
  { client, conninfo }: Session,
  node: string,
  source: string,
): Promise<void> {
  refuseAny(await lendingTexts(client, conninfo, [source], node));
}

/** Each server has a pg_hba.conf of its own, and the read port leads to all of them. */
export async function refuseLendingCluster(
  session: Session,
  cluster: ClusterPoll,
  sources: readonly string[],
): Promise<void> {
  const ofOther = async (name: string, conninfo: string): Promise<readonly string[]> => {
    const { client } = await loginOnMaster(session, conninfo);
    return lendingTexts(client, conninfo, sources, name).finally(() => client.end());
  };
  const unread = (name: string, why: string): readonly string[] => {
    printStderr(`warning: the client rules of ${name} were not examined (${why}); run pgkeeper check later`);
    return [];
  };
  const texts: string[] = [];
  for (const node of [...cluster.nodes, ...(cluster.replicas ?? [])]) {
    const { kind, name, conninfo } = node.voter;
    if (kind === 'witness') continue;
    if (name === cluster.asked) texts.push(...(await lendingTexts(session.client, conninfo, sources, name)));
    else if (answered(node) === null) unread(name, 'it does not answer');
    else
      texts.push(...(await ofOther(name, conninfo).catch((error) => unread(name, maskedMessageOf(error)))));
  }
  refuseAny(texts);
}
