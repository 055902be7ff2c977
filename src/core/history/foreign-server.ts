/** Is a server the one that was registered under a name? */
import type { WitnessKey } from '../model/effects.js';
import type { ReasonCode, ReasonValue } from '../model/reasons.js';
import type { Link } from '../model/state.js';
import type { Observation, Registry, Voter } from '../model/types.js';

/**
 * True for a server of another cluster, another node, or a server in the place of a witness. Neither its
 * answers nor its vote count.
 */
export function isForeign(registry: Registry, voter: Voter, observation: Observation): boolean {
  if (voter.kind === 'witness') return !isSameWitness(voter, observation);
  const isOtherNode = observation.nodeName !== null && observation.nodeName !== voter.name;
  return isOtherNode || observation.systemIdentifier !== registry.systemIdentifier;
}

/**
 * Like `isForeign`, for a worker that has seen the server before. A node name that the operator changes by a
 * reload counts only after the server restarts.
 */
export function isForeignOn(link: Link, registry: Registry, voter: Voter, observation: Observation): boolean {
  const isSameRun = voter.kind === 'node' && link.recognised === observation.startedAt;
  if (isSameRun) return observation.systemIdentifier !== registry.systemIdentifier;
  if (isForeign(registry, voter, observation)) return true;
  link.recognised = observation.startedAt;
  return false;
}

/**
 * True only for the server that was added. A promoted copy or a restored snapshot has its data, but neither
 * its locks nor its last cluster state.
 */
function isSameWitness(voter: Voter, observation: Observation): boolean {
  const { identity } = voter;
  return (
    identity !== undefined &&
    !observation.inRecovery &&
    observation.systemIdentifier === identity.systemIdentifier &&
    observation.timeline === identity.timeline &&
    observation.address === identity.address
  );
}

/** The log record for a server that answers in the place of `voter`. */
export function foreignReason(
  voter: string,
  isWitness: boolean,
  { systemIdentifier: identifier, timeline, address, inRecovery, nodeName }: Observation,
): { readonly code: ReasonCode; readonly details: Readonly<Record<string, ReasonValue>> } {
  return isWitness
    ? { code: 'witness-changed', details: { voter, identifier, timeline, address, inRecovery } }
    : { code: 'foreign-server', details: { voter, identifier, name: nodeName ?? 'not set' } };
}

/** The key by which a session to this witness identifies the cluster. Null for a node. */
export function witnessKeyOf(registry: Registry | null, voter: Voter): WitnessKey | null {
  if (registry === null || voter.identity === undefined) return null;
  return { systemIdentifier: registry.systemIdentifier, token: voter.identity.token };
}
