/** Starts and stops the server of `pgkeeper run`. Every start is a boot: the server comes up as a standby. */

import { chmodSync, existsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { holdNames } from '../core/model/types.js';
import { directoryAt, isRunning, isStandby } from '../host/node/local-server.js';
import { writeArchiveDefault } from '../process/archive/archive-access.js';
import { bareControl } from '../process/bare-control.js';
import { changeConfiguration } from '../process/configuration-change.js';
import { lastValue, readConfigurationFile } from '../process/configuration-file.js';
import { endOrphanedRewind } from '../process/copy/unfinished-data.js';
import { replaceFile } from '../process/files/durable.js';
import { findMaster } from '../process/known-nodes.js';
import { hasPostmaster } from '../process/processes.js';
import { readFileOrEmpty } from '../process/read-file-or-empty.js';
import { unknownControlFormat } from '../process/readable-formats.js';
import { standbyLimits } from '../process/standby-limits.js';
import { configuredSettings, lastBinDirectory, writeFirstOptions } from '../process/start-configuration.js';
import { isMarkedStopped } from '../process/stop-mark.js';
import { isUpgrading } from '../process/upgrade-journal.js';
import { maskedMessageOf } from '../text/error-text.js';
import type { Run } from './context.js';
import {
  makeSocketFolderOf,
  type NodeFiles,
  type Programs,
  settingWarnings,
  writeNodeFiles,
} from './node-files.js';
import { forgetCreating } from './volume.js';

/** A server that still replays WAL after this time counts as started. */
const startTimeoutMs = 3000;

/** Kubernetes' fsGroup makes a volume writable for its group, and PostgreSQL then refuses to start. */
export function correctMode(dataDirectory: string): void {
  const { mode } = statSync(dataDirectory);
  if ((mode & 0o027) !== 0) chmodSync(dataDirectory, 0o700);
}

/**
 * A standby starts with at least the limits of its master, which go into postgresql.auto.conf for that. There they
 * would override the given values for good. They stay if pg_control has an unknown format, because no start could raise
 * them again.
 */
export function raisedLimits(dataDirectory: string, { given }: NodeFiles): readonly string[] {
  if (unknownControlFormat(dataDirectory) !== null) return [];
  const { entries } = readConfigurationFile(join(dataDirectory, 'postgresql.auto.conf'));
  return standbyLimits.filter((name) => name in given && lastValue(entries, name) !== undefined);
}

/** A new container has lost what was outside the volume, and may have its programs in another place. */
export function prepareNode({ options, logger }: Run, files: NodeFiles, programs: Programs): void {
  const [{ dataDirectory }, { owner, binDirectory }] = [options, programs];
  correctMode(dataDirectory);
  // The files still show whether an earlier release read the archive.
  writeArchiveDefault(dataDirectory, configuredSettings(dataDirectory));
  writeNodeFiles(dataDirectory, options, files, programs);
  for (const warning of settingWarnings(dataDirectory, files)) logger.warn(warning);
  const raised = isRunning(dataDirectory) ? [] : raisedLimits(dataDirectory, files);
  if (raised.length > 0)
    changeConfiguration(
      join(dataDirectory, 'postgresql.auto.conf'),
      Object.fromEntries(raised.map((name) => [name, null])),
    );
  forgetCreating(dataDirectory);
  const { entries } = directoryAt(dataDirectory).contents;
  makeSocketFolderOf(owner, lastValue(entries, 'unix_socket_directories'));
  const [file, last] = [join(dataDirectory, 'postmaster.opts'), lastBinDirectory(dataDirectory)];
  if (last === undefined)
    writeFirstOptions(dataDirectory, binDirectory, { dataDirectory, configFile: null, entries });
  else if (last !== binDirectory) replaceFile(file, binDirectory + readFileOrEmpty(file).slice(last.length));
}

/** Another node may have become master since this server last ran, also if it was stopped cleanly. */
export async function bootServer({ options: { dataDirectory, name }, logger }: Run): Promise<void> {
  if (hasPostmaster(dataDirectory)) return;
  const control = bareControl(() => dataDirectory);
  if (!isStandby(dataDirectory)) {
    logger.info(
      'this server was master; it starts as a standby, and its worker makes it master again if that is safe',
    );
    control.markFenced(holdNames);
  }
  // The worker knows what to do with these.
  if (isMarkedStopped(dataDirectory) || isUpgrading(dataDirectory) || control.unfinished() !== null) return;
  await control.start(startTimeoutMs).catch(async (error: unknown) => {
    const message = `the server does not start: ${maskedMessageOf(error)}`;
    // Beside a master, the worker shows the error on every node, and tries again.
    if ((await findMaster(control.nodes(), name).catch(() => null)) === null) throw new Error(message);
    logger.error(message);
  });
}

/** Stops the server cleanly within `timeoutMs`, or else immediately. */
export async function stopServer(dataDirectory: string, timeoutMs: number): Promise<void> {
  if (!existsSync(dataDirectory)) return;
  endOrphanedRewind(dataDirectory);
  const control = bareControl(() => dataDirectory);
  await control
    .stop('fast', Math.max(1000, timeoutMs))
    .catch(() => control.stop('immediate', 2000))
    .catch(() => control.endAllProcesses(1000));
}
