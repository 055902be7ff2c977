/** Whether the voters can form a majority after a loss, and whether the master holds one. Pure. */

import { areTwoNodes } from '../../../core/lease/two-nodes.js';
import type { ClusterPoll } from '../../polls/cluster-poll.js';
import { answeringNodes, answerOf, workerStateOf } from '../../polls/cluster-poll.js';
import { mixedQuorum, nodesWithoutFencing, quorumsInUse, votesOfMaster } from '../../polls/quorum.js';
import type { Finding, Level, View } from '../finding.js';
import { about, condition, findingOf, problemOf } from '../finding.js';
import { lapseOf } from './master-lease.js';

const everywhere: readonly View[] = ['status', 'check', 'explain'];
export const twoNodes = condition('two-nodes', 'warning', 'quorum', 'none', everywhere);
export const twoStrictNodes = condition('two-strict-nodes', 'problem', 'quorum', 'polled', everywhere);

export function quorumFindings(cluster: ClusterPoll): readonly Finding[] {
  return [...modeFindings(cluster), ...sizeFindings(cluster), ...leaseFindings(cluster)];
}

const addThird = 'add a third node or a witness (pgkeeper add-witness NAME CONNINFO)';
const useDefault = 'pgkeeper set pg_keeper.quorum=auto';

function modeFindings(cluster: ClusterPoll): readonly Finding[] {
  const mixed = mixedQuorum(cluster);
  const modes = quorumsInUse(cluster);
  const isTwo = areTwoNodes(cluster.registry.voters);
  if (mixed !== null) {
    const fix = `give every node the same mode: ${useDefault}`;
    if (isTwo)
      return [
        findingOf(
          { ...(modes[0] === 'strict' ? twoStrictNodes : twoNodes), level: 'problem' },
          null,
          mixed,
          fix,
        ),
      ];
    // The modes differ only once two voters are left, and then only survivor is unsafe.
    return [
      modes.includes('survivor')
        ? problemOf('none', null, 'quorum', mixed, fix)
        : about('warning', null, 'quorum', mixed, fix),
    ];
  }
  if (!isTwo) return [];
  if (modes[0] === 'strict') {
    const text =
      'two nodes without a witness and quorum = strict: if either node fails, there is no majority and writes stop';
    return [findingOf(twoStrictNodes, null, text, `${addThird}, or run: ${useDefault}`)];
  }
  if (modes[0] === 'survivor') {
    const text =
      'two nodes without a witness and quorum = survivor: a network split can result in two masters and lost data';
    return [findingOf(twoNodes, null, text, `${addThird}, or run: ${useDefault}`)];
  }
  return hostLossFindings(cluster);
}

function hostLossFindings(cluster: ClusterPoll): readonly Finding[] {
  const [lacking, ...others] = nodesWithoutFencing(cluster);
  if (lacking === undefined) return [];
  const text =
    "two nodes without a witness: if the master's host is lost, writes stop until it returns or you run pgkeeper failover";
  if (others.length + 1 === answeringNodes(cluster).length)
    return [findingOf(twoNodes, null, text, `to make that automatic, ${addThird}`)];
  const fix = `set pg_keeper.fencing_command on ${lacking} too, or ${addThird}`;
  return [findingOf(twoNodes, null, `${text}, because ${lacking} has no fencing_command`, fix)];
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
