/** Whether the voters can form a majority after a loss, and whether the master holds one. Pure. */

import { areTwoNodes } from '../../../core/lease/two-nodes.js';
import type { ClusterPoll } from '../../polls/cluster-poll.js';
import { answerOf, workerStateOf } from '../../polls/cluster-poll.js';
import { mixedQuorum, votesOfMaster } from '../../polls/quorum.js';
import type { Finding, Level, View } from '../finding.js';
import { about, condition, findingOf, problemOf } from '../finding.js';
import { lapseOf } from './master-lease.js';

const everywhere: readonly View[] = ['status', 'check', 'explain'];
export const twoNodes = condition('two-nodes', 'warning', 'quorum', 'none', everywhere);
export const twoStrictNodes = condition('two-strict-nodes', 'problem', 'quorum', 'polled', everywhere);

export function quorumFindings(cluster: ClusterPoll): readonly Finding[] {
  return [...modeFindings(cluster), ...sizeFindings(cluster), ...leaseFindings(cluster)];
}

function modeFindings(cluster: ClusterPoll): readonly Finding[] {
  const mixed = mixedQuorum(cluster);
  const sameMode = 'give every node the same mode: pgkeeper set pg_keeper.quorum=strict, or =auto';
  const third = 'add a third node or a witness (pgkeeper add-witness NAME CONNINFO)';
  if (!areTwoNodes(cluster.registry.voters))
    return mixed === null ? [] : [problemOf('none', null, 'quorum', mixed, sameMode)];
  if (mixed !== null)
    return [findingOf(twoStrictNodes, null, `${mixed}, but the other node may not`, `${sameMode}; ${third}`)];
  if (votesOfMaster(cluster).needed === 2) {
    const text =
      'two nodes without a witness and quorum = strict: if either node fails, there is no majority and writes stop';
    return [findingOf(twoStrictNodes, null, text, third)];
  }
  const text =
    'two nodes without a witness: no majority is possible, so a network split can result in two masters and lost data';
  return [
    findingOf(
      twoNodes,
      null,
      text,
      `${third}, and until then run: pgkeeper set pg_keeper.fencing_command=COMMAND`,
    ),
  ];
}

function sizeFindings(cluster: ClusterPoll): readonly Finding[] {
  const { voters, needed } = votesOfMaster(cluster);
  const report = (level: Level, text: string, fix: string): readonly Finding[] => [
    findingOf(condition('quorum', level, 'quorum', 'polled', ['check']), null, text, fix),
  ];
  if (voters === 1)
    return report(
      'problem',
      'there is only one voter: no node could take over',
      'run pgkeeper join on the other hosts, or register their standbys: pgkeeper add-node NAME CONNINFO',
    );
  if (voters === 2 && cluster.registry.voters.some(({ kind }) => kind === 'witness'))
    return report(
      'problem',
      'one node and a witness: if the witness is lost, the node stops taking writes, and no other node could take over',
      'register a standby: pgkeeper add-node NAME CONNINFO; or remove the witness',
    );
  if (voters > 2 && voters % 2 === 0)
    return report(
      'warning',
      `${voters} voters tolerate the loss of only ${voters - needed}, the same as ${voters - 1} voters`,
      'an odd number of voters is better: add a witness, or remove one',
    );
  return [];
}

function leaseFindings(cluster: ClusterPoll): readonly Finding[] {
  if (lapseOf(cluster) !== null) return [];
  const { master } = cluster.registry;
  const { voters, needed, held } = votesOfMaster(cluster);
  const holds = `${master ?? 'the master'} holds ${held} of ${voters} votes`;
  const unknown = cluster.registry.voters
    .map(({ name }) => name)
    .filter((name) => answerOf(cluster, name) === null);
  const unseen = unknown.length === 0 ? '' : ` (unknown: ${unknown.join(', ')})`;
  if (held >= needed) return [about('ok', null, 'lease', `${holds}${unseen}, ${needed} needed`)];
  if (workerStateOf(cluster, master ?? '') === null) return [];
  if (held + unknown.length >= needed) {
    const text = `whether ${master} holds the ${needed} votes that it needs is unknown: this command got no session on ${unknown.join(', ')}`;
    return [about('warning', null, 'lease', text)];
  }
  return [
    problemOf('none', null, 'lease', `${holds}${unseen}, and needs ${needed}`, 'see the log of its worker'),
  ];
}
