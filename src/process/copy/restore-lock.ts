/** One `pgkeeper restore` runs for a node at a time. A scheduled restore test gives way to every other. */
import { realpathSync } from 'node:fs';
import { pollUntil } from '../../poll-until.js';
import { signalProcess } from '../processes.js';
import { claimDataDirectory, workerPid, workerRuns } from '../single-worker.js';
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

/** A test removes its copy before it ends. */
const endTimeoutMs = 600_000;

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
  if (isScheduled) return (await claimDataDirectory(ofTest)) && claim();
  if (await claim()) return true;
  const pid = workerPid(ofTest);
  if (pid === null) return false;
  onWait();
  signalProcess(pid, 'SIGTERM');
  await pollUntil({ everyMs: 50, timeoutMs: endTimeoutMs }, () => workerPid(ofTest) !== pid);
  return claim();
}
