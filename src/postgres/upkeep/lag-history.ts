/** Records the standbys' lag on the master, and reads it on any node as series for a chart. */
import type pg from 'pg';
import {
  isoTimeSql,
  queriesWithin,
  type Unavailable,
  unavailable,
  unavailableBy,
} from '../client/optional-objects.js';
import { upkeepLimitsSql } from './housekeeping.js';

/** The largest values among the samples of one step. They are null while the standby is disconnected. */
export interface LagPoint {
  /** The time of the step's last sample: ISO 8601, by the clock of the master that took it. */
  readonly at: string;
  /** Bytes of the master's WAL that the standby had not replayed. */
  readonly lagBytes: number | null;
  /** The part of them that it had not flushed either. */
  readonly flushLagBytes: number | null;
  readonly timeLagMs: number | null;
}

export interface LagSeries {
  readonly name: string;
  /** Oldest first. A step without samples has no point. */
  readonly points: readonly LagPoint[];
}

export interface LagHistoryOptions {
  /** When it passes, the client is closed and the call throws. */
  readonly timeoutMs: number;
  /** How far back to read. The default is one hour. */
  readonly periodMs?: number;
  /** The most points in a series. The default is 240. */
  readonly points?: number;
}

export type LagHistory =
  | {
      readonly kind: 'lag-history';
      /** The samples of each step of this length are merged into one point. */
      readonly stepMs: number;
      /** Sorted by name. */
      readonly series: readonly LagSeries[];
    }
  | Unavailable;

/**
 * Steps are aligned to the Unix epoch, so that old points stay the same between two reads. A sample from a
 * master whose clock is ahead counts for the current step.
 */
const seriesSql = `select name, ${isoTimeSql('max(at)')} as at, max(replication_lag + apply_lag)::float8 as "lagBytes",
    max(replication_lag)::float8 as "flushLagBytes", (extract(epoch from max(time_lag)) * 1000)::float8 as "timeLagMs"
  from pgkeeper.lag_history h where h.at > now() - $1::float8 * interval '1 millisecond'
  group by name, floor(date_part('epoch', least(h.at, now())) * 1000 / $2::float8)
  order by name, max(h.at)`;

/** Returns `unavailable` on a registry of version 0.2.0, or without the privilege. Throws on other errors. */
export async function readLagHistory(client: pg.Client, options: LagHistoryOptions): Promise<LagHistory> {
  const { timeoutMs, periodMs = 3_600_000, points = 240 } = options;
  const stepMs = Math.ceil(periodMs / points);
  try {
    const query = queriesWithin(client, timeoutMs);
    const rows = await query<LagPoint & { readonly name: string }>(seriesSql, [periodMs, stepMs]);
    const series = [...new Set(rows.map(({ name }) => name))].map((name) => ({
      name,
      points: rows
        .filter((row) => row.name === name)
        .slice(-points)
        .map(({ name: _, ...point }) => point),
    }));
    return { kind: 'lag-history', stepMs, series };
  } catch (error) {
    return unavailableBy(error, 'pgkeeper.lag_history');
  }
}

/** The table keeps at most this many rows, whatever the retention is. */
export const maxLagSamples = 500_000;
/** The most rows that one sample deletes for each of the two limits. */
const deleteBatch = 1000;

/** In repl_status, only a master has a row with the state "master". So a standby inserts nothing. */
const recordSql = `with lags as materialized (select * from pgkeeper.repl_status)
  insert into pgkeeper.lag_samples (at, master, name, state, replication_lag, apply_lag, time_lag)
  select now(), m.name, s.name, s.state, s.replication_lag, s.apply_lag, s.time_lag
  from lags m join lags s on s.name <> m.name where m.state = 'master'`;

const deleteSql = `delete from pgkeeper.lag_samples where id = any (array(
  (select id from pgkeeper.lag_samples where at < now() - $1::float8 * interval '1 millisecond' order by at limit ${deleteBatch})
  union all
  (select id from pgkeeper.lag_samples where id <= (select max(id) from pgkeeper.lag_samples) - ${maxLagSamples}
   order by id limit ${deleteBatch})))`;

/** Returns no row if the table is missing. Asking first keeps an error per sample out of the server log. */
const accessSql = `select has_table_privilege(c.oid, 'insert') as granted
  from pg_class c join pg_namespace n on n.oid = c.relnamespace where n.nspname = 'pgkeeper' and c.relname = 'lag_samples'`;

export interface LagUpkeep {
  /** False only deletes old samples. */
  readonly records: boolean;
  readonly retentionMs: number;
  readonly timeoutMs: number;
}

/**
 * Inserts one sample for each standby, and deletes a batch of old samples. It does not wait for standbys,
 * and waits at most 100 ms for a lock. It changes settings of the session. Returns null if it succeeded.
 */
export async function maintainLagHistory(client: pg.Client, upkeep: LagUpkeep): Promise<Unavailable | null> {
  const query = queriesWithin(client, upkeep.timeoutMs);
  try {
    await query(upkeepLimitsSql(upkeep.timeoutMs), []);
    const [access] = await query<{ readonly granted: boolean }>(accessSql, []);
    if (access?.granted !== true)
      return unavailable(
        access === undefined ? 'missing-object' : 'missing-privilege',
        'pgkeeper.lag_history',
      );
    if (upkeep.records) await query(recordSql, []);
    await query(deleteSql, [upkeep.retentionMs]);
    return null;
  } catch (error) {
    return unavailableBy(error, 'pgkeeper.lag_history');
  }
}
