/**
 * The order of a restart. Pure.
 *
 * A standby cannot run with a lower max_connections, or another of the standby limits, than its master. So
 * raised limits reach the standbys first. A switchover can never lower a limit, because the new master was a
 * standby and had at least the old value. For lowered limits the master is therefore restarted in place,
 * before the standbys.
 */

import { standbyLimits } from '../../../process/standby-limits.js';
import { refused } from '../../../terminal/exit-codes.js';
import type { Limits } from '../pending-configuration.js';

/** A running node. */
export interface NodeFacts {
  readonly name: string;
  readonly isSelected: boolean;
  /** Whether a switchover may make it master. */
  readonly isCandidate: boolean;
  /** PL/pgSQL no longer loads, and a switchover needs it. */
  readonly lacksPlpgsql?: boolean;
  /** Why there must be no switchover. */
  readonly staysBecause?: string | undefined;
  readonly now: Limits;
  /** The limits after a restart. */
  readonly next: Limits;
}

export type Step =
  | { readonly action: 'restart-standby'; readonly node: string }
  | { readonly action: 'switchover'; readonly node: string; readonly target: string }
  | { readonly action: 'restart-master'; readonly node: string; readonly why: string };

/** The first limit that is lower in `ours` than in `theirs`. */
function lowerLimit(ours: Limits, theirs: Limits): string | undefined {
  return standbyLimits.find((name) => (ours[name] ?? 0) < (theirs[name] ?? 0));
}

const finalLimits = ({ isSelected, now, next }: NodeFacts): Limits => (isSelected ? next : now);

/** `standbys` has the preferred switchover target first. Throws if no order works. */
export function restartOrder(master: NodeFacts, standbys: readonly NodeFacts[]): readonly Step[] {
  for (const standby of standbys)
    if (master.isSelected || standby.isSelected) refuseBelowMaster(master, standby);
  const selected = standbys.filter(({ isSelected }) => isSelected);
  const after = selected.filter(({ next }) => lowerLimit(next, master.now) !== undefined);
  for (const standby of after) refuseBothDirections(master, standby);
  const restart = ({ name }: NodeFacts): Step => ({ action: 'restart-standby', node: name });
  return [
    ...selected.filter((standby) => !after.includes(standby)).map(restart),
    ...(master.isSelected ? [masterStep(master, standbys)] : []),
    ...after.map(restart),
  ];
}

function masterStep(master: NodeFacts, standbys: readonly NodeFacts[]): Step {
  const inPlace = (why: string): Step => ({ action: 'restart-master', node: master.name, why });
  if (master.staysBecause !== undefined) return inPlace(master.staysBecause);
  if (standbys.length === 0) return inPlace('no other node is running');
  if (master.lacksPlpgsql === true) return inPlace('PL/pgSQL does not load there, and a switchover needs it');
  const lowered = lowerLimit(master.next, master.now);
  if (lowered !== undefined) return inPlace(`${lowered} is lowered, which a switchover cannot do`);
  const candidates = standbys.filter(({ isCandidate }) => isCandidate);
  if (candidates.length === 0) return inPlace('every standby has priority 0 or is in maintenance');
  const target = candidates.find((one) => lowerLimit(master.next, finalLimits(one)) === undefined);
  return target === undefined
    ? inPlace('it could not follow any standby, because they have higher limits')
    : { action: 'switchover', node: master.name, target: target.name };
}

function refuseBelowMaster(master: NodeFacts, standby: NodeFacts): void {
  const [ours, theirs] = [finalLimits(standby), finalLimits(master)];
  const name = lowerLimit(ours, theirs);
  if (name === undefined) return;
  const isConfiguredAlike = (standby.next[name] ?? 0) >= (master.next[name] ?? 0);
  throw refused(
    `${name} would be ${ours[name]} on ${standby.name} and ${theirs[name]} on the master ${master.name}: a standby cannot run with a lower value than its master`,
    [
      isConfiguredAlike
        ? `Restart both ${master.name} and ${standby.name}: pgkeeper restart, with no node in maintenance.`
        : `Give ${name} the same value on every node, then run: pgkeeper restart`,
    ],
  );
}

/** This standby has to wait for the master's restart, so it must be able to follow the restarted master. */
function refuseBothDirections(master: NodeFacts, standby: NodeFacts): void {
  const raised = lowerLimit(standby.now, master.next);
  if (raised === undefined) return;
  const lowered = lowerLimit(standby.next, master.now);
  throw refused(
    `${raised} is raised and ${lowered} is lowered: the first needs the standbys restarted first, and the second the master`,
    [`Set ${lowered} back to its present value and run pgkeeper restart. Then lower it and run it again.`],
  );
}
