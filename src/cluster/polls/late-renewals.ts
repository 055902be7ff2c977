/** Reads the closest call of a master's lease from the events (core/lease/late-renewal.ts). */
import type pg from 'pg';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import { serverPollTimeoutMs } from './cluster-poll.js';

export interface LateRenewal {
  readonly node: string;
  readonly at: Date;
  readonly lateMs: number;
  readonly slackMs: number;
  readonly comfortableMs: number;
}

const sql = `select e.node, e.at, d.* from pgkeeper.events e,
    jsonb_to_record(e.details) d ("lateMs" float8, "slackMs" float8, "comfortableMs" float8)
  where e.code = 'renewal-late' and e.at > now() - interval '1 day' order by d."comfortableMs" desc, e.at desc limit 1`;

/** Null if the last day had none. */
export async function readLateRenewal(client: pg.Client): Promise<LateRenewal | null> {
  const { rows } = await queryWithTimeout(client, sql, [], 2 * serverPollTimeoutMs);
  return (rows[0] as LateRenewal | undefined) ?? null;
}
