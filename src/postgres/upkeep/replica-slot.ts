/**
 * Advances the slot that the master keeps for a cascading replica. The master does not see that replica's
 * position. With the slot, it has the WAL that the replica needs when its upstream is lost.
 */
import type pg from 'pg';
import { slotNameOf } from '../../core/formats/slot-names.js';
import { queryWithTimeout } from '../client/connect.js';
import type { KeptSession } from '../client/kept-session.js';

const positionSql = `select flushed_lsn::text as flushed from pg_stat_wal_receiver where status = 'streaming'`;

/** The master's worker advances the slot of a replica that streams from the master. */
const advanceSql = `select pg_replication_slot_advance(slot_name, $3::text::pg_lsn) from pg_replication_slots
  where slot_name = $1 and not active and restart_lsn < $3::text::pg_lsn and not pg_is_in_recovery()
    and not exists (select from pg_stat_replication where application_name = $2)`;

export async function advanceReplicaSlot(
  client: pg.Client,
  master: { readonly session: KeptSession; readonly conninfo: string },
  name: string,
  timeoutMs: number,
): Promise<void> {
  const [row] = (await queryWithTimeout(client, positionSql, [], timeoutMs)).rows as {
    flushed: string | null;
  }[];
  if (row?.flushed == null) return;
  await master.session.run(master.conninfo, timeoutMs, (onMaster) =>
    queryWithTimeout(onMaster, advanceSql, [slotNameOf(name), name, row.flushed], timeoutMs),
  );
}
