/** The master's WAL senders that use a node's name, and whether they lead to that node. Pure. */
import { isSameName } from '../../core/formats/standby-names.js';
import { hasStream, type Observation, type ReplicationRow } from '../../core/model/types.js';
import { answered, type NodePoll } from './cluster-poll.js';

/** A client that has only logged in is left out. A standby that finds its slot in use gets no further. */
export function sendersNamed(master: Observation, name: string): readonly ReplicationRow[] {
  return master.replication.filter((sender) => isSameName(sender.name, name) && sender.state !== 'startup');
}

/** The node's sender. There is none if the node has no stream, whatever streams under its name. */
export function senderOf(master: Observation, node: NodePoll): ReplicationRow | undefined {
  const standby = answered(node)?.observation;
  if (standby !== undefined && !hasStream(standby)) return undefined;
  return sendersNamed(master, node.voter.name)[0];
}

export function addressesOf(senders: readonly ReplicationRow[]): string {
  return senders.map(({ address }) => address ?? 'a local socket').join(' and ');
}
