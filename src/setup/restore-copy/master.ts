/** What `restore open` needs from the master: its timeline, and a commit after the target in the archive. */
import type pg from 'pg';
import { withSession } from '../../cluster/connection/session.js';
import { pollUntil } from '../../poll-until.js';
import { parseTarget, queryWithTimeout } from '../../postgres/client/connect.js';
import { readControlFile } from '../../process/control-file.js';
import { workerLogin } from '../../process/worker-login.js';
import { maskedMessageOf } from '../../text/error-text.js';
import type { RestoreControl } from '../restore/backup-command.js';
import type { CopyRequest } from './request.js';

export interface ArchiveSource {
  /** Never `latest`, because a test restore may have written a later timeline into the archive. */
  readonly timeline: number;
  readonly master: { readonly host: string; readonly port: number } | null;
  readonly warning: string | null;
}

const answerTimeoutMs = 10_000;

async function ask(client: pg.Client, sql: string, ...values: string[]): Promise<unknown> {
  return Object.values((await queryWithTimeout(client, sql, values, answerTimeoutMs)).rows[0] ?? {})[0];
}

async function masterConninfo(dataDirectory: string): Promise<string> {
  return withSession(workerLogin(dataDirectory), async ({ client, conninfo }) => {
    if ((await ask(client, 'select pg_is_in_recovery()')) === false) return conninfo;
    const found = await ask(client, 'select conninfo from pgkeeper.node_info where is_master');
    if (typeof found !== 'string') throw new Error('the registry has no master');
    return found;
  });
}

/** A failure is only a warning, because the archive may already reach the target. */
export async function archiveUpToNow(
  { dataDirectory, timeoutMs }: CopyRequest,
  control: RestoreControl,
): Promise<ArchiveSource> {
  try {
    return await withSession(await masterConninfo(dataDirectory), async ({ client, conninfo }) => {
      const segment = String(await ask(client, 'select pg_walfile_name(pg_current_wal_lsn())'));
      const { host, port } = parseTarget(conninfo);
      const warning = await archive(client, timeoutMs, control).then(
        () => null,
        (error: unknown) =>
          `the master's newest WAL is not archived (${maskedMessageOf(error)}); trying with what the archive has`,
      );
      return { timeline: Number.parseInt(segment.slice(0, 8), 16), master: { host, port }, warning };
    });
  } catch (error) {
    const own = readControlFile(dataDirectory);
    const timeline = Math.max(own.timeline, own.minRecovery?.timeline ?? 0);
    const warning = `this node leads to no master (${maskedMessageOf(error)}); trying with its timeline ${timeline}, and with what the archive has`;
    return { timeline, master: null, warning };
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
