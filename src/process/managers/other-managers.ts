/** Finds the Patroni, repmgrd or pg_autoctl of one data directory, and says how to stop it. */

import { existsSync, statSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { parseList } from '../../text/setting-values.js';
import { shellWord } from '../../text/shell-word.js';
import { lastValue, readConfigurationFile } from '../configuration-file.js';
import { findDataDirectory, resolveDataPath } from '../data-directory.js';
import { isSamePath } from '../systemd/starting-units.js';
import {
  initScriptLaunches,
  type RunningLaunch,
  runningLaunches,
  type UnitLaunch,
  unitLaunches,
} from './host-launches.js';
import type { Launch, ManagerProgram } from './launch.js';

export interface OtherManagers {
  /** `unit` is null unless that unit is the manager's own. */
  readonly running: readonly RunningLaunch[];
  /** The units that would start a manager at boot, and in which none runs now. */
  readonly enabled: readonly UnitLaunch[];
}

export async function otherManagers(
  dataDirectory: string,
  units: readonly UnitLaunch[] = [...unitLaunches(), ...initScriptLaunches()],
): Promise<OtherManagers> {
  // Any user can give a process such a name, but only root and the owner can manage the server.
  const owner = existsSync(join(dataDirectory, 'PG_VERSION')) ? statSync(dataDirectory).uid : null;
  const able = runningLaunches().filter(({ uid }) => owner === null || uid === 0 || uid === owner);
  const isOwnUnit = ({ unit, program }: RunningLaunch): boolean =>
    units.some((one) => one.unit === unit) || unit?.includes(program) === true;
  const running = (await managing(able, dataDirectory)).map((one) =>
    isOwnUnit(one) ? one : { ...one, unit: null },
  );
  // Debian enables patroni.service at its installation. Without its file it starts nothing.
  const idle = units.filter(
    ({ unit, isEnabled, path }) =>
      isEnabled && (path === null || existsSync(path)) && !running.some((one) => one.unit === unit),
  );
  return { running, enabled: await managing(idle, dataDirectory) };
}

/** A manager whose data directory cannot be found out counts if the server has its traces. */
async function managing<T extends Launch>(
  launches: readonly T[],
  dataDirectory: string,
): Promise<readonly T[]> {
  const found: T[] = [];
  for (const launch of launches) {
    const named = await dataDirectoryOf(launch).catch(() => undefined);
    const isOfServer =
      named === undefined
        ? formerManagers(dataDirectory).includes(launch.program)
        : isSamePath(resolveDataPath(resolve(launch.workingDirectory, named)), dataDirectory);
    if (isOfServer) found.push(launch);
  }
  return found;
}

async function dataDirectoryOf({ program, path, environment }: Launch): Promise<string | undefined> {
  if (program === 'patroni') {
    const { readPatroniConfig, textAt } = await import('./patroni-config.js');
    return textAt(readPatroniConfig(path, environment), 'postgresql.data_dir');
  }
  if (program === 'pg_autoctl' || path === null) return path ?? undefined;
  return lastValue(readConfigurationFile(path).entries, 'data_directory');
}

/** The managers that have left their traces in the server's files. */
export function formerManagers(dataDirectory: string): readonly ManagerProgram[] {
  const directory = findDataDirectory(dataDirectory);
  if (directory === null) return [];
  const { entries } = directory.contents;
  const traces: Readonly<Record<ManagerProgram, boolean>> = {
    patroni: existsSync(join(directory.path, 'patroni.dynamic.json')),
    repmgrd: parseList(lastValue(entries, 'shared_preload_libraries') ?? '').includes('repmgr'),
    pg_autoctl: entries.some(({ path }) => path.endsWith('/postgresql-auto-failover.conf')),
  };
  return (Object.keys(traces) as ManagerProgram[]).filter((program) => traces[program]);
}

export const managerNames: Readonly<Record<ManagerProgram, string>> = {
  patroni: 'Patroni',
  repmgrd: 'repmgrd',
  pg_autoctl: 'pg_autoctl',
};

export function runningText({ program, pid, unit }: RunningLaunch): string {
  return `${managerNames[program]} manages this server (${unit === null ? '' : `${unit}, `}process ${pid})`;
}

export function enabledText({ program, unit }: UnitLaunch): string {
  return `${unit} is enabled, so ${managerNames[program]} would manage this server too after the next boot`;
}

export const disableCommand = ({ unit }: UnitLaunch): string => `systemctl disable ${shellWord(unit)}`;

/** The first line is a sentence, and the others are commands. */
export function stopAdvice({ program, path, pid, unit }: RunningLaunch): readonly string[] {
  const stop = unit === null ? `kill ${pid}` : `systemctl disable --now ${shellWord(unit)}`;
  const file = path === null ? 'FILE' : shellWord(path);
  if (program === 'patroni')
    return [
      'pause Patroni first, because it otherwise stops the server when it exits. Then stop it on each host:',
      `patronictl -c ${file} pause --wait`,
      stop,
    ];
  if (program === 'repmgrd')
    return [
      "pause repmgrd once, as the server's user. Then stop it on each host:",
      `repmgr -f ${file} service pause`,
      stop,
    ];
  return [
    'pg_autoctl stops its server when it exits. Stop the monitor first, so that it promotes nobody. Then run this on each standby, and last on the primary, and start each server again before you go on:',
    stop,
  ];
}
