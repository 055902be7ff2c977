/** The worker's part in what a major upgrade changes outside the data directory: the units, and Debian's folders. */

import { existsSync } from 'node:fs';
import { basename } from 'node:path';
import { readDataDirectory } from '../../process/data-directory.js';
import { removeEntry, replaceFile } from '../../process/files/durable.js';
import type { PostgresInstallation } from '../../process/find-postgres.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { moveCluster } from './debian-move.js';
import { whyUnprepared } from './relocation-check.js';
import { planRelocation, type RelocationPlan } from './relocation-plan.js';
import {
  type PreparedPlan,
  preparedPlan,
  relocationExitCode,
  requestFileOf,
  upgradeUnitFiles,
} from './relocation-request.js';

export { checkRelocation, type RelocationReport } from './relocation-check.js';

/** After a failure of the upgrade unit, a worker reports the reason for this long before it asks again. */
const reportSeconds = 10;

/**
 * Resolves when this worker can start the new server. If the units must change, the worker exits instead, and the
 * next one calls this again. The server must be stopped.
 */
export async function relocate(dataDirectory: string, target: PostgresInstallation): Promise<void> {
  const request = requestFileOf(dataDirectory);
  const prepared = preparedPlan(dataDirectory);
  if (prepared?.major === target.major) return askRoot(dataDirectory, target, prepared);
  const directory = readDataDirectory(dataDirectory);
  const plan = planRelocation(directory, target);
  if (plan.unit !== null) throw new Error(whyUnprepared(dataDirectory, target, null) ?? '');
  // Once postmaster.opts names the new configuration, only this file knows the old one.
  if (plan.config !== null) replaceFile(request, JSON.stringify(plan));
  if (readFileOrEmpty(request) !== '') moveCluster(JSON.parse(readFileOrEmpty(request)) as RelocationPlan);
  removeEntry(request);
}

function askRoot(dataDirectory: string, target: PostgresInstallation, plan: PreparedPlan): never {
  const why = whyUnprepared(dataDirectory, target, plan);
  if (why !== null) throw new Error(why);
  const { service, failure } = upgradeUnitFiles(plan.unit.worker);
  const request = requestFileOf(dataDirectory);
  if (existsSync(request) && process.uptime() < reportSeconds) {
    const reason = readFileOrEmpty(failure).trim() || `see journalctl -u ${basename(service)}`;
    throw new Error(`${basename(service)} has not finished: ${reason}`);
  }
  replaceFile(request, '');
  process.exit(relocationExitCode);
}
