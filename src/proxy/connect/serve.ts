/** `pgkeeper connect` in the foreground: runs HAProxy, and gives it each new list of nodes. */

import { setTimeout as delay } from 'node:timers/promises';
import { lineStyleOf } from '../../log-lines.js';
import { createLogger, type Logger } from '../../logging.js';
import { makeFolder } from '../../process/files/durable.js';
import { ServiceManager } from '../../process/systemd/service-manager.js';
import { CommandFailure, type ExitCode, exitCodes, refused } from '../../terminal/exit-codes.js';
import { messageOf } from '../../text/error-text.js';
import { endFormerSessions } from '../jobs/former-sessions.js';
import { Follower } from './follower.js';
import {
  addressesOf,
  addressesText,
  reachWarnings,
  refuseMissingHaproxy,
  refuseUsedPorts,
} from './host-checks.js';
import { LocalHaproxy, localSocket } from './local-haproxy.js';
import type { NodeList } from './node-list.js';
import { type ConnectRequest, tokenOf } from './options.js';

/** HAProxy finds a new master by itself. The list is needed only for other nodes, and after a major upgrade. */
const renewMs = { usual: 5000, afterFailure: 1000 };

export async function serve(request: ConnectRequest): Promise<ExitCode> {
  refuseMissingHaproxy();
  await refuseUsedPorts(request);
  const token = await tokenOf(request);
  enterFolder(request.folder);
  const style = lineStyleOf(request.isJson ? 'json' : 'text');
  const logger = createLogger(
    'info',
    'connect',
    () => style,
    (text) => process.stdout.write(text),
  );
  const service = new ServiceManager(process.env, (message) => logger.warn(message));
  const follower = new Follower(request, token);
  const first = await follower.firstList();

  const end = new AbortController();
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => end.abort(signal));
  let ending: Promise<unknown> = Promise.resolve();
  const endSessions = (): void => {
    ending = ending
      .then(() => endFormerSessions(logger, localSocket))
      .catch((error: unknown) =>
        logger.warn(`cannot end the sessions from before a reload: ${messageOf(error)}`),
      );
  };
  const haproxy = new LocalHaproxy(request, endSessions, (failure) => end.abort(failure));
  const load = async (list: NodeList): Promise<void> => {
    if (!(await haproxy.load(list))) return;
    const nodes = list.nodes.map(({ name }) => name);
    logger.info(
      { ...addressesOf(request, list), nodes },
      `${addressesText(request, list)}; the nodes are ${nodes.join(', ')}`,
    );
    service.ready();
    for (const warning of await reachWarnings(list)) logger.warn(warning);
  };
  try {
    await load(first);
    const ended = new Promise((resolve) => end.signal.addEventListener('abort', resolve));
    if (!end.signal.aborted)
      await Promise.race([ended, follow(follower, load, endSessions, logger, end.signal)]);
  } finally {
    await haproxy.stop();
  }
  if (end.signal.reason instanceof CommandFailure) throw end.signal.reason;
  return exitCodes.done;
}

function enterFolder(folder: string): void {
  try {
    makeFolder(folder, 0o700);
    process.chdir(folder);
  } catch (error) {
    throw refused(`cannot use ${folder}: ${messageOf(error)}`, [
      'Give a directory that you may write to with --state-directory.',
    ]);
  }
}

async function follow(
  follower: Follower,
  load: (list: NodeList) => Promise<void>,
  endSessions: () => void,
  logger: Logger,
  signal: AbortSignal,
): Promise<void> {
  for (let said = ''; !signal.aborted; ) {
    const { isWarning, text } = await follower
      .renew()
      .then(async (list) => {
        if (!signal.aborted) await load(list);
        return { isWarning: false, text: `${list.node} is the master` };
      })
      .catch((error: unknown) => {
        const why = [messageOf(error), ...(error instanceof CommandFailure ? error.hints : [])].join(' ');
        return {
          isWarning: true,
          text: `keeps routing to the known nodes, but cannot renew their list: ${why}`,
        };
      });
    if (text !== said) logger[isWarning ? 'warn' : 'info'](text);
    said = text;
    endSessions();
    await delay(isWarning ? renewMs.afterFailure : renewMs.usual, null, { ref: false });
  }
}
