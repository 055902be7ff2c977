/** Troubles that build up on the master: old transaction ids, blocked vacuum, slots that keep much WAL, and a transaction that closes standbys. Pure. */

import { isManagedSlot, slotNameOf } from '../../../core/formats/slot-names.js';
import { formatBytes } from '../../../text/bytes.js';
import { oneLine } from '../../../text/one-line.js';
import { type ClusterPoll, masterOf } from '../../polls/cluster-poll.js';
import type { MasterHealth, Overflow, VacuumBlocker } from '../../polls/master-health.js';
import { isUnexpected } from '../../polls/read-failure.js';
import { type Advice, condition, type Finding, findingOf, nodeFinding } from '../finding.js';
import { formatFirstItems } from '../moves/loss.js';
import { unreadAdvice } from '../unread.js';

const oldIds = condition('old-transaction-ids', 'warning', 'transaction-ids', 'none');
const vacuumBlocked = condition('vacuum-blocked', 'warning', 'vacuum', 'none');
const largeSlot = condition('slot-keeps-wal', 'warning', 'slots', 'none');
const readOnly = condition('read-only-master', 'warning', 'default_transaction_read_only', 'none');
const unread = condition('unverified', 'warning', 'unverified', 'none');
const longOverflow = condition('many-subtransactions', 'warning', 'subtransactions', 'none');
/** Many a batch job has such a transaction, so for some minutes only `check` names it. */
const shortOverflow = { ...longOverflow, shownBy: ['check'] } as const;
const longOverflowMs = 5 * 60_000;
const maxBlockers = 5;

export function masterHealthFindings(cluster: ClusterPoll): readonly Finding[] {
  const { masterHealth: health, registry } = cluster;
  const { master } = registry;
  if (health == null || master === null) return [];
  if ('error' in health) {
    const { text, fix } = unreadAdvice({ ...health, node: master, what: 'the age of the transaction ids' });
    return isUnexpected(health) ? [findingOf(unread, master, text, fix)] : [];
  }
  return [
    ...(masterOf(cluster)?.exhaustedIds ? [] : ageFindings(health)),
    ...blockerFindings(cluster, health.blockers),
    ...(health.overflow === null || registry.voters.length < 2 ? [] : [overflowFinding(health.overflow)]),
    ...readOnlyFindings(master, health),
    ...slotFindings(master, health),
  ];
}

/** A managed slot grows only while its node is down or far behind, and that has a finding. */
function slotFindings(master: string, { largeSlots }: MasterHealth): readonly Finding[] {
  return largeSlots
    .filter(({ name }) => !isManagedSlot(name))
    .map(({ name, bytes }) => {
      const text = `keeps ${formatBytes(bytes)} of WAL for the slot "${name}"`;
      const fix = `let its consumer catch up; or, if nobody needs the slot, on the master: SELECT pg_drop_replication_slot('${name}')`;
      return { ...nodeFinding(largeSlot, master, text, fix), subject: name };
    });
}

function readOnlyFindings(
  master: string,
  { isReadOnly, readOnlyDatabases }: MasterHealth,
): readonly Finding[] {
  const found = (where: string, fix: string): readonly Finding[] => [
    nodeFinding(
      readOnly,
      master,
      `has default_transaction_read_only on${where}, so the writes of clients fail`,
      fix,
    ),
  ];
  if (isReadOnly) return found('', 'pgkeeper set default_transaction_read_only=off');
  const [first] = readOnlyDatabases ?? [];
  if (first === undefined) return [];
  return found(
    ` in ${oneLine(formatFirstItems(readOnlyDatabases ?? []))}`,
    `in the database postgres: ALTER DATABASE ${oneLine(first)} RESET default_transaction_read_only; then reconnect the clients`,
  );
}

function ageFindings({ oldestIds, blockers }: MasterHealth): readonly Finding[] {
  if (oldestIds === null) return [];
  const database = oneLine(oldestIds.database);
  const text = `the oldest transaction id of the database ${database} is ${countText(oldestIds.age)} transactions old: at about 2,144 million, PostgreSQL takes no more writes`;
  const first = blockers.length === 0 ? '' : 'end what holds back vacuum, and then ';
  return [findingOf(oldIds, null, text, `${first}run VACUUM as a superuser in the database ${database}`)];
}

/** Snapshots inherit the age of what is idle, so those count only if nothing idle explains them. */
function blockerFindings(cluster: ClusterPoll, blockers: readonly VacuumBlocker[]): readonly Finding[] {
  const idle = blockers.filter(({ isIdle }) => isIdle).slice(0, maxBlockers);
  const oldest = blockers.find(({ kind, age }) => kind === 'session' && age === blockers[0]?.age);
  return (idle.length > 0 ? idle : oldest === undefined ? blockers.slice(0, 1) : [oldest]).map((blocker) => {
    const { text, fix } = blockerAdvice(cluster, blocker);
    const effect = `has held back vacuum for ${countText(blocker.age)} transactions, so dead rows pile up on the master`;
    return { ...findingOf(vacuumBlocked, null, `${text} ${effect}`, fix), subject: oneLine(blocker.name) };
  });
}

function blockerAdvice({ nodes, replicas = [] }: ClusterPoll, blocker: VacuumBlocker): Advice {
  const { kind, isIdle } = blocker;
  const [name, database] = [oneLine(blocker.name), oneLine(blocker.database ?? '')];
  if (kind === 'session')
    return {
      text: `the transaction of pid ${name} in the database ${database}`,
      fix: `let it end, or on the master: SELECT pg_terminate_backend(${name})`,
    };
  if (kind === 'prepared')
    return {
      text: `the prepared transaction ${name}`,
      fix: endPrepared(name, database),
    };
  const node = [...nodes, ...replicas].find(({ voter }) => slotNameOf(voter.name) === name)?.voter.name;
  const drop = `on the master: SELECT pg_drop_replication_slot('${name}')`;
  const text = `the slot "${name}"`;
  if (!isIdle)
    return { text, fix: `end the oldest query on ${node ?? 'its consumer'}, or let that catch up` };
  if (node === undefined) return { text, fix: `start its consumer; or, if nobody needs the slot, ${drop}` };
  return { text, fix: `bring ${node} back; or give up its WAL, so that it may need a fresh copy: ${drop}` };
}

export function overflowAdvice({ holder, role, since, isGuess, otherGids }: Overflow): Advice {
  const [who, fix] =
    'pid' in holder
      ? [
          `the transaction of pid ${holder.pid} (role ${oneLine(role)}, open since ${since})`,
          `let it end, or on the master: SELECT pg_terminate_backend(${holder.pid})`,
        ]
      : [
          `the prepared transaction ${oneLine(holder.gid)} (role ${oneLine(role)}, prepared at ${since})`,
          `let its transaction manager end it, or on the master, ${endPrepared(oneLine(holder.gid), oneLine(holder.database))}`,
        ];
  const others = otherGids.map((gid) => ` or the prepared transaction ${oneLine(gid)}`).join('');
  const transaction = isGuess
    ? `a transaction on the master, probably ${who}${others},`
    : `${who} on the master`;
  return {
    text: `${transaction} has written in more than 64 subtransactions: a standby that starts accepts no session until it ends`,
    fix,
  };
}

function endPrepared(gid: string, database: string): string {
  return `in the database ${database}, run COMMIT PREPARED ${gid} or ROLLBACK PREPARED ${gid}`;
}

function overflowFinding(overflow: Overflow): Finding {
  const { text, fix } = overflowAdvice(overflow);
  return findingOf(overflow.ageMs < longOverflowMs ? shortOverflow : longOverflow, null, text, fix);
}

function countText(count: number): string {
  return String(count).replace(/\B(?=(\d{3})+$)/g, ',');
}
