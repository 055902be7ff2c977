/** What `restore open` needs from the master: its timeline, and a commit after the target in the archive. */

import type pg from 'pg';
import { ask, masterConninfo } from '../../backup/sql/ask-master.js';
import { withSession } from '../../cluster/connection/session.js';
import { pollUntil } from '../../poll-until.js';
import { parseTarget } from '../../postgres/client/connect.js';
import { readControlFile } from '../../process/control-file.js';
import { maskedMessageOf } from '../../text/error-text.js';
import type { RestoreControl } from '../recovery/backup-command.js';
import type { CopyRequest } from './request.js';

export interface ArchiveSource {
  /** The master's, or without a master the node's. */
  readonly timeline: number;
  readonly master: { readonly host: string; readonly port: number } | null;
  readonly warning: string | null;
  /** By the master's clock, if there is one. Without a warning, the archive has a commit after it. */
  readonly nowMs: number;
  /** The names of the tablespaces outside the data directory. Null without a master. */
  readonly tablespaces: readonly string[] | null;
  /** A time at which the target transaction had not begun; 0 if none is known. Null without a master or such a target. */
  readonly beforeXidMs: number | null;
}

/** The pause puts the rounded time after every earlier commit. */
const clockSql = 'select floor(extract(epoch from clock_timestamp()) * 1000)::float8 from pg_sleep(0.002)';

const tablespacesSql = `select array(select spcname::text from pg_tablespace where pg_tablespace_location(oid) like '/%')`;

/** The workers write these rows regularly, so their xmin dates a transaction id. */
const beforeXidSql = `select coalesce(extract(epoch from greatest(
    (select max(at) from pgkeeper.lag_samples where age(xmin) > age($1::xid)),
    (select max(ended_at) from pgkeeper.backups where age(xmin) > age($1::xid)))) * 1000, 0)::float8`;

/** A failure is only a warning, because the archive may already reach the target. */
export async function archiveUpToNow(request: CopyRequest, control: RestoreControl): Promise<ArchiveSource> {
  const { dataDirectory, timeoutMs, target } = request;
  try {
    return await withSession(await masterConninfo(request), async ({ client, conninfo }) => {
      const segment = String(await ask(client, 'select pg_walfile_name(pg_current_wal_lsn())'));
      const { host, port } = parseTarget(conninfo);
      const facts = {
        nowMs: Number(await ask(client, clockSql)),
        tablespaces: (await ask(client, tablespacesSql)) as readonly string[],
        // An older registry lacks the tables.
        beforeXidMs:
          target?.kind === 'xid'
            ? await ask(client, beforeXidSql, target.value).then(Number, () => null)
            : null,
      };
      const warning = await archive(client, timeoutMs, control).then(
        () => null,
        (error: unknown) =>
          `the master's newest WAL is not archived (${maskedMessageOf(error)}); trying with what the archive has`,
      );
      return {
        ...facts,
        timeline: Number.parseInt(segment.slice(0, 8), 16),
        master: { host, port },
        warning,
      };
    });
  } catch (error) {
    const own = readControlFile(dataDirectory);
    const timeline = Math.max(own.timeline, own.minRecovery?.timeline ?? 0);
    const warning = `this node leads to no master (${maskedMessageOf(error)}); trying with what the archive has`;
    return { timeline, master: null, warning, nowMs: Date.now(), tablespaces: null, beforeXidMs: null };
  }
}

async function archive(
  client: pg.Client,
  timeoutMs: number,
  { signal, onProgress }: RestoreControl,
): Promise<void> {
  if ((await ask(client, 'show archive_mode')) === 'off') throw new Error('archive_mode is off');
  await ask(client, 'set synchronous_commit = local');
  // Recovery reaches a time only at a later commit.
  await ask(client, 'select pg_current_xact_id()');
  const segment = await ask(client, 'select pg_walfile_name(pg_switch_wal() - 1)');
  onProgress(`waiting for the master to archive ${segment}`);
  const isArchived = async (): Promise<boolean> =>
    signal.aborted ||
    (await ask(
      client,
      'select size is null from pg_stat_file($1, true)',
      `pg_wal/archive_status/${segment}.ready`,
    )) === true;
  if ((await pollUntil({ everyMs: 100, timeoutMs }, isArchived)) === null)
    throw new Error(`${segment} still waits after --timeout; see pgkeeper check`);
}
