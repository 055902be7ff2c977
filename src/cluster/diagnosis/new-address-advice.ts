/** What to do about servers that have moved. Only a master can change the registry. Pure. */
import { type ClusterPoll, masterOf } from '../polls/cluster-poll.js';

export const setAddressAdvice =
  'run pgkeeper set-address NAME=ADDRESS ... on each host, with every server that has moved';

export function newAddressAdvice(cluster: ClusterPoll, kind: 'node' | 'witness'): string {
  return masterOf(cluster) === null || kind === 'witness'
    ? setAddressAdvice
    : 'correct its conninfo in pgkeeper.node_info';
}
