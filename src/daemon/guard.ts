/**
 * `pgkeeper guard`: started by a worker, not by an operator. It runs on every node all the time, so it loads
 * no library.
 */

import { ignoreOutputErrors, lineStyleOf, warningLine } from '../log-lines.js';
import { becomeOwnerOf } from '../process/become-owner.js';
import { logWriter } from '../process/disk/log-relay.js';
import { runGuard } from '../process/guard/guard.js';
import { type ExitCode, exitCodes } from '../terminal/exit-codes.js';

export interface GuardCommandOptions {
  readonly dataDirectory: string;
  readonly nodeName: string;
}

export async function runGuardCommand(options: GuardCommandOptions): Promise<ExitCode> {
  const { dataDirectory, nodeName } = options;
  process.title = `pg_keeper: ${nodeName} (guard)`;
  becomeOwnerOf(dataDirectory);
  ignoreOutputErrors();
  const style = lineStyleOf(process.env['PGKEEPER_LOG_FORMAT'] ?? 'auto');
  const write = logWriter(dataDirectory);
  await runGuard({ dataDirectory, log: (reason, text) => write(warningLine(nodeName, reason, text, style)) });
  return exitCodes.done;
}
