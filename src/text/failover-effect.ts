/** What a finding means for a failover. Workers report these names to each other, so never change one. */

const abilities = [
  // The node cannot be promoted. Another one may be.
  'promotion',
  // The node cannot stream from a new master.
  'following',
  // As a candidate, the node cannot count on the others: they cannot stream from it, or it cannot ask for their votes.
  'upstream',
  // The node can neither be promoted nor follow.
  'election',
  // The node would be promoted, and clients could not write there.
  'clients',
  // No node becomes master.
  'failover',
] as const;

export type Ability = (typeof abilities)[number];

/**
 * The ability that a fault takes away. With `maybe-` that is not proven, so the answer can become unknown, but not false.
 * `polled`: the forecast reads the same fact from the poll. `none`: a failover works all the same.
 */
export type FailoverEffect = Ability | `maybe-${Ability}` | 'polled' | 'none';

export function abilityOf(effect: string): Ability | undefined {
  return abilities.find((one) => effect === one || effect === `maybe-${one}`);
}

export function isProven(effect: FailoverEffect): boolean {
  return abilityOf(effect) === effect;
}

/** The effect of a newer release is no good news. */
export function parseEffect(text: string): FailoverEffect {
  return text === 'none' || abilityOf(text) !== undefined ? (text as FailoverEffect) : 'maybe-election';
}
