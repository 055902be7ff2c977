/** `pgkeeper before-stop`: systemd runs this before it stops the server's unit. It waits for the worker. */
import { notifyUnitStop } from '../process/single-worker.js';
import { type ExitCode, exitCodes } from '../terminal/exit-codes.js';

export async function runBeforeStop(dataDirectory: string): Promise<ExitCode> {
  await notifyUnitStop(dataDirectory);
  return exitCodes.done;
}
