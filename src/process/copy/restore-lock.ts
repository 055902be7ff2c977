/** One `pgkeeper restore` runs for a node at a time. A scheduled restore test gives way to every other. */
import { realpathSync } from 'node:fs';
import { pollUntil } from '../../poll-until.js';
import { claimDataDirectory, notifyUnitStop, workerRuns } from '../single-worker.js';
import { besideOf } from './unfinished-data.js';

/** What the worker gives to `pgkeeper restore test`, as JSON in this variable. */
export const scheduledTestVariable = 'PGKEEPER_SCHEDULED_TEST';

export interface ScheduledTest {
  readonly nodeName: string;
  readonly login: string;
  /** The start of the newest test that the worker knows, or 0. If there is a newer one, none is due. */
  readonly newestAt: number;
  /** It only removes what a killed test has left. */
  readonly onlyCleans: boolean;
}

/** An ending process closes its sockets one after the other. */
const releaseMs = 2000;

const lockOf = (dataDirectory: string): string => besideOf(dataDirectory, 'pgkeeper-restore-lock');

export const restoreRuns = (dataDirectory: string): Promise<boolean> =>
  workerRuns(lockOf(realpathSync(dataDirectory)));

/** False if another command has the lock. `onWait` is called if a scheduled test must end first. */
export async function claimRestore(
  dataDirectory: string,
  isScheduled: boolean,
  onWait: () => void,
): Promise<boolean> {
  const claim = (): Promise<boolean> => claimDataDirectory(lockOf(dataDirectory));
  const ofTest = besideOf(dataDirectory, 'pgkeeper-restore-test-lock');
  if (isScheduled) return (await claimDataDirectory(ofTest, endSelf)) && claim();
  if (await claim()) return true;
  if (!(await workerRuns(ofTest))) return false;
  onWait();
  await notifyUnitStop(ofTest);
  return (await pollUntil({ everyMs: 20, timeoutMs: releaseMs }, claim)) !== null;
}

/** It never resolves, so the caller waits until this process has removed its copy and exited. */
function endSelf(): Promise<void> {
  process.kill(process.pid, 'SIGTERM');
  return new Promise(() => undefined);
}
