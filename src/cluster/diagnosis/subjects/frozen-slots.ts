/**
 * Tells of the logical slots that stay on a standby which is no longer a node. From PostgreSQL 17 on, slot
 * synchronization stops there, and a standby refuses to drop a synchronized slot.
 */
import { frozenSlots, type LogicalPoll, persistentSlots } from '../../../core/replication/logical-slots.js';
import { isUnexpected, type ReadFailure } from '../../polls/read-failure.js';
import { about, type Finding } from '../finding.js';
import { unreadFinding } from '../unread.js';

const harm = 'they keep WAL, and with hot_standby_feedback they hold back vacuum on the master';

function frozenText(server: string, names: readonly string[]): string {
  return `${server} keeps logical slots that PostgreSQL neither synchronizes nor lets you drop: ${names.join(', ')}; ${harm}`;
}

function frozenFix(names: readonly string[]): string {
  const folders = names.map((name) => `pg_replslot/${name}`).join(' ');
  return `stop that PostgreSQL server, run "rm -rf ${folders}" in its data directory, and start it with sync_replication_slots off`;
}

export function frozenSlotsWarning(server: string, names: readonly string[]): string {
  return `${frozenText(server, names)}. To remove them, ${frozenFix(names)}`;
}

function unreadWarnings(failure: ReadFailure): readonly string[] {
  return isUnexpected(failure) ? [`it is unknown whether logical slots stay behind: ${failure.error}`] : [];
}

/** What stays on these standbys of `master` when they stop being nodes. They may be down, so they are not asked. */
export function leavingWarnings(
  master: LogicalPoll | ReadFailure,
  standbys: readonly string[],
): readonly string[] {
  if ('error' in master) return unreadWarnings(master);
  const names = persistentSlots(master)
    .filter(({ failover }) => failover)
    .map(({ name }) => name);
  return names.length === 0 ? [] : standbys.map((standby) => frozenSlotsWarning(standby, names));
}

/** What stays on a standby when its worker is removed. */
export function uninstallWarnings(own: LogicalPoll | ReadFailure): readonly string[] {
  if ('error' in own) return unreadWarnings(own);
  const slots = own.slots.filter(({ temporary }) => !temporary);
  const synced = slots.filter(({ synced }) => synced).map(({ name }) => name);
  const unused = slots.filter(({ synced, active }) => !synced && !active).map(({ name }) => name);
  return [
    ...(synced.length === 0 ? [] : [frozenSlotsWarning('this server', synced)]),
    ...(unused.length === 0
      ? []
      : [`no worker will advance these logical slots: ${unused.join(', ')}; ${harm}. ${dropFix(unused)}`]),
  ];
}

/** PostgreSQL allows only letters, digits and underscores in the name of a slot. */
function dropFix(names: readonly string[]): string {
  const calls = names.map((name) => `pg_drop_replication_slot('${name}')`).join(', ');
  return `Unless a consumer reads them on that server, run there: SELECT ${calls};`;
}

/** For a replica or a removed node. `ofMaster` has the names of the master's slots. */
export function leftSlotFindings(
  server: string,
  own: LogicalPoll | ReadFailure,
  ofMaster: readonly string[],
): readonly Finding[] {
  if ('error' in own) return [unreadFinding({ ...own, node: server, what: 'the logical slots' })];
  if (!own.inRecovery) return [];
  const frozen = frozenSlots(own);
  const copies = own.slots
    .filter(
      ({ name, active, temporary, synced }) => !active && !temporary && !synced && ofMaster.includes(name),
    )
    .map(({ name }) => name);
  const warning = (text: string, fix: string) => about('warning', server, 'logical slots', text, fix);
  const copiesText = `no worker advances these copies of the master's logical slots: ${copies.join(', ')}; ${harm}`;
  return [
    ...(frozen.length === 0 ? [] : [warning(frozenText('this server', frozen), frozenFix(frozen))]),
    ...(copies.length === 0 || own.hasOtherCopier ? [] : [warning(copiesText, dropFix(copies))]),
  ];
}
