/** `pgkeeper backup now`: requests a backup, and follows its row in pgkeeper.backups. */

import { setTimeout as delay } from 'node:timers/promises';
import { type ConnectionOptions, conninfoOf } from '../../cluster/connection/connection-options.js';
import { type Session, withReusedSession } from '../../cluster/connection/session.js';
import { sqlFailure } from '../../cluster/connection/sql-failure.js';
import { loginOnMaster } from '../../cluster/polls/master-login.js';
import { onMaster } from '../../cluster/polls/on-master.js';
import { queryRows } from '../../postgres/registry/cluster-settings.js';
import { CommandFailure, type ExitCode, exitCodes, wrongUsage } from '../../terminal/exit-codes.js';
import { print, printJson, printStderr } from '../../terminal/output.js';
import { parseTimeout } from '../../terminal/timeout-option.js';
import { ageText } from '../../text/duration.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { type BackupRun, type BackupType, damageMark, readRunsSince, requestBackup } from '../sql/backups.js';

export interface BackupOptions extends ConnectionOptions {
  readonly full?: boolean;
  readonly wait: boolean;
  readonly timeout: string;
  readonly dataDirectory?: string;
  readonly json?: boolean;
}

const pollMs = 500;
const progressMs = 30_000;
const retries = 'The request stays, and the master retries. See pgkeeper backup list.';

export async function runBackupNow(options: BackupOptions): Promise<ExitCode> {
  if (options.dataDirectory !== undefined)
    throw wrongUsage('backup now takes no -D', ['It connects to a node, like status.']);
  const timeoutMs = parseTimeout(options);
  const type = options.full === true ? 'full' : 'incr';
  // A standby would learn of the run only with a delay.
  const { askedAt, servers } = await onMaster(conninfoOf(options), async (session) => ({
    askedAt: await requestBackup(session.client, type).catch((error: unknown) =>
      Promise.reject(sqlFailure(error)),
    ),
    servers: { master: session.conninfo, standbys: options.wait ? await standbyLogins(session) : [] },
  }));
  const run = options.wait ? await follow(servers, askedAt, type, timeoutMs) : null;
  const durationMs = run?.endedAt == null ? null : run.endedAt - run.startedAt;
  if (options.json === true) {
    const { node = null, state = 'requested', detail = '' } = run ?? {};
    printJson({ node, type: run?.type ?? type, state, detail, durationMs });
  }
  if (run !== null && run.state !== 'done')
    throw new CommandFailure(
      exitCodes.failed,
      `the backup ${run.state === 'failed' ? 'failed' : 'was interrupted'} on ${run.node}: ${run.detail}`,
      [retries],
    );
  if (run?.detail.startsWith(damageMark) === true)
    throw new CommandFailure(exitCodes.failed, `the backup is stored, but has ${run.detail}`, [
      'See pgkeeper check.',
    ]);
  if (options.json !== true)
    print(
      run === null
        ? 'The backup is requested.'
        : `The ${nameOf(run)} backup on ${run.node} is done, after ${ageText(durationMs ?? 0)}.`,
    );
  return exitCodes.done;
}

const nameOf = ({ type }: BackupRun): string => (type === 'full' ? 'full' : 'incremental');

/** The conninfos of the standbys that admit this user. */
async function standbyLogins(master: Session): Promise<readonly string[]> {
  const sql = 'select conninfo from pgkeeper.node_info where not is_master';
  // A role may request backups without the right to read conninfos.
  const nodes = await queryRows<{ conninfo: string }>(master.client, sql).catch(() => []);
  const logins = await Promise.allSettled(
    nodes.map(async (node) => {
      const { client, conninfo } = await loginOnMaster(master, node.conninfo);
      await client.end();
      return conninfo;
    }),
  );
  return logins.flatMap((login) => (login.status === 'fulfilled' ? login.value : []));
}

/** A backup has no time limit while the master shows it as running. If that is lost, its successor records the end. */
async function follow(
  { master, standbys }: { readonly master: string; readonly standbys: readonly string[] },
  askedAt: number,
  type: BackupType,
  timeoutMs: number,
): Promise<BackupRun> {
  const read = (conninfo: string): Promise<readonly BackupRun[]> =>
    withReusedSession(conninfo, ({ client }) => readRunsSince(client, askedAt));
  let [shown, shownAt, problem] = ['', 0, ''];
  for (let seenAt = performance.now(); performance.now() - seenAt < timeoutMs; await delay(pollMs)) {
    problem = '';
    const runs = await read(master).catch((error: unknown) => {
      problem = `the master does not answer any more: ${maskedMessageOf(error)}`;
      return Promise.any(standbys.map(read)).catch(() => []);
    });
    const own = runs.find((one) => one.startedAt >= askedAt && (type === 'incr' || one.type === type));
    if (own !== undefined && own.state !== 'running') return own;
    const running = runs.find(({ state }) => state === 'running');
    if (running === undefined || problem !== '') continue;
    seenAt = performance.now();
    const text = `${own === undefined ? 'waiting for an earlier' : 'taking the'} ${nameOf(running)} backup on ${running.node}`;
    if (text === shown && seenAt - shownAt < progressMs) continue;
    printStderr(`${text}; Ctrl-C ends only the wait`);
    [shown, shownAt] = [text, seenAt];
  }
  throw new CommandFailure(
    exitCodes.timeout,
    problem || 'no backup has started',
    problem
      ? [retries]
      : ['The master needs pg_keeper.backup_command, and a running worker. The request stays.'],
  );
}
