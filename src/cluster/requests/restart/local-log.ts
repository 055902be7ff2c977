/** The worker of the only node has no server on which it could show a failed start. On its host, the log shows it. */

import { withRightsAt } from '../../../process/files/user-rights.js';
import { rememberedLogFile } from '../../../process/log-file.js';
import { hasServerProcess } from '../../../process/processes.js';
import { ServerLog } from '../../../process/start-traces.js';
import { shortStartError } from '../../../text/start-error.js';
import { isThisHost, localDirectory } from '../../polls/server-down.js';

/** Returns a reader of the errors that are logged from now on. It gives '' while the server runs, and on another host. */
export async function watchLocalLog(conninfo: string): Promise<() => string> {
  const path = isThisHost(conninfo) ? localDirectory(conninfo)?.path : undefined;
  if (path === undefined) return () => '';
  const logFile = (await rememberedLogFile(path)) ?? undefined;
  const log = withRightsAt(path, () => new ServerLog(path, logFile));
  return () => (hasServerProcess(path) ? '' : shortStartError(withRightsAt(path, () => log.complaints())));
}
