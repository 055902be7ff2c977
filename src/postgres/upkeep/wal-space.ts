/** Reads what keeps the WAL of the local server, and gives up the slots that core/replication/wal-space.ts names. */
import type pg from 'pg';
import { type Lsn, parseLsn } from '../../core/formats/lsn.js';
import type { HoldingSlot } from '../../core/replication/wal-holders.js';
import type { ExpendableHolder, WalHolder } from '../../core/replication/wal-space.js';
import { queryWithTimeout } from '../client/connect.js';
import { lostSlot } from '../voting/observation.js';
import { dropOnStandby } from './logical-slots.js';
import { isSilentSql } from './slots.js';

export interface WalPoll {
  readonly oldest: Lsn;
  readonly position: Lsn;
  readonly segmentBytes: number;
  /** The recycled segments that wait to be written. */
  readonly recycledBytes: number;
  /** max_slot_wal_keep_size; null = no limit. */
  readonly limitBytes: number | null;
  readonly slots: readonly HoldingSlot[];
  /** Everything but slots. */
  readonly holders: readonly WalHolder[];
}

const pollSql = `
select pg_size_bytes(current_setting('wal_segment_size'))::float8 as segment_bytes,
  pg_size_bytes(current_setting('wal_keep_size'))::float8 as keep_bytes,
  pg_size_bytes(current_setting('max_slot_wal_keep_size'))::float8 as limit_bytes,
  (case when pg_is_in_recovery() then greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn())
    else pg_current_wal_lsn() end)::text as position,
  case when pg_is_in_recovery() then pg_last_wal_replay_lsn()::text end as replayed,
  array(select substr(name, 9) from pg_ls_waldir() where name ~ '^[0-9A-F]{24}$') as segments,
  (select min(substr(name, 9, 16) collate "C") from pg_ls_archive_statusdir() where name ~ '^[0-9A-F]{24}[.]ready$'
    and (current_setting('archive_mode') = 'always' or current_setting('archive_mode') = 'on' and not pg_is_in_recovery())
  ) as unarchived,
  (select json_agg(json_build_object('name', slot_name, 'active', active, 'temporary', temporary, 'restart', restart_lsn::text))
    from pg_get_replication_slots() where restart_lsn is not null and not ${lostSlot}) as slots`;

interface PollRow {
  readonly segment_bytes: number;
  readonly keep_bytes: number;
  readonly limit_bytes: number;
  readonly position: string;
  readonly replayed: string | null;
  /** File names without their timeline. */
  readonly segments: readonly string[];
  readonly unarchived: string | null;
  readonly slots: readonly (Omit<HoldingSlot, 'restart'> & { readonly restart: string })[] | null;
}

export async function pollWal(client: pg.Client, timeoutMs: number): Promise<WalPoll> {
  const [row] = (await queryWithTimeout(client, pollSql, [], timeoutMs)).rows as PollRow[];
  if (row === undefined) throw new Error('the query for WAL files returned no row');
  const startOf = (name: string): Lsn =>
    ((BigInt(`0x${name.slice(0, 8)}`) << 32n) +
      BigInt(`0x${name.slice(8)}`) * BigInt(row.segment_bytes)) as Lsn;
  const position = parseLsn(row.position);
  const starts = row.segments.toSorted().map(startOf);
  const holder = (kind: WalHolder['kind'], from: bigint): WalHolder => ({
    kind,
    name: '',
    from: from as Lsn,
  });
  return {
    oldest: starts[0] ?? position,
    position,
    segmentBytes: row.segment_bytes,
    recycledBytes: starts.filter((start) => start > position).length * row.segment_bytes,
    limitBytes: row.limit_bytes < 0 ? null : row.limit_bytes,
    slots: (row.slots ?? []).map((slot) => ({ ...slot, restart: parseLsn(slot.restart) })),
    holders: [
      holder('wal_keep_size', position - BigInt(row.keep_bytes)),
      ...(row.unarchived === null ? [] : [holder('archive', startOf(row.unarchived))]),
      ...(row.replayed === null ? [] : [holder('replay', parseLsn(row.replayed))]),
    ],
  };
}

/** Throws if a client has begun to use the slot. */
export async function giveUpSlot(
  client: pg.Client,
  { kind, name }: ExpendableHolder,
  timeoutMs: number,
): Promise<void> {
  const slot = client.escapeLiteral(name);
  const run = (sql: string) => queryWithTimeout(client, sql, [], timeoutMs);
  switch (kind) {
    case 'absent-node': {
      // A WAL sender with a full socket ends only at the second signal.
      const endSender = `select pg_terminate_backend(r.pid, 500) from pg_stat_replication r
        join pg_replication_slots s on s.active_pid = r.pid where s.slot_name = ${slot} and ${isSilentSql}`;
      await run(endSender);
      await run(endSender);
      // The node's primary_slot_name must still exist when it comes back, so an empty slot takes the place.
      await run(
        `select pg_drop_replication_slot(${slot}); select pg_create_physical_replication_slot(${slot})`,
      );
      return;
    }
    case 'running-copy':
      // A temporary slot ends with its session.
      await run(
        `select pg_terminate_backend(active_pid) from pg_replication_slots where slot_name = ${slot}`,
      );
      return;
    default:
      await dropOnStandby(client, name, timeoutMs);
  }
}
