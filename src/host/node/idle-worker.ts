/** Ends the worker of a node that `pgkeeper stop` has stopped, so that `init` or `join` can move its data aside. */

import { pollUntil } from '../../poll-until.js';
import { asRoot } from '../../process/change-user.js';
import { workerPid, workerRuns } from '../../process/single-worker.js';
import { isMarkedStopped } from '../../process/stop-mark.js';
import { installedUnit } from '../../process/systemd/installed-units.js';
import { refused } from '../../terminal/exit-codes.js';
import { printStderr } from '../../terminal/output.js';
import { installedServices, systemctl, unitProperty } from '../units/services.js';
import { isRunning } from './local-server.js';

const exitTimeoutMs = 15_000;

/** A worker of this directory only waits for `pgkeeper start`. */
export const isStoppedNode = (dataDirectory: string): boolean =>
  isMarkedStopped(dataDirectory) && !isRunning(dataDirectory);

/** Returns the function that undoes it. Refuses if the node has begun to start meanwhile, and leaves it running. */
export async function endIdleWorker(dataDirectory: string): Promise<() => Promise<void>> {
  const started = refused(`the node in ${dataDirectory} has been started again`, [
    'If its cluster is to be replaced, run pgkeeper stop first.',
  ]);
  if (!isStoppedNode(dataDirectory)) throw started;
  printStderr('stopping the worker of the stopped node');
  const units: string[] = [];
  for (const unit of installedServices(dataDirectory).workers)
    if ((await unitProperty(unit, 'ActiveState')) === 'active') units.push(unit);
  const pid = units.length > 0 ? null : asRoot(() => workerPid(dataDirectory));
  if (units.length > 0) await systemctl('stop', ...units);
  else if (pid !== null) process.kill(pid, 'SIGTERM');
  const hasEnded = async (): Promise<boolean> => !(await workerRuns(dataDirectory));
  if (!(await pollUntil({ timeoutMs: exitTimeoutMs, everyMs: 100 }, hasEnded)))
    throw refused(`a worker still runs on ${dataDirectory}`, ['Stop it, and whatever starts it again.']);
  const undo = async (): Promise<void> =>
    units.length > 0 ? systemctl('start', ...units) : printStderr('note: the old worker is still stopped');
  if (!isStoppedNode(dataDirectory)) {
    await undo();
    throw started;
  }
  const server = units.length > 0 ? installedUnit(dataDirectory) : null;
  if (server !== null) await systemctl('stop', server.name);
  return undo;
}
