/** Applies changes of the files that `pgkeeper run` was given. While one is faulty, its former contents stay in force. */

import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { fileText } from '../host/machine/marked-block.js';
import { ownerFor } from '../host/machine/owner.js';
import { isRunning } from '../host/node/local-server.js';
import { reloadBySignal } from '../process/reload.js';
import { findWorkersBlock } from '../settings/hba/shared-block.js';
import { raisedLimits } from './boot.js';
import type { Run } from './context.js';
import {
  readRules,
  readSettings,
  refuseEarlyRules,
  type StartFiles,
  type ValidationContext,
  validateRules,
  validateSettings,
} from './given-files.js';
import { restoreLostLines, WrittenFiles } from './lost-lines.js';
import { type NodeFiles, settingWarnings, volumeBytes, writeNodeFiles } from './node-files.js';
import { asSuperuser } from './superuser.js';
import type { PeriodicTask } from './tasks.js';
import { programsForData } from './volume.js';

/** A trial starts programs, so a faulty file is tried again only this often. It may name a file that appears later. */
const retryMs = 30_000;
/** Some file systems report a size that varies a little with their use. */
const minGrowth = 1.05;

/** Returns a function that runs `trial`, unless that has just failed on the same input. */
function cacheFailures(): (input: unknown, trial: () => Promise<void>) => Promise<void> {
  let failed: { readonly input: unknown; readonly error: unknown; readonly until: number } | null = null;
  return async (input, trial) => {
    if (failed !== null && isDeepStrictEqual(failed.input, input) && performance.now() < failed.until)
      throw failed.error;
    await trial().catch((error: unknown) => {
      failed = { input, error, until: performance.now() + retryMs };
      throw error;
    });
  };
}

export function fileTasks(run: Run, { files, refusedOption }: StartFiles): readonly PeriodicTask[] {
  const { options, logger } = run;
  const { dataDirectory: folder } = options;
  let [applied, volume] = [files, volumeBytes(folder)];
  const written = new WrittenFiles(folder);
  const placeOf = () => ({
    folder,
    options,
    owner: ownerFor(folder),
    binDirectory: programsForData(options),
  });
  const restore = async (): Promise<void> => {
    // A rewind or a copy stops the server, and keeps these files itself.
    if (!isRunning(folder) || !written.hasChanged()) return;
    const [restored, parts] = [restoreLostLines(folder), written.lostParts()];
    if (restored === null && parts.length === 0) return;
    writeNodeFiles(folder, options, applied, placeOf());
    written.accept();
    logger.warn(restored ?? `the server's files had lost ${parts.join(' and ')}; that is back`);
    // Without these lines, a reload could lock the workers out. They report that.
    if (findWorkersBlock(fileText(join(folder, 'pg_hba.conf'))) !== null) await reloadBySignal(folder);
  };
  const apply = async (
    what: string,
    trial: (place: ValidationContext) => Promise<Partial<NodeFiles>>,
  ): Promise<void> => {
    const place = placeOf();
    const change = await trial(place);
    writeNodeFiles(folder, options, { ...applied, ...change }, place);
    [applied, volume] = [{ ...applied, ...change }, volumeBytes(folder)];
    written.accept();
    await reloadBySignal(folder);
    logger.info(`the ${what} have changed: the server has reloaded them`);
    for (const warning of settingWarnings(folder, applied)) logger.warn(warning);
  };
  const [onSettings, onRules] = [cacheFailures(), cacheFailures()];
  const settings: PeriodicTask = {
    topic: 'settings',
    fix: 'correct the file (in the Helm chart, the value settings); the former settings stay in force',
    perform: async () => {
      const next = readSettings(options);
      if (isDeepStrictEqual(next.inFile, applied.inFile) && volumeBytes(folder) <= volume * minGrowth)
        return resetRaisedLimits(run, applied);
      if (isRunning(folder))
        await onSettings(next, () => apply('settings', (place) => validateSettings(next, place)));
    },
  };
  const rules: PeriodicTask = {
    topic: 'rules',
    fix: 'correct the file (in the Helm chart, the value hba); the former rules stay in force',
    perform: async () => {
      await restore();
      const next = readRules(options);
      if (next === applied.rules || !isRunning(folder)) return;
      refuseEarlyRules(next, applied, options);
      await onRules([next, applied.given], () =>
        apply('client rules', async (place) => ({ rules: await validateRules(next, applied, place) })),
      );
    },
  };
  const refused: PeriodicTask = {
    topic: 'options',
    fix: 'correct that, and start the node again; the former settings stay in force',
    perform: () => Promise.reject(refusedOption),
  };
  return [refusedOption === null ? settings : refused, rules];
}

/** Makes the given limits pending. The worker writes postgresql.auto.conf too, so the server must do the change. */
async function resetRaisedLimits(
  { options: { dataDirectory }, logger }: Run,
  files: NodeFiles,
): Promise<void> {
  const raised = raisedLimits(dataDirectory, files);
  if (raised.length === 0) return;
  await asSuperuser(dataDirectory, async ({ client }) => {
    for (const name of raised) await client.query(`alter system reset ${name}`);
    await client.query('select pg_catalog.pg_reload_conf()');
    logger.warn(
      `${raised.join(', ')}: the master must lower this first; when all nodes have the new value, run pgkeeper restart --pending`,
    );
  }).catch(() => undefined);
}
