/**
 * Sends PAUSE, RECONNECT or RELOAD to a pool of pgkeeper at a moment when it has no login under way on the server. These
 * commands break such a login off. That counts as a failed login, and the next clients then get an error instead of waiting.
 *
 * A full pool always has logins that wait in HAProxy's queue. For the moment that it takes to admit them, the pool is
 * told to open no further sessions, and to give some up. Running transactions and waiting clients notice nothing.
 */
import type pg from 'pg';
import { pollUntil } from '../../poll-until.js';
import { queryWithTimeout } from '../client/connect.js';
import { ConsoleUndo } from './console-undo.js';
import { askConsole, setCommand } from './pool-closure.js';
import { commandTimeoutMs, withConsole } from './pool-console.js';

/** A login that takes longer probably waits in the queue. */
const usualLoginMs = 200;
const queueMs = 2000;

/** The odd lifetime tells these settings from an operator's. */
const emptying = { default_pool_size: '1', server_lifetime: '0.45' } as const;

export const isEmptyingQueue = (settings: ReadonlyMap<string, string>): boolean =>
  settings.get('server_lifetime') === emptying.server_lifetime;

export interface SendOptions {
  readonly applicationName?: string;
  /** For the wait and the command together. */
  readonly timeoutMs?: number;
  /** Runs before the command, while a full pool opens no further sessions. */
  readonly first?: () => Promise<void>;
}

/** If the logins do not end, as without a master, this sends the command all the same. */
export async function sendBetweenLogins(
  login: string,
  command: string,
  { applicationName = 'pgkeeper', timeoutMs = queueMs + commandTimeoutMs, first }: SendOptions = {},
): Promise<void> {
  await withConsole(login, applicationName, async (client) => {
    const hasNoLogins = (withinMs: number): Promise<boolean | null> =>
      pollUntil({ everyMs: 10, timeoutMs: withinMs }, async () =>
        (await askConsole<{ sv_login: number }>(client, 'SHOW POOLS')).every((row) => !Number(row.sv_login)),
      );
    let startedAt = performance.now();
    const isQuiet = await hasNoLogins(Math.min(usualLoginMs, timeoutMs / 4));
    const undo = isQuiet ? null : await undoOf(client, login);
    let isReloaded = false;
    try {
      if (undo !== null)
        for (const [name, value] of Object.entries(emptying))
          await askConsole(client, setCommand(name, value));
      if (first !== undefined) {
        await first();
        startedAt = performance.now();
      }
      if (!isQuiet || first !== undefined) await hasNoLogins(Math.min(queueMs, timeoutMs / 2));
      const leftMs = Math.max(timeoutMs / 4, timeoutMs - (performance.now() - startedAt));
      await queryWithTimeout(client, command, [], Math.round(leftMs));
      isReloaded = command === 'RELOAD';
    } finally {
      // A reload has set the values of the file.
      if (isReloaded) undo?.cancel();
      else await undo?.run();
    }
  });
}

/** Null if another process is emptying the queue, and will put the settings back. */
async function undoOf(client: pg.Client, login: string): Promise<ConsoleUndo | null> {
  const rows = await askConsole<{ key: string; value: string }>(client, 'SHOW CONFIG');
  const settings = new Map(rows.map(({ key, value }) => [key, value]));
  if (isEmptyingQueue(settings)) return null;
  const commands = Object.keys(emptying).map((name) => setCommand(name, settings.get(name) ?? ''));
  // If psql fails too, the worker that keeps this pool reloads it.
  return new ConsoleUndo({
    login,
    commands,
    name: 'pgkeeper',
    binDirectory: null,
    onFailure: () => undefined,
  });
}

/** PgBouncer replaces each session on the server when its transaction ends. Clients stay connected. */
export const renewPoolSessions = (login: string, options?: SendOptions): Promise<void> =>
  sendBetweenLogins(login, 'RECONNECT', options);
