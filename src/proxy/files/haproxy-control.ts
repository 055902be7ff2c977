/** Talks to the master process of an HAProxy, by default the managed one, over the socket of its command line. */

import { createHash } from 'node:crypto';
import { connect } from 'node:net';
import { controlSocket } from './managed.js';

const answerMs = 10_000;

/** Rejects if HAProxy does not run, or does not answer in time. */
export function askHaproxy(command: string, path = controlSocket): Promise<string> {
  return new Promise((resolve, reject) => {
    let answer = '';
    const socket = connect({ path, signal: AbortSignal.timeout(answerMs) }).setEncoding('utf8');
    socket.on('data', (text: string) => {
      answer += text;
    });
    socket.on('error', reject).on('close', () => resolve(answer));
    socket.end(`${command}\n`);
  });
}

export interface HaproxyProcesses {
  readonly current: readonly number[];
  /** Each reload leaves the process before it, until that has no session left. */
  readonly former: readonly number[];
}

/** `shown` is the answer to `show proc`. */
export function parseProcesses(shown: string): HaproxyProcesses {
  const pidsUnder = (title: string): readonly number[] => {
    const section = shown.split(/^# /m).find((one) => one.startsWith(`${title}\n`)) ?? '';
    return [...section.matchAll(/^(\d+) /gm)].map(([, pid]) => Number(pid));
  };
  return { current: pidsUnder('workers'), former: pidsUnder('old workers') };
}

/** For a file's `description`, by which a running HAProxy shows what it has loaded. */
export const checksumOf = (text: string): string =>
  createHash('sha256').update(text).digest('hex').slice(0, 16);

/** The `description` of the file that HAProxy has loaded. Null if it has none. */
export async function loadedDescription(socket = controlSocket): Promise<string | null> {
  return /^description: (.+)$/m.exec(await askHaproxy('@1 show info', socket))?.[1] ?? null;
}

/** The number at the end of a label changes when an earlier node is removed. */
const serverKey = (backend: string, label: string): string =>
  `${backend}/${label.replace(/\.\d+(?=(-as-master)?$)/, '')}`;

const clientBackends = ['write', 'read', 'pool'];
const [stateDown, stateColumn] = ['0', 5];

/**
 * `states` is the current process's answer to `show servers state`, and `sessions` a former one's to `show sess`.
 * Returns the ids of the sessions that the current process would have ended: their server is down, or no longer listed.
 */
export function sessionsToEnd(states: string, sessions: string): readonly string[] {
  const rows = states
    .split('\n')
    .map((line) => line.split(' '))
    .filter((row) => clientBackends.includes(row[1] ?? ''));
  if (rows.length === 0) return [];
  const usable = new Set(
    rows
      .filter((row) => row[stateColumn] !== stateDown)
      .map(([, backend = '', , label = '']) => serverKey(backend, label)),
  );
  return [...sessions.matchAll(/^(0x[\da-f]+): .* be=(\S+) srv=([\w.-]+) /gm)]
    .filter(
      ([, , backend = '', label = '']) =>
        clientBackends.includes(backend) && !usable.has(serverKey(backend, label)),
    )
    .map(([, id = '']) => id);
}
