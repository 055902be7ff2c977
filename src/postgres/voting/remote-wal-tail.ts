/**
 * Finds out whether another node's WAL ends within a record. Until that is known, the node seems to have WAL left to
 * replay, and no election can compare it across timelines. It reads on a temporary connection, because a slow read on
 * a voter's session could cost that vote.
 */
import { serverMajorSql } from '../../core/formats/postgres-versions.js';
import type { Observation } from '../../core/model/types.js';
import { queryWithTimeout, withClient } from '../client/connect.js';
import { pageReader } from './wal-comparison.js';
import { formatOfPage, pageBytes } from './wal-page.js';
import { examineTail } from './wal-tail.js';

/** Most elections are over by then, and need no such read. */
const restMs = 1000;
const retryMs = 5000;
const timeoutMs = 5000;

/** The result never waits: it is false until a read for the same positions has ended. */
export function remoteWalTail(conninfo: string): (poll: Observation) => boolean {
  let known = { positions: '', readAt: 0, endsWithinRecord: false };
  return (poll) => {
    const now = performance.now();
    const positions = [poll.timeline, poll.replayed, poll.received].join();
    if (known.positions !== positions) known = { positions, readAt: now + restMs, endsWithinRecord: false };
    const asked = known;
    if (!asked.endsWithinRecord && poll.waitsForWal && now >= asked.readAt) {
      asked.readAt = Number.POSITIVE_INFINITY;
      void readTail(conninfo, poll)
        // The election then reports that it cannot compare this node.
        .catch(() => false)
        .then((endsWithinRecord) =>
          Object.assign(asked, { endsWithinRecord, readAt: performance.now() + retryMs }),
        );
    }
    return asked.endsWithinRecord;
  };
}

function readTail(conninfo: string, { timeline, replayed, received }: Observation): Promise<boolean> {
  return withClient(
    conninfo,
    { applicationName: 'pgkeeper probe', connectTimeoutMs: timeoutMs },
    async (client) => {
      const query = async (sql: string, values: unknown[]): Promise<unknown> =>
        (await queryWithTimeout(client, sql, values, timeoutMs)).rows[0];
      const sql = `select ${serverMajorSql} as major, bytes_per_wal_segment as bytes from pg_catalog.pg_control_init()`;
      const { major, bytes } = (await query(sql, [])) as { readonly major: number; readonly bytes: number };
      const read = async (at: bigint): Promise<Buffer | null> => {
        const offset = at % BigInt(pageBytes);
        for (let each = timeline; each > 0; each -= 1) {
          const page = await pageReader(query, each, BigInt(bytes))(at - offset);
          if (page !== null) return formatOfPage(page, at - offset, major) && page.subarray(Number(offset));
        }
        return null;
      };
      const steps = examineTail(replayed, received, BigInt(bytes));
      let step = steps.next();
      while (!step.done) step = steps.next(await read(step.value.at));
      return step.value;
    },
  );
}
