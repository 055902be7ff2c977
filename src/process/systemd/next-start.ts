/** Compares a running server with its next start. Every adoption, `check` and `restart` ask here. It reads only files. */

import { existsSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import {
  type DataDirectory,
  dataDirectoryNamedIn,
  findDataDirectory,
  otherDataNamedBy,
} from '../data-directory.js';
import { realOf } from '../files/lookup.js';
import { runningPostmaster } from '../postmaster.js';
import { readFileOrEmpty } from '../read-file-or-empty.js';
import { debianUnit, installedUnit, systemdRuns, unitInCgroup } from './installed-units.js';
import { lostOptions } from './lost-options.js';
import { isSamePath } from './starting-units.js';
import { unitSearchPath } from './unit-definitions.js';

export interface StartProblem {
  readonly text: string;
  readonly fix: string;
}

type Server = Pick<DataDirectory, 'path' | 'configFile'>;

export function maskedUnit(unit: string, folders = unitSearchPath): StartProblem | null {
  const file = [unit, unit.replace(/@.*(?=\.service$)/, '@')]
    .flatMap((name) => folders.map((folder) => join(folder, name)))
    .find(existsSync);
  if (file !== undefined && realOf(file) === '/dev/null')
    return {
      text: `${basename(file)} is masked`,
      fix: `systemctl unmask ${file.startsWith('/run/') ? '--runtime ' : ''}${basename(file)}`,
    };
  return null;
}

function disabledCluster(unit: string, { configFile }: Server): StartProblem | null {
  const startConf = join(dirname(configFile), 'start.conf');
  return unit === debianUnit(configFile) && /^\s*disabled\b/m.test(readFileOrEmpty(startConf))
    ? { text: `${startConf} says disabled`, fix: 'write auto there' }
    : null;
}

function otherData(unit: string, { path, configFile }: Server): StartProblem | null {
  // pgkeeper's own unit gives the folder of postgresql.conf. Another may have options, or files that only root reads.
  const folder = unit.startsWith('postgresql-pgkeeper') ? dirname(configFile) : null;
  if (folder === null || !existsSync(folder) || isSamePath(dataDirectoryNamedIn(folder) ?? folder, path))
    return null;
  return {
    text: `${unit} starts ${folder}, which does not lead to ${path}`,
    fix: `correct the unit, or set data_directory and hba_file in ${configFile}`,
  };
}

/** Why the worker certainly could not start this server again, or null. A start_command may not need the unit. */
export function startProblem(dataDirectory: string, startCommand: string): StartProblem | null {
  const directory = findDataDirectory(dataDirectory);
  if (directory === null || readFileOrEmpty(directory.configFile) === '') return null;
  const other = otherDataNamedBy(directory);
  if (other !== null)
    return {
      text: `data_directory is ${other}`,
      fix: `make it ${directory.path} in ${directory.configFile}`,
    };
  const unit = startCommand === '' && systemdRuns() ? installedUnit(dataDirectory)?.name : undefined;
  return unit === undefined
    ? null
    : (maskedUnit(unit) ?? disabledCluster(unit, directory) ?? otherData(unit, directory));
}

/** Names the options of a server that runs outside `unit`, and that a start there would not repeat. Null if there are none. */
export async function startDifference(dataDirectory: string, unit: string): Promise<StartProblem | null> {
  const [directory, postmaster] = [findDataDirectory(dataDirectory), await runningPostmaster(dataDirectory)];
  if (
    directory === null ||
    postmaster === null ||
    unitInCgroup(readFileOrEmpty(`/proc/${postmaster.pid}/cgroup`)) === unit
  )
    return null;
  // A move from Patroni has rewritten postmaster.opts.
  const lost = lostOptions(directory, readFileOrEmpty(`/proc/${postmaster.pid}/cmdline`).split('\0'));
  if (lost.length === 0) return null;
  return {
    text: `the configuration files differ from the server's command line, so its next start in ${unit} changes ${lost.join(', ')}`,
    fix: 'if that is not meant, put the running values into the files, and see that ALTER SYSTEM has not set others',
  };
}
