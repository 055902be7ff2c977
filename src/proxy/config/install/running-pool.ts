/** Looks at the PgBouncer that runs now: whether a reload is enough for the new file, and who would notice a restart. It can also pause that pool. */

import { withKeywords } from '../../../core/formats/conninfo.js';
import { sendBetweenLogins } from '../../../postgres/upkeep/between-logins.js';
import { examineConsole, pausedAlready, show } from '../../../postgres/upkeep/pool-console.js';
import { poolRole, withPoolPassword } from '../../../postgres/upkeep/pool-login.js';
import { noClearText } from '../../../postgres/upkeep/pool-methods.js';
import { isWildcard, socketsOf, type TcpSocket } from '../../../process/tcp-sockets.js';
import { refused } from '../../../terminal/exit-codes.js';
import { maskedMessageOf } from '../../../text/error-text.js';
import { type ShownSetting, settingsNeedingRestart } from '../../files/pool-reload.js';
import { consoleAt } from '../changes.js';

export interface RunningPool {
  readonly listeners: readonly TcpSocket[];
  /** Its console with the password. Null if pgkeeper cannot log in there. */
  readonly login: string | null;
  /** Null if a reload is enough. */
  readonly whyRestart: string | null;
  readonly clients: number;
}

export const reachableHost = (host: string): string => (isWildcard(host) ? '127.0.0.1' : host);

/** The conninfo that logs in to the console of a pool of pgkeeper. */
export function consoleLogin(conninfo: string, password: string | null): string {
  // This host's pool may still run with the method of earlier rules.
  return withKeywords(withPoolPassword(conninfo, password), {
    dbname: 'pgbouncer',
    require_auth: noClearText,
  });
}

/** After a repair of the pool's role, the pool still has the old password. So there may be two. */
export async function inspectPool(
  pid: number,
  ini: string,
  passwords: readonly string[],
): Promise<RunningPool> {
  const sockets = socketsOf([pid]);
  const listeners = sockets.filter(({ isListening }) => isListening);
  const logins = listeners
    .slice(0, 1)
    .map(({ host, port }) => consoleAt({ host: reachableHost(host), port }))
    .flatMap((conninfo) => [...new Set(passwords)].map((one) => consoleLogin(conninfo, one)));
  for (const login of logins) {
    const shown = await show<ShownSetting>(login, 'CONFIG');
    if (shown.length === 0) continue;
    if ((await examineConsole(login, 'pgkeeper'))?.endsWith(pausedAlready))
      throw refused("this host's pool is paused", [
        'If a switchover is under way, repeat this command after it. Otherwise resume the pool with the line that pgkeeper check prints.',
      ]);
    const fixed = settingsNeedingRestart(shown, ini);
    const clients = await show<{ user: string }>(login, 'CLIENTS');
    return {
      listeners,
      login,
      whyRestart: fixed.length === 0 ? null : `a reload does not change ${fixed.join(', ')}`,
      // The workers and `check` log in with the pool's role.
      clients: clients.filter(({ user }) => user !== poolRole).length,
    };
  }
  const isClient = (one: TcpSocket): boolean =>
    !one.isListening && listeners.some(({ port }) => port === one.port);
  return {
    listeners,
    login: null,
    whyRestart: 'it does not run with the files of pgkeeper, or does not answer',
    clients: sockets.filter(isClient).length,
  };
}

const pauseTimeoutMs = 5000;

/** The pool's clients wait between two transactions during `work`, so they get no error when HAProxy restarts. */
export async function whilePaused(login: string, work: () => Promise<void>): Promise<void> {
  const send = (command: string): Promise<void> =>
    sendBetweenLogins(login, command, { timeoutMs: pauseTimeoutMs });
  // An interrupted command must not leave the pool paused.
  const ignore = (): void => undefined;
  const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;
  for (const signal of signals) process.on(signal, ignore);
  try {
    await send('PAUSE').catch((error: unknown) => {
      throw refused(`the pool could not be paused for the restart of HAProxy: ${maskedMessageOf(error)}`, [
        'Repeat this command when no long transaction runs through the pool.',
      ]);
    });
    await work();
  } finally {
    await send('RESUME').catch((error: unknown) => {
      if (!/not paused/i.test(maskedMessageOf(error))) throw error;
    });
    for (const signal of signals) process.off(signal, ignore);
  }
}
