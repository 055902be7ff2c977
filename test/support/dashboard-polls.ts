/** Fake polls of clusters of different sizes, for the dashboard. */
import type { ClusterPoll } from '../../src/cluster/polls/cluster-poll.js';
import { clusterOf, type NodeChanges, voterOf } from './cluster-polls.js';

/** The first name is the master. A name that begins with "witness" is a witness. */
export function pollOf(
  names: readonly string[],
  changes: Readonly<Record<string, NodeChanges>> = {},
): ClusterPoll {
  const voters = names.map((name, index) => ({
    ...voterOf(name, index + 1, name.startsWith('witness') ? 'witness' : 'node'),
    conninfo: `host=10.0.0.${index + 1} port=5432 password=hunter2`,
  }));
  const [master = '', ...standbys] = voters.filter(({ kind }) => kind === 'node').map(({ name }) => name);
  const syncNeeded = Math.min(1, standbys.length);
  const syncStates = new Map(standbys.map((name, index) => [name, index < 2 ? 'quorum' : 'async']));
  return clusterOf(
    { ...changes, [master]: { poll: { syncStates }, ...changes[master] } },
    { master, voters, nodes: voters, syncMembers: standbys.slice(0, 2), syncNeeded, syncWished: syncNeeded },
  );
}
