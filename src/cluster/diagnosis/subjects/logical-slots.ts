/** Says which logical slots of the master would not survive a change of master, and why. Pure. */

import { since, workersCopyLogicalSlots } from '../../../core/formats/postgres-versions.js';
import { isOperatorsSetting } from '../../../core/replication/awaited-slots.js';
import {
  isReady,
  isSameKind,
  type LogicalPoll,
  type LogicalSlot,
  missingPrerequisites,
  type Prerequisite,
  persistentSlots,
  slotNamed,
  whyNeverCopied,
} from '../../../core/replication/logical-slots.js';
import type { LogicalCluster, LogicalNode } from '../../polls/logical-poll.js';
import type { Advice } from '../finding.js';
import { about, type Finding } from '../finding.js';

export interface SlotRisk extends Advice {
  /** The copy is on its way, and is normally ready within a minute. */
  readonly isPassing: boolean;
}

/** The slots that would be lost if `target` became master. */
export function slotRisks(logical: LogicalCluster | null, target: string | null): readonly SlotRisk[] {
  const standby = logical?.standbys.find(({ name }) => name === target);
  if (logical === null || standby === undefined) return [];
  return persistentSlots(logical.master.poll).flatMap(
    (slot) => riskOn(standby, slot, logical.master.poll) ?? [],
  );
}

function riskEverywhere(slot: LogicalSlot, master: LogicalPoll): SlotRisk | null {
  const never = whyNeverCopied(slot, master);
  if (never === null) return null;
  const anew = 'after a change of master, create the slot again and resynchronize its consumer';
  const [why, fix] = {
    version: [
      `a standby of PostgreSQL ${master.major} cannot keep it`,
      `upgrade to PostgreSQL 17 or newer; or, ${anew}`,
    ],
    'two-phase': [
      'PostgreSQL 16 cannot copy a two-phase slot',
      `upgrade to PostgreSQL 17 or newer; or, ${anew}`,
    ],
    'no-failover': [
      'it is not a failover slot',
      'on the subscriber: disable the subscription, ALTER SUBSCRIPTION ... SET (failover = true), and enable it; for other consumers see docs/logical-replication.md',
    ],
  }[never] as [string, string];
  const text = `the logical slot "${slot.name}" would not survive a change of master: ${why}`;
  return { text, fix, isPassing: false };
}

function riskOn(standby: LogicalNode, slot: LogicalSlot, master: LogicalPoll): SlotRisk | null {
  const everywhere = riskEverywhere(slot, master);
  if (everywhere !== null || isReady(slot, standby.poll, master)) return everywhere;
  const risk = (why: string, fix: string, isPassing = false): SlotRisk => ({
    text: `the logical slot "${slot.name}" would not survive a promotion of ${standby.name}: ${why}`,
    fix,
    isPassing,
  });
  if (standby.givenUp?.includes(slot.name))
    return risk(
      'its copy there was given up, because the disk was short of space',
      'let the consumer run and catch up',
    );
  const missing = missingPrerequisites(standby.poll);
  // The worker sets primary_slot_name within seconds.
  const isLasting = missing.some((name) => name !== 'primary_slot_name' || !standby.managesSlots);
  if (isLasting)
    return risk(
      `${standby.name} lacks ${missing.join(', ')}`,
      `correct that on ${standby.name}; pgkeeper check has a warning with the fix for each setting`,
    );
  if (workersCopyLogicalSlots(master.major) && !standby.managesSlots)
    return risk('manage_slots is off there', 'pgkeeper set pg_keeper.manage_slots=on');
  const namesake = slotNamed(standby.poll, slot.name);
  if (
    namesake !== undefined &&
    !(master.major >= since.failoverSlots ? namesake.failover : isSameKind(namesake, slot))
  )
    return risk('another slot has that name there', `drop that slot on ${standby.name}`);
  return slot.active
    ? risk('its copy is not ready yet', `wait a minute; if this lasts, see the logs of ${standby.name}`, true)
    : risk('its copy is not ready, and no consumer is connected', 'let the consumer run and catch up');
}

const prerequisites: Readonly<Record<Prerequisite, readonly [text: string, fix: string]>> = {
  wal_level: ['wal_level is not logical', 'pgkeeper set wal_level=logical; then pgkeeper restart --pending'],
  hot_standby_feedback: ['hot_standby_feedback is off', 'pgkeeper set hot_standby_feedback=on'],
  sync_replication_slots: ['sync_replication_slots is off', 'pgkeeper set sync_replication_slots=on'],
  primary_slot_name: [
    'primary_slot_name is empty',
    'the worker sets it within a minute, if pg_keeper.manage_slots is on for every node',
  ],
  dbname: [
    'primary_conninfo has no dbname',
    'append dbname=postgres to the value of SHOW primary_conninfo, set it with ALTER SYSTEM, and reload',
  ],
};

/** All are warnings, because none of this prevents a failover. */
export function logicalFindings(logical: LogicalCluster | null): readonly Finding[] {
  if (logical === null) return [];
  const { master, standbys } = logical;
  const warning = (node: string, { text, fix }: Advice) => about('warning', node, 'logical slots', text, fix);
  const slots = persistentSlots(master.poll);
  const portable = slots.filter((slot) => whyNeverCopied(slot, master.poll) === null);
  const found = [
    ...slots
      .flatMap((slot) => riskEverywhere(slot, master.poll) ?? [])
      .map((risk) => warning(master.name, risk)),
    ...standbys.flatMap((standby) =>
      portable
        .flatMap((slot) => riskOn(standby, slot, master.poll) ?? [])
        .map((risk) => warning(standby.name, risk)),
    ),
    ...(portable.length === 0 ? [] : [master, ...standbys]).flatMap((node) =>
      settingRisks(node).map((risk) => warning(node.name, risk)),
    ),
  ];
  if (found.length > 0 || slots.length === 0 || standbys.length === 0) return found;
  const names = (list: readonly { readonly name: string }[]) => list.map(({ name }) => name).join(', ');
  return [
    about('ok', null, 'logical slots', `logical slots are ready on ${names(standbys)}: ${names(slots)}`),
  ];
}

function settingRisks({ poll, awaited, managesSlots }: LogicalNode): readonly Advice[] {
  const afterRestart = poll.lacks.includes('wal_level') ? 'once wal_level = logical is in force: ' : '';
  const missing = missingPrerequisites(poll).map((name) => ({
    text: `${prerequisites[name][0]}: as a standby, this node cannot keep the master's logical slots`,
    fix: (name === 'sync_replication_slots' ? afterRestart : '') + prerequisites[name][1],
  }));
  if (awaited === null || (managesSlots && !isOperatorsSetting(awaited))) return missing;
  const effect =
    awaited.names.length === 0
      ? 'a consumer can get changes that the next master lacks'
      : 'consumers stop while a listed standby is down';
  return [
    ...missing,
    {
      text: `synchronized_standby_slots is '${awaited.names.join(', ')}', and pgkeeper does not adjust it because ${managesSlots ? 'it was set by hand' : 'manage_slots is off'}: while this node is master, ${effect}`,
      fix: managesSlots
        ? 'remove it from the configuration files, run ALTER SYSTEM RESET synchronized_standby_slots, and reload'
        : 'pgkeeper set pg_keeper.manage_slots=on',
    },
  ];
}
