/**
 * Reads the WAL of a master and a standby for wal-fork.ts. It uses temporary connections, because a slow read
 * on a voter's session could cost that vote. The workers' role may read WAL as a source of pg_rewind.
 */
import type pg from 'pg';
import { withKeywords } from '../../core/formats/conninfo.js';
import { parseLsn } from '../../core/formats/lsn.js';
import { serverMajorSql } from '../../core/formats/postgres-versions.js';
import { hex8 } from '../../core/formats/timeline-history.js';
import type { ComparedServer, WalComparisonRequest } from '../../core/model/effects.js';
import type { WalVerdict } from '../../core/model/types.js';
import { discardClient, openClient, queryWithTimeout } from '../client/connect.js';
import { evaluateWal, type PageReader } from './wal-fork.js';
import { pageBytes } from './wal-page.js';

interface State {
  readonly started_at: string;
  readonly major: number;
  readonly in_recovery: boolean;
  readonly position: string;
  readonly segment_bytes: number;
  readonly page_bytes: number;
  readonly shutdown_at: string | null;
}

const stateSql = `select (extract(epoch from pg_catalog.pg_postmaster_start_time()) * 1000)::bigint::text as started_at,
  ${serverMajorSql} as major, pg_catalog.pg_is_in_recovery() as in_recovery,
  case when pg_catalog.pg_is_in_recovery() then pg_catalog.pg_last_wal_replay_lsn()
    else pg_catalog.pg_current_wal_flush_lsn() end::text as position,
  i.bytes_per_wal_segment as segment_bytes, i.wal_block_size as page_bytes,
  case when c.checkpoint_lsn = c.redo_lsn then c.checkpoint_lsn::text end as shutdown_at
from pg_catalog.pg_control_init() i, pg_catalog.pg_control_checkpoint() c`;

const pageSql = `select pg_catalog.encode(pg_catalog.pg_read_binary_file($1, $2, ${pageBytes}, true), 'base64') as page`;

type Query = (sql: string, values: unknown[]) => Promise<unknown>;

/**
 * Never rejects. The verdict is 'failed' if a server does not answer, refuses, is not as it was polled, or has WAL
 * of an unknown format.
 */
export async function compareWal(request: WalComparisonRequest, ownConninfo: string): Promise<WalVerdict> {
  const { timeoutMs } = request;
  const until = performance.now() + timeoutMs;
  const connect = async ({ conninfo, database }: ComparedServer): Promise<pg.Client> =>
    openClient(withKeywords(conninfo ?? ownConninfo, database === null ? {} : { dbname: database }), {
      applicationName: 'pgkeeper probe',
      connectTimeoutMs: timeoutMs,
    });
  const queryOn =
    (client: Promise<pg.Client>): Query =>
    async (sql, values) =>
      (await queryWithTimeout(await client, sql, values, Math.max(1, until - performance.now()))).rows[0];
  const [master, standby] = [connect(request.master), connect(request.standby)];
  try {
    return await compareOn(request, queryOn(master), queryOn(standby));
  } catch {
    return 'failed';
  } finally {
    for (const client of [master, standby]) client.then(discardClient, () => undefined);
  }
}

async function compareOn(request: WalComparisonRequest, master: Query, standby: Query): Promise<WalVerdict> {
  const [ofMaster, ofStandby] = (await Promise.all([master(stateSql, []), standby(stateSql, [])])) as [
    State,
    State,
  ];
  const end = parseLsn(ofStandby.position);
  if (ofMaster.in_recovery || Number(ofMaster.started_at) !== request.master.startedAt) return 'failed';
  if (!ofStandby.in_recovery || Number(ofStandby.started_at) !== request.standby.startedAt) return 'failed';
  // A standby that has replayed more since its poll may be on another timeline by now.
  if (end > request.received || end > parseLsn(ofMaster.position)) return 'failed';
  if (ofMaster.page_bytes !== pageBytes) return 'same';
  const segmentBytes = BigInt(ofMaster.segment_bytes);
  return evaluateWal({
    master: pageReader(master, request.timeline, segmentBytes),
    standby: pageReader(standby, request.timeline, segmentBytes),
    major: ofMaster.major,
    segmentBytes,
    end,
    shutdownAt: ofStandby.shutdown_at === null ? null : parseLsn(ofStandby.shutdown_at),
  });
}

export function pageReader(query: Query, timeline: number, segmentBytes: bigint): PageReader {
  return async (address) => {
    const parts = [timeline, Number(address >> 32n), Number((address & 0xffff_ffffn) / segmentBytes)];
    const values = [`pg_wal/${parts.map(hex8).join('')}`, Number(address % segmentBytes)];
    const { page } = (await query(pageSql, values)) as { readonly page: string | null };
    const bytes = Buffer.from(page ?? '', 'base64');
    return bytes.length === pageBytes ? bytes : null;
  };
}
