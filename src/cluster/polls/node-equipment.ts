/** Reads what a server has of its own, because replication does not carry it: slots, settings and libraries. */

import { isRepackSlotSql, majorOfNumber, since } from '../../core/formats/postgres-versions.js';
import type { Voter } from '../../core/model/types.js';
import type { Slot } from '../../core/replication/slot-plan.js';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import { withReusedClient } from '../../postgres/client/reused-sessions.js';
import { pollSlots } from '../../postgres/upkeep/slots.js';
import { pollSession, serverPollTimeoutMs, settingsOfNode } from './cluster-poll.js';
import { type OnUnread, readFailureOf } from './read-failure.js';
import { type ValueInForce, valuesInForceSql } from './server-facts.js';
import type { Answered } from './server-poll.js';

export interface EquippedNode {
  readonly name: string;
  readonly managesSlots: boolean;
  /** The physical slots that are not pgkeeper's. */
  readonly userSlots: readonly Slot[];
  /** max_slot_wal_keep_size is finite. */
  readonly isBounded: boolean;
  /** The slots that its worker has given up for room. */
  readonly givenUp?: readonly string[];
  readonly freeSlots: number;
  readonly segmentBytes: number;
  /** The WAL level in effect is logical. From PostgreSQL 19 on, a logical slot of the master raises it. */
  readonly isLogical: boolean;
  /** The usable logical slots. */
  readonly logicalSlots: readonly string[];
  /** The base backups that are being taken from it. */
  readonly backups?: readonly { readonly pid: number; readonly application: string }[];
  readonly values: Readonly<Record<string, ValueInForce>>;
  /** The extensions whose files are installed. Null if unknown. */
  readonly extensions: readonly string[] | null;
  /** By database, the version of its collation in this host's library, or 'none'. Empty before PostgreSQL 15. */
  readonly collations: Readonly<Record<string, string>>;
}

/** PostgreSQL does not show a backup of pg_backup_start(). Its session's last statement does, or pgBackRest's name. */
const backupsSql = `select coalesce(json_agg(json_build_object('pid', pid, 'application', application_name)), '[]')
  from pg_stat_activity where pid in (select pid from pg_stat_replication where state = 'backup')
    or application_name = 'pgBackRest [backup]'
    or query collate "C" ~* '^ *select [^'']*pg_(backup_start|start_backup) *[(]'`;

const equipmentSql = `select (${valuesInForceSql}) as "values", (${backupsSql}) as backups,
  current_setting('max_replication_slots')::int
    - (select count(*)::int from pg_replication_slots where not ${isRepackSlotSql}) as "freeSlots",
  coalesce(current_setting('effective_wal_level', true), current_setting('wal_level')) = 'logical' as "isLogical",
  pg_size_bytes(current_setting('wal_segment_size'))::int as "segmentBytes",
  array(select slot_name::text from pg_replication_slots
    where slot_type = 'logical' and not temporary and wal_status <> 'lost' order by 1) as "logicalSlots"`;

/** It fails on a damaged control file. */
const extensionsSql = 'select array(select name::text from pg_available_extensions) as found';

export const collationVersionsSql = `select json_object_agg(datname, coalesce(pg_database_collation_actual_version(oid), 'none')) as found
  from pg_database where not datistemplate`;

export function readEquipment(
  { name, conninfo }: Voter,
  poll: Answered,
  onUnread: OnUnread,
): Promise<EquippedNode> {
  const managesSlots = settingsOfNode(poll, name).settings?.manageSlots !== false;
  return withReusedClient(conninfo, pollSession, async (client) => {
    const { userSlots = [], isBounded = false } = await pollSlots(client, serverPollTimeoutMs);
    const [row] = (await queryWithTimeout(client, equipmentSql, [], serverPollTimeoutMs)).rows;
    const own = row as Pick<
      EquippedNode,
      'values' | 'backups' | 'freeSlots' | 'segmentBytes' | 'isLogical' | 'logicalSlots'
    >;
    let busyError: unknown;
    const optional = async <T>(what: string, sql: string): Promise<T | null> => {
      // A timeout has closed the session.
      if (busyError !== undefined) return onUnread(name, what)(busyError);
      try {
        return (await queryWithTimeout(client, sql, [], serverPollTimeoutMs)).rows[0]?.found as T;
      } catch (error) {
        if (readFailureOf(error).cause === 'busy') busyError = error;
        return onUnread(name, what)(error);
      }
    };
    const extensions = await optional<readonly string[]>('the installed extensions', extensionsSql);
    const collations =
      majorOfNumber(poll.serverVersion) >= since.databaseCollationVersions
        ? await optional<EquippedNode['collations']>('the collation versions', collationVersionsSql)
        : null;
    return {
      ...own,
      name,
      managesSlots,
      userSlots,
      isBounded,
      givenUp: poll.walSpace?.givenUp ?? [],
      extensions,
      collations: collations ?? {},
    };
  });
}
