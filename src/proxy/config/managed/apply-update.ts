/**
 * Validates the proxies' new files, replaces the old ones, reloads the programs, and logs in through them. After a
 * failure it puts the old files back.
 */

import { pollUntil } from '../../../poll-until.js';
import { classifyFailure } from '../../../postgres/client/failure.js';
import { renewPoolSessions, sendBetweenLogins } from '../../../postgres/upkeep/between-logins.js';
import { askConsole } from '../../../postgres/upkeep/pool-closure.js';
import { examineConsole, pausedAlready, withConsole } from '../../../postgres/upkeep/pool-console.js';
import { hasCode } from '../../../process/files/access.js';
import { readFileOrEmpty } from '../../../process/read-file-or-empty.js';
import { listensAt, tcpSockets } from '../../../process/tcp-sockets.js';
import { maskedMessageOf } from '../../../text/error-text.js';
import { askHaproxy, loadedDescription } from '../../files/haproxy-control.js';
import { type UpdateResult, workerFiles } from '../../files/managed.js';
import { hasLoaded, type ShownSetting } from '../../files/pool-reload.js';
import { UndoableWrites } from '../install/host-files.js';
import { validateHaproxy } from '../install/validate.js';
import { refuseUnseenMaster, verifyPool, verifyWritePort } from '../install/verify.js';
import { type Plan, Postponed, postpone } from './plan-update.js';

const stepTimeoutMs = 10_000;

/** Undefined if HAProxy does not run. systemd then starts it with the file that it finds. */
function runningDescription({ host, request }: Plan): Promise<string | null | undefined> {
  return loadedDescription().catch(async (error: unknown) => {
    if (
      hasCode(error, 'ENOENT', 'ECONNREFUSED') &&
      !tcpSockets().some((one) => listensAt(one, host, request.writePort))
    )
      return undefined;
    throw new Error(`HAProxy does not answer on its control socket: ${maskedMessageOf(error)}`);
  });
}

/** None if PgBouncer does not run. */
function runningSettings(login: string): Promise<readonly ShownSetting[]> {
  return withConsole(login, 'pgkeeper', (client) => askConsole<ShownSetting>(client, 'SHOW CONFIG')).catch(
    (error: unknown) =>
      classifyFailure(error).kind === 'refused'
        ? []
        : Promise.reject(new Error(`PgBouncer's console does not answer: ${maskedMessageOf(error)}`)),
  );
}

export async function applyUpdate(plan: Plan): Promise<UpdateResult> {
  const { found, files, master, pool } = plan;
  const stale = [...files.texts].filter(([path, text]) => readFileOrEmpty(path) !== text);
  const isStale = (path: string): boolean => stale.some(([one]) => one === path);
  const running = await runningDescription(plan);
  // A pool that does not answer must not keep HAProxy from learning of a node.
  const settings = pool === null ? [] : await runningSettings(pool.login).catch((error: Error) => error);
  const shown = settings instanceof Error ? [] : settings;
  const reloads: Reloads = {
    haproxy: running !== undefined && running !== files.description,
    hasPool: shown.length > 0,
    // A server_check_query of --set hides the checksum.
    pool: shown.length > 0 && (isStale(workerFiles.poolSettings) || !hasLoaded(shown, pool?.ini ?? '')),
  };
  if (reloads.haproxy || reloads.pool) {
    // A reloaded HAProxy has forgotten the last master.
    await refuseUnseenMaster(found.nodes, master.name).catch(postpone);
    if (pool !== null && (await examineConsole(pool.login, 'pgkeeper'))?.endsWith(pausedAlready))
      throw new Postponed('the pool is paused');
  }
  if (reloads.haproxy || isStale(workerFiles.haproxy))
    await validateHaproxy({ program: plan.haproxyProgram }, files.texts.get(workerFiles.haproxy) ?? '');
  const writes = new UndoableWrites();
  try {
    for (const [path, text] of stale) writes.write({ path, text, access: { mode: 0o644 } });
    await reload(plan, reloads, files.description);
    await verify(plan, reloads, running !== undefined);
  } catch (error) {
    // After a change of master, the failure says nothing about the files, and HAProxy must not forget its master again.
    if ((await plan.findMaster()).startedAt !== master.startedAt)
      throw new Postponed('the master has changed');
    writes.undo();
    await reload(plan, reloads, null).catch(() => undefined);
    throw error;
  }
  if (settings instanceof Error) throw settings;
  const changes = [
    ...(reloads.haproxy || isStale(workerFiles.haproxy) ? ['HAProxy'] : []),
    ...(reloads.pool || isStale(workerFiles.poolSettings) ? ['PgBouncer'] : []),
  ];
  return { state: 'current', changes };
}

interface Reloads {
  readonly haproxy: boolean;
  readonly pool: boolean;
  /** A PgBouncer runs, and answers. */
  readonly hasPool: boolean;
}

/** `description` is that of HAProxy's file. Null takes any. */
async function reload({ pool }: Plan, reloads: Reloads, description: string | null): Promise<void> {
  const first = (): Promise<void> => reloadHaproxy(description);
  // Only the new process checks the servers. It does not count the sessions of the former one, so those must end at once.
  if (reloads.haproxy)
    await (pool !== null && reloads.hasPool ? renewPoolSessions(pool.login, { first }) : first());
  if (pool !== null && reloads.pool) await sendBetweenLogins(pool.login, 'RELOAD');
}

async function reloadHaproxy(description: string | null): Promise<void> {
  // Before HAProxy 2.7, the socket closes without an answer.
  const answer = await askHaproxy('reload').catch(() => '');
  if (answer.startsWith('Success=0'))
    throw new Error(
      `HAProxy has not loaded the new file: ${/\[ALERT].*/.exec(answer)?.[0] ?? 'see its log'}`,
    );
  const isLoaded = async (): Promise<boolean> =>
    description === null || (await loadedDescription().catch(() => null)) === description;
  if (!(await pollUntil({ everyMs: 100, timeoutMs: stepTimeoutMs }, isLoaded)))
    throw new Error('HAProxy has not loaded the new file');
}

async function verify(plan: Plan, reloads: Reloads, hasHaproxy: boolean): Promise<void> {
  const { request, found, host, master, pool } = plan;
  if (reloads.haproxy) await verifyWritePort(master, { host, port: request.writePort }, stepTimeoutMs);
  if (pool === null || !reloads.pool) return;
  if (!hasLoaded(await runningSettings(pool.login), pool.ini))
    throw new Error('PgBouncer has not loaded the new settings');
  if (hasHaproxy) await verifyPool(pool.login, found.facts.database, master.name, stepTimeoutMs);
}
