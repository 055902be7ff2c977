/** Starves hosts of CPU time during some runs, so that the other faults strike slow hosts. */
import type { Random } from '../model/random.js';
import type { Fault } from './fault-plan.js';

/** In one run of three, hosts are slow from shortly before one of the faults, for up to 12 T. */
export function withSlowHosts(
  faults: readonly Fault[],
  failoverMs: number,
  random: Random,
): readonly Fault[] {
  if (!random.chance(1 / 3)) return faults;
  const timed = faults.filter(({ ambush }) => ambush === null);
  const next = random.pick(timed);
  const at = Math.max(timed[0]?.at ?? 0, Math.round(next.at - random.between(0, failoverMs)));
  const forMs = Math.round(random.between(1, 12) * failoverMs);
  return [...faults, { ...next, kind: 'slow-hosts', at, forMs, choice: random.integer(0, 999) / 1000 }];
}
