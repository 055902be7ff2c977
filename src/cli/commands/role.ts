/** `pgkeeper role`: the role of one node, for scripts that move addresses. */

import { type ConnectionOptions, conninfoOf } from '../../cluster/connection/connection-options.js';
import { withSession } from '../../cluster/connection/session.js';
import type { NodeRole } from '../../cluster/polls/node-role.js';
import { pollRole } from '../../cluster/polls/role-poll.js';
import { maskConninfo } from '../../core/formats/conninfo.js';
import { isConfirmedMaster } from '../../process/watcher.js';
import { CommandFailure, type ExitCode, exitCodes } from '../../terminal/exit-codes.js';
import { print, printJson, printStderr } from '../../terminal/output.js';
import { parseTimeout } from '../../terminal/timeout-option.js';
import { messageOf } from '../../text/error-text.js';

export interface RoleOptions extends ConnectionOptions {
  readonly is?: 'master' | 'standby';
  /** A data directory on this host. */
  readonly byPermit?: string;
  readonly timeout: string;
  readonly json?: boolean;
}

export async function runRole(options: RoleOptions): Promise<ExitCode> {
  const conninfo = conninfoOf(options);
  const asked =
    options.byPermit === undefined ? roleInTime(conninfo, options) : roleByPermit(options.byPermit);
  const found = await asked.catch((error: unknown): NodeRole => {
    const isUsage = error instanceof CommandFailure && error.exitCode === exitCodes.usage;
    if (options.is === undefined || isUsage) throw error;
    return { role: 'unknown', node: null, reason: maskConninfo(messageOf(error)) };
  });
  if (options.json === true) printJson({ role: found.role, node: found.node, reason: found.reason });
  else print(found.role);
  if (found.reason !== null)
    printStderr(`the role of ${found.node ?? 'this server'} is unknown: ${found.reason}`);
  return options.is === undefined || options.is === found.role ? exitCodes.done : exitCodes.failed;
}

async function roleByPermit(dataDirectory: string): Promise<NodeRole> {
  if (isConfirmedMaster(dataDirectory)) return { role: 'master', node: null, reason: null };
  const reason = `this user sees no server in ${dataDirectory} with a permit and confirmed WAL`;
  return { role: 'unknown', node: null, reason };
}

async function roleInTime(conninfo: string, options: RoleOptions): Promise<NodeRole> {
  const timeoutMs = parseTimeout(options);
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<never>((_, reject) => {
    const failure = new CommandFailure(exitCodes.timeout, `no answer within ${options.timeout}`, [
      'pgkeeper status shows which servers answer; --timeout allows more time.',
    ]);
    timer = setTimeout(() => reject(failure), timeoutMs);
  });
  try {
    return await Promise.race([withSession(conninfo, pollRole), late]);
  } finally {
    clearTimeout(timer);
  }
}
