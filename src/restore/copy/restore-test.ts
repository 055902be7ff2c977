/** `pgkeeper restore test`: opens a copy of the present, verifies it, removes it, and records the result on the master. */

import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';
import { masterConninfo } from '../../backup/sql/ask-master.js';
import {
  endAbandonedTests,
  probeCommit,
  recordTestEnd,
  recordTestStart,
  type TestResult,
} from '../../backup/sql/restore-tests.js';
import { withSession } from '../../cluster/connection/session.js';
import { sqlFailure } from '../../cluster/connection/sql-failure.js';
import { removeRestoreCopy } from '../../process/copy/restore-copy.js';
import type { ScheduledTest } from '../../process/copy/restore-lock.js';
import { CommandFailure, exitCodes, refused } from '../../terminal/exit-codes.js';
import { print, printJson, printStderr } from '../../terminal/output.js';
import { ageText } from '../../text/duration.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { oneLine } from '../../text/one-line.js';
import { chooseFolder } from './folders.js';
import { GiveWay } from './give-way.js';
import { type OpenCopy, openCopy, stopSignals } from './open.js';
import { type CopyRequest, type RestoreOptions, readRequest } from './request.js';
import { queryCopy } from './server.js';
import { NoSpace } from './space.js';
import { verifyPages } from './verify-pages.js';

const probeMs = 1000;

type Node = Pick<CopyRequest, 'dataDirectory' | 'login' | 'nodeName'>;

/** A scheduled test also gives way to the cluster, and ends with its worker. */
export async function runRestoreTest(
  options: RestoreOptions,
  node: Node,
  scheduled: ScheduledTest | null,
): Promise<void> {
  const controller = new AbortController();
  const interrupt = (why: string): void => controller.abort(new Error(why));
  for (const name of stopSignals) process.on(name, () => interrupt('an operator has interrupted it'));
  if (scheduled !== null) listenToWorker(interrupt);
  // An operator's mistake in the options is no failure of a backup.
  const manual = scheduled === null ? readRequest(options, 'test') : null;
  if (manual !== null) chooseFolder(manual);
  const outcome = await withSession(await masterConninfo(node), async ({ client }) => {
    await endAbandonedTests(client, node.nodeName).catch((error: unknown) =>
      Promise.reject(sqlFailure(error)),
    );
    if (scheduled?.onlyCleans === true) return null;
    const startedAt = await recordTestStart(client, node.nodeName, scheduled?.newestAt ?? null);
    if (startedAt === null)
      throw refused('another node is testing the backups', ['See pgkeeper backup list.']);
    const database = client.database ?? 'postgres';
    const watching = watchMaster(client, startedAt, scheduled === null ? null : new GiveWay(), controller);
    const test = async (): Promise<TestResult> => {
      const request = { ...(manual ?? readRequest(options, 'test')), ...node };
      return verifyCopy(request, { startedAt, database }, controller.signal);
    };
    const ended = await test().then(
      (result) => ({ result, hints: [] }),
      (error: unknown) => ({
        result: resultOf(error, controller.signal),
        hints: error instanceof CommandFailure ? error.hints : [],
      }),
    );
    interrupt('it has ended');
    await watching;
    return { startedAt, ...ended };
  });
  if (outcome === null) return;
  const { startedAt, result, hints } = outcome;
  await withSession(await masterConninfo(node), ({ client }) =>
    recordTestEnd(client, startedAt, result),
  ).catch((error: unknown) => printStderr(`warning: the result is not recorded: ${maskedMessageOf(error)}`));
  const durationMs = Math.round(performance.now());
  if (options.json === true) printJson({ ...result, node: node.nodeName, durationMs });
  if (result.state !== 'passed')
    throw new CommandFailure(
      exitCodes.failed,
      `the restore test ${result.state === 'failed' ? 'failed' : 'was interrupted'}: ${result.detail}`,
      hints,
    );
  if (options.json !== true) print(`The restore test passed after ${ageText(durationMs)}: ${result.detail}.`);
}

/** The worker writes why the test must end. The pipe also closes when the worker is killed. */
function listenToWorker(interrupt: (why: string) => void): void {
  process.stdin.on('data', (why) => interrupt(String(why).trim()));
  process.stdin.on('close', () => interrupt('its worker has stopped'));
  process.stdin.unref();
  process.stdout.on('error', () => undefined);
  process.stderr.on('error', () => undefined);
}

async function watchMaster(
  client: pg.Client,
  startedAt: number,
  giveWay: GiveWay | null,
  controller: AbortController,
): Promise<void> {
  const { signal } = controller;
  try {
    for (; ; await delay(probeMs, undefined, { signal })) {
      const probe = await probeCommit(client, startedAt, giveWay?.expectedLsn ?? '0/0');
      const why = giveWay?.judge(probe) ?? null;
      if (why !== null) controller.abort(new Error(why));
    }
  } catch (error) {
    controller.abort(new Error(`the master took no commit (${maskedMessageOf(error)})`));
  }
}

function resultOf(error: unknown, signal: AbortSignal): TestResult {
  const lacksSpace = [error, (error as Error).cause].some((one) => one instanceof NoSpace);
  const detail = oneLine(maskedMessageOf(signal.reason ?? error)).slice(0, 2000);
  return { state: signal.aborted || lacksSpace ? 'interrupted' : 'failed', backup: null, detail };
}

interface Start {
  readonly startedAt: number;
  /** That of the registry. */
  readonly database: string;
}

async function verifyCopy(request: CopyRequest, start: Start, signal: AbortSignal): Promise<TestResult> {
  let pages = '';
  const verify = async (folder: string, ofCopy: AbortSignal): Promise<void> => {
    printStderr("verifying the pages' checksums");
    pages = await verifyPages(request.binDirectory, folder, ofCopy);
  };
  const opened = await openCopy(request, { signal, verify });
  try {
    await refuseIncomplete(opened, start);
  } finally {
    await removeRestoreCopy(opened.copy);
  }
  const { backup, databases, warnings } = opened;
  const facts = [
    `${backup ?? 'the backup'} was recovered up to the start of the test`,
    pages,
    `all databases open (${databases.length})`,
  ];
  return { state: 'passed', backup, detail: oneLine([...facts, ...warnings].join('; ')).slice(0, 2000) };
}

async function refuseIncomplete(
  { copy, user, unreadable, lastCommit, warnings }: OpenCopy,
  { startedAt, database }: Start,
): Promise<void> {
  if (unreadable.length > 0) throw new Error(unreadable.join('; '));
  const sql = `select from pgkeeper.restore_tests where started_at = '${new Date(startedAt).toISOString()}'`;
  const found = await queryCopy(copy.sockets, user, database, sql).catch((error: unknown) =>
    // The copy may be older than the table.
    (error as { readonly code?: unknown }).code === '42P01' ? [] : Promise.reject(error),
  );
  if (found.length === 0)
    throw new Error(
      [
        `the archive does not reach the start of the test; its last commit is of ${lastCommit ?? 'the backup'}`,
        ...warnings,
      ].join('; '),
    );
}
