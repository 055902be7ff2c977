/** The fewest witnesses to move or add, so that a majority survives the loss of any one zone. Pure. */

import { counted } from '../../../terminal/output.js';

export interface PlacedVoter {
  readonly name: string;
  readonly isWitness: boolean;
  /** Null for a voter that is assumed to survive each loss. */
  readonly zone: string | null;
}

/** No zone can have this name. */
const furtherZone = '';

function sizeOf(voters: readonly PlacedVoter[], zone: string | null): number {
  return zone === null ? 0 : voters.filter((voter) => voter.zone === zone).length;
}

function survivesEachLoss(voters: readonly PlacedVoter[]): boolean {
  return voters.every(({ zone }) => 2 * sizeOf(voters, zone) < voters.length);
}

/** Null if the layout needs no change. It prefers a move to a new witness, and a known zone to a further one. */
export function witnessFix(voters: readonly PlacedVoter[]): string | null {
  if (survivesEachLoss(voters)) return null;
  const zones = [...new Set(voters.flatMap(({ zone }) => zone ?? []))].sort(
    (a, b) => sizeOf(voters, a) - sizeOf(voters, b),
  );
  const witnesses = voters
    .filter(({ isWitness }) => isWitness)
    .sort((a, b) => sizeOf(voters, b.zone) - sizeOf(voters, a.zone));
  for (let steps = 1; steps <= voters.length; steps++)
    for (let moves = Math.min(steps, witnesses.length); moves >= 0; moves--) {
      const moved = witnesses.slice(0, moves);
      const staying = voters.filter((voter) => !moved.includes(voter));
      const placedIn = (zone: string): readonly PlacedVoter[] =>
        Array.from({ length: steps }, () => ({ name: '', isWitness: true, zone }));
      const target = [...zones, furtherZone].find((zone) =>
        survivesEachLoss([...staying, ...placedIn(zone)]),
      );
      if (target !== undefined) return fixText(moved, steps - moves, target, zones.length);
    }
  return 'add a node in another zone';
}

function fixText(moved: readonly PlacedVoter[], added: number, target: string, zones: number): string {
  const place = target !== furtherZone ? `zone ${target}` : zones > 2 ? 'a further zone' : 'a third zone';
  const steps = [
    ...(moved.length > 0 ? [`move ${moved.map(({ name }) => name).join(', ')} to ${place}`] : []),
    ...(added > 0
      ? [`add ${counted(added, 'witness', 'witnesses')} ${moved.length > 0 ? 'there' : `in ${place}`}`]
      : []),
  ].join(', and ');
  return zones > 2 ? steps : `${steps}; with only two zones, no layout fails over safely in both directions`;
}
