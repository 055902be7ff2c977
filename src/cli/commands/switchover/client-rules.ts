/** Names the master's client rules whose clients the target of a switchover would refuse. */
import { keywordOf } from '../../../core/formats/conninfo.js';
import type { Voter } from '../../../core/model/types.js';
import { withClient } from '../../../postgres/client/connect.js';
import { readFileRules, readMemberships } from '../../../postgres/registry/hba.js';
import { rulesWithLostClients } from '../../../settings/hba/lost-clients.js';
import type { Login, Surroundings } from '../../../settings/hba/matching.js';
import { placeText, type Rule, ruleOfRow, ruleText } from '../../../settings/hba/rules.js';
import { answered, type ClusterPoll, serverPollDeadlineMs } from '../../cluster/cluster-poll.js';

const mostShown = 5;

interface ServerRules {
  readonly rules: readonly Rule[];
  readonly memberships: Surroundings['memberships'];
}

/** Null if the rules cannot be read. That must not stop a switchover. */
function rulesOf({ conninfo }: Voter): Promise<ServerRules | null> {
  const options = { applicationName: 'pgkeeper', connectTimeoutMs: serverPollDeadlineMs };
  return withClient(conninfo, options, async (client) => ({
    rules: (await readFileRules(client)).rules.map((row) => ruleOfRow(row, placeText(row))),
    memberships: await readMemberships(client),
  })).catch(() => null);
}

/** Returns one warning, or none. */
export async function clientWarnings(
  cluster: ClusterPoll,
  target: string | null,
): Promise<readonly string[]> {
  const [master, next] = [cluster.registry.master, target].map((name) =>
    cluster.nodes.find(
      (node) => node.voter.name === name && node.voter.kind === 'node' && answered(node) !== null,
    ),
  );
  if (master === undefined || next === undefined || master === next) return [];
  const [before, after] = await Promise.all([rulesOf(master.voter), rulesOf(next.voter)]);
  if (before === null || after === null) return [];
  const major = Math.floor((answered(master)?.serverVersion ?? 0) / 10_000);
  const around = { major, memberships: before.memberships, interfaces: null };
  // The lines for workers and standbys may name other hosts on each node. `check` tries those logins.
  const workers = keywordOf(master.voter.conninfo, 'user');
  const isClient = ({ user, database }: Login): boolean => database !== null && user !== workers;
  const lost = rulesWithLostClients(before.rules, after.rules, around, isClient).map(
    (rule) => `"${ruleText(rule)}"`,
  );
  if (lost.length === 0) return [];
  const more = lost.length > mostShown ? ` and ${lost.length - mostShown} more` : '';
  return [
    `pg_hba.conf of ${target} would refuse clients that ${master.voter.name} admits by ${lost.slice(0, mostShown).join(', ')}${more}; to give every node the same rules: pgkeeper hba --file FILE`,
  ];
}
