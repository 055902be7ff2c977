/**
 * Ends the sessions that a reload has left in a former process of HAProxy, once their server is no longer the right one.
 * A former process checks no server, so it would keep a client on a replaced master for good.
 */

import type { Next } from '../../jobs/scheduler.js';
import type { Logger } from '../../logging.js';
import { askHaproxy, parseProcesses, sessionsToEnd } from '../files/haproxy-control.js';

/** HAProxy reads a line of commands into one buffer. */
const sessionsPerLine = 100;

export async function endFormerSessions(logger: Pick<Logger, 'info'>, socket?: string): Promise<Next> {
  const ask = (command: string): Promise<string> => askHaproxy(command, socket);
  // The pool's checks report an HAProxy that is down.
  const { former } = parseProcesses(await ask('show proc').catch(() => ''));
  if (former.length === 0) return 'idle';
  const states = await ask('@1 show servers state');
  for (const pid of former) {
    const ids = sessionsToEnd(states, await ask(`@!${pid} show sess`));
    for (let first = 0; first < ids.length; first += sessionsPerLine)
      await ask(
        ids
          .slice(first, first + sessionsPerLine)
          .map((id) => `@!${pid} shutdown session ${id}`)
          .join(';'),
      );
    if (ids.length > 0)
      logger.info(
        `ended ${ids.length} sessions from before a reload of HAProxy, because their server has lost its role`,
      );
  }
  return 'busy';
}
