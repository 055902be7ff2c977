/** Checks each server's client rules: none may admit a proxy's clients without a password, and each name must exist. */

import { about, type Finding, problemOf } from '../cluster/diagnosis/finding.js';
import { unreadFinding } from '../cluster/diagnosis/unread.js';
import { answered, type ClusterPoll } from '../cluster/polls/cluster-poll.js';
import { readFailureOf } from '../cluster/polls/read-failure.js';
import { factsSession } from '../cluster/polls/server-facts.js';
import { readRegisteredPools } from '../cluster/requests/rules/pool-logins.js';
import { parseTarget } from '../postgres/client/connect.js';
import { withReusedClient } from '../postgres/client/reused-sessions.js';
import { readServerFile } from '../postgres/registry/cluster-settings.js';
import { addressesIn, addressListName, parseAddressList } from '../proxy/files/address-list.js';
import { admitsByAddress, lendingFix, lendingsOf, lendingText } from '../proxy/files/lending-rules.js';
import { readRules, serverRulesOf } from '../proxy/files/server-rules.js';
import { addressesOfPool } from '../settings/hba/known-logins.js';
import { readKnownNames, unknownNameTexts } from '../settings/hba/unknown-names.js';

export async function clientRuleFindings(cluster: ClusterPoll): Promise<readonly Finding[]> {
  const servers = [...cluster.nodes, ...(cluster.replicas ?? [])].filter(
    (node) => node.voter.kind !== 'witness' && answered(node) !== null,
  );
  const found = servers.map(({ voter: { name, conninfo } }) =>
    findingsOf(name, conninfo).catch((error: unknown) => [
      unreadFinding({ node: name, what: 'the client rules', ...readFailureOf(error) }),
    ]),
  );
  return (await Promise.all(found)).flat();
}

function findingsOf(node: string, conninfo: string): Promise<readonly Finding[]> {
  return withReusedClient(conninfo, factsSession, async (client) => {
    const rules = await readRules(client);
    const unknown = unknownNameTexts(rules, await readKnownNames(client)).map((text) =>
      about('warning', node, 'rule names', text, 'correct or remove the name, or create what it names'),
    );
    if (!rules.some(admitsByAddress)) return unknown;
    const list = parseAddressList((await readServerFile(client, addressListName)) ?? '');
    const pools = await Promise.all((await readRegisteredPools(client)).consoles.map(addressesOfPool));
    const server = await serverRulesOf(rules, parseTarget(conninfo).host);
    const texts = lendingsOf(server, [...addressesIn(list), ...pools.flat()]).map(lendingText);
    if (texts.length === 0) return unknown;
    // A worker keeps one fault for each node and topic.
    return [problemOf('none', node, 'proxy logins', texts.join('; '), lendingFix), ...unknown];
  });
}
