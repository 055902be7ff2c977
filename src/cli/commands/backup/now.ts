/** `pgkeeper backup now`: requests a backup, and follows its row in pgkeeper.backups. */
import { setTimeout as delay } from 'node:timers/promises';
import { type ConnectionOptions, conninfoOf } from '../../../cluster/connection/connection-options.js';
import { withReusedSession } from '../../../cluster/connection/session.js';
import { sqlFailure } from '../../../cluster/connection/sql-failure.js';
import { onMaster } from '../../../cluster/polls/on-master.js';
import {
  type BackupRun,
  type BackupType,
  damageMark,
  readRunsSince,
  requestBackup,
} from '../../../postgres/upkeep/backups.js';
import { CommandFailure, type ExitCode, exitCodes, wrongUsage } from '../../../terminal/exit-codes.js';
import { print, printJson, printStderr } from '../../../terminal/output.js';
import { parseTimeout } from '../../../terminal/timeout-option.js';
import { ageText } from '../../../text/duration.js';
import { maskedMessageOf } from '../../../text/error-text.js';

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
  const { askedAt, conninfo } = await onMaster(conninfoOf(options), async ({ client, conninfo }) => ({
    askedAt: await requestBackup(client, type).catch((error: unknown) => Promise.reject(sqlFailure(error))),
    conninfo,
  }));
  const run = options.wait ? await follow(conninfo, askedAt, type, timeoutMs) : null;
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

/** A backup has no time limit while a server shows it as running. */
async function follow(
  conninfo: string,
  askedAt: number,
  type: BackupType,
  timeoutMs: number,
): Promise<BackupRun> {
  let [shown, shownAt, problem] = ['', 0, ''];
  for (let seenAt = performance.now(); performance.now() - seenAt < timeoutMs; await delay(pollMs)) {
    const runs = await withReusedSession(conninfo, ({ client }) => readRunsSince(client, askedAt)).catch(
      (error: unknown) => {
        problem = `the master does not answer any more: ${maskedMessageOf(error)}`;
        return null;
      },
    );
    if (runs === null) continue;
    problem = '';
    const own = runs.find((one) => one.startedAt >= askedAt && (type === 'incr' || one.type === type));
    if (own !== undefined && own.state !== 'running') return own;
    const running = runs.find(({ state }) => state === 'running');
    if (running === undefined) continue;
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
      : [
          'The master needs pg_keeper.backup_command, and a running worker of release 0.8.0 or newer. The request stays.',
        ],
  );
}
