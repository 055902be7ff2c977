/** Servers that are not what the registry says: unknown, writable beside the master, or under another name. Pure. */
import { howTo } from '../../../text/platform-advice.js';
import type { ClusterPoll } from '../../polls/cluster-poll.js';
import { answered, answeringNodes, masterOf } from '../../polls/cluster-poll.js';
import type { Finding } from '../finding.js';
import { about, condition, findingOf, nodeFinding, problemOf } from '../finding.js';
import { setAddressAdvice } from '../new-address-advice.js';

const unregistered = condition('unregistered', 'warning', 'registry', 'none', ['status', 'explain']);
const secondWritable = condition('second-writable', 'problem', 'streaming', 'polled');
/** `check` asks those servers itself. */
const formerMaster = condition('former-master-runs', 'warning', 'take-over', 'none', ['status', 'explain']);

export const formerMasterFix =
  'keep clients away from it, stop the workers and servers of the removed nodes, and save its commits (docs/zones.md, "The way back")';

export function formerMasterText(name: string, address: string): string {
  return `${name} was removed as lost, but answers as master at ${address}: what it commits never reaches this cluster`;
}

export function identityFindings(cluster: ClusterPoll): readonly Finding[] {
  return [
    ...strangerFindings(cluster),
    ...writableFindings(cluster),
    ...formerMasterFindings(cluster),
    ...nameFindings(cluster),
  ];
}

function formerMasterFindings(cluster: ClusterPoll): readonly Finding[] {
  const found = masterOf(cluster)?.logins?.formerMaster;
  return found === undefined
    ? []
    : [findingOf(formerMaster, null, formerMasterText(found.name, found.address), formerMasterFix)];
}

function strangerFindings({ stranger }: ClusterPoll): readonly Finding[] {
  if (stranger === undefined || stranger === null) return [];
  const { name, removedAt: at, hasWorker, isWritable } = stranger;
  const removal = at === null ? '' : ` (removed at ${at})`;
  const writes = isWritable ? '. It accepts writes that the cluster will never have: stop it' : '';
  const worker = hasWorker ? 'Its worker still runs but only watches' : 'No worker manages it';
  const text = `the connected server, ${name}, is not a node of this cluster${removal}${writes}. It has no vote and is never promoted. ${worker}`;
  return [findingOf(unregistered, name, text, hasWorker ? `stop it: ${howTo('disable-worker')}` : null)];
}

function writableFindings(cluster: ClusterPoll): readonly Finding[] {
  const { master, epoch } = cluster.registry;
  // Without a master, this is how every promotion looks until its epoch is written.
  const kind = masterOf(cluster) === null ? { ...secondWritable, level: 'warning' as const } : secondWritable;
  const text = `is writable, but ${master} is the master of epoch ${epoch}`;
  const fix = 'if this lasts, keep clients away from that server and read the log of its worker';
  return answeringNodes(cluster)
    .filter(({ voter, poll }) => voter.name !== master && !poll.observation.inRecovery)
    .map(({ voter }) => nodeFinding(kind, voter.name, text, fix));
}

/** pg_keeper.node_name of each server must be its registered name. */
function nameFindings(cluster: ClusterPoll): readonly Finding[] {
  return cluster.nodes.flatMap((node) => {
    const poll = answered(node);
    const { name, kind } = node.voter;
    if (poll === null || kind !== 'node' || poll.observation.nodeName === name) return [];
    const fix = `in postgresql.conf of ${name}: pg_keeper.node_name = '${name.replaceAll("'", "''")}'; then SELECT pg_reload_conf();`;
    return poll.observation.nodeName === null
      ? [
          about(
            'warning',
            name,
            'node_name',
            'pg_keeper.node_name is not set in its configuration files; its worker must get it as --node-name',
            fix,
          ),
        ]
      : [
          problemOf(
            'maybe-election',
            name,
            'node_name',
            `pg_keeper.node_name is '${poll.observation.nodeName}' there, but it is registered as "${name}"`,
            cluster.nodes.some(({ voter }) => voter.name === poll.observation.nodeName)
              ? `its conninfo leads to the server of ${poll.observation.nodeName}: ${setAddressAdvice}; if it does not, ${fix}`
              : fix,
          ),
        ];
  });
}
