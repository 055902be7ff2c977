/**
 * New addresses that an operator gave while no master could record them. A worker reads every cluster state as if
 * it had them already. Each leads to the server that the old address stood for, so the voters and their majorities
 * stay the same.
 */
import { keywordOf, withKeywords } from '../../core/formats/conninfo.js';
import { replicaAsServer, replicasOf } from '../../core/model/replicas.js';
import type { Registry, Voter } from '../../core/model/types.js';

export interface Address {
  readonly host: string | null;
  readonly hostaddr: string | null;
  readonly port: string | null;
  readonly replicationHost: string | null;
}

/** It applies only while the server is registered at `from`, so it never overrides a later change. */
export interface AddressChange {
  readonly name: string;
  readonly from: Address;
  readonly to: Address;
  /** For a witness: its new address as it reports it. */
  readonly witnessAddress?: string;
}

type Server = Pick<Voter, 'name' | 'conninfo' | 'replicationHost' | 'identity'>;

export function addressIn({ conninfo, replicationHost }: Server): Address {
  const value = (keyword: string): string | null => keywordOf(conninfo, keyword) || null;
  return {
    host: value('host'),
    hostaddr: value('hostaddr'),
    port: value('port'),
    replicationHost: replicationHost ?? null,
  };
}

export function isSameAddress(a: Address, b: Address): boolean {
  return (['host', 'hostaddr', 'port', 'replicationHost'] as const).every((key) => a[key] === b[key]);
}

export function appliesTo(change: AddressChange, server: Server): boolean {
  return change.name === server.name && isSameAddress(change.from, addressIn(server));
}

/** Nodes, witnesses and replicas. */
export function serversOf(registry: Registry): readonly Voter[] {
  return [
    ...registry.nodes,
    ...replicasOf(registry).flatMap(({ name }) => replicaAsServer(registry, name) ?? []),
  ];
}

/** True while the cluster state has the old address anywhere. */
export function isOpen(change: AddressChange, registry: Registry): boolean {
  return [...serversOf(registry), ...registry.voters].some((server) => appliesTo(change, server));
}

export function moved<T extends Server>(server: T, changes: readonly AddressChange[]): T {
  const change = changes.find((one) => appliesTo(one, server));
  if (change === undefined) return server;
  const { replicationHost, ...keywords } = change.to;
  const { identity } = server;
  const result = { ...server, conninfo: withKeywords(server.conninfo, keywords) };
  for (const key of ['replicationHost', 'formerReplicationHost']) Reflect.deleteProperty(result, key);
  return {
    ...result,
    ...(replicationHost === null ? {} : { replicationHost }),
    ...(identity === undefined
      ? {}
      : { identity: { ...identity, address: change.witnessAddress ?? identity.address } }),
  };
}

let inUse: readonly AddressChange[] = [];

/** The changes with which this process reads the cluster state. Only a worker has any. */
export function changesInUse(): readonly AddressChange[] {
  return inUse;
}

export function useChanges(changes: readonly AddressChange[]): void {
  inUse = changes;
}

export function withChangesInUse(registry: Registry): Registry {
  if (inUse.length === 0) return registry;
  const move = (voter: Voter): Voter => {
    const replicas = voter.replicas?.map((replica) => moved(replica, inUse));
    return { ...moved(voter, inUse), ...(replicas === undefined ? {} : { replicas }) };
  };
  return { ...registry, voters: registry.voters.map(move), nodes: registry.nodes.map(move) };
}
