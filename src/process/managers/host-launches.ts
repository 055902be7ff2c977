/** Lists the other failover managers of this host: those that run, and those that would start at boot. */
import { existsSync, readlinkSync, statSync } from 'node:fs';
import { listNames } from '../files/lookup.js';
import { readFileOrEmpty } from '../read-file-or-empty.js';
import { unitInCgroup } from '../systemd/installed-units.js';
import {
  commandsOf,
  enabledUnits,
  environmentOf,
  readUnit,
  serviceNames,
  splitWords,
  unitSearchPath,
} from '../systemd/unit-definitions.js';
import { type Launch, launchOf } from './launch.js';

export interface RunningLaunch extends Launch {
  readonly pid: number;
  readonly uid: number;
  /** The service in which it runs. That may also be a supervisor's. */
  readonly unit: string | null;
}

export interface UnitLaunch extends Launch {
  readonly unit: string;
  readonly isEnabled: boolean;
}

/** Leaves out the processes of a container, because their paths are not those of this host. */
export function runningLaunches(): readonly RunningLaunch[] {
  return listNames('/proc')
    .filter(Number)
    .flatMap((pid) => {
      // The name is read first, because the read of another process's command line can block.
      if (!/^(python|platform-python|patroni|repmgrd|pg_autoctl)/.test(readFileOrEmpty(`/proc/${pid}/comm`)))
        return [];
      const variables = listIn(`/proc/${pid}/environ`).map((one) => one.split(/=(.*)/s));
      const launch = launchOf(
        listIn(`/proc/${pid}/cmdline`),
        attempt(() => readlinkSync(`/proc/${pid}/cwd`)) ?? '/',
        new Map(variables.map(([name = '', value = '']) => [name, value])),
      );
      const uid = attempt(() => statSync(`/proc/${pid}`).uid);
      if (launch === null || uid === null || hasOtherRoot(pid)) return [];
      return [
        { ...launch, pid: Number(pid), uid, unit: unitInCgroup(readFileOrEmpty(`/proc/${pid}/cgroup`)) },
      ];
    });
}

/** A process that has changed its title shows all words as one. */
function listIn(path: string): readonly string[] {
  const words = readFileOrEmpty(path).split('\0').filter(Boolean);
  return words.length === 1 && path.endsWith('cmdline') ? (words[0]?.split(' ') ?? []) : words;
}

function hasOtherRoot(pid: string): boolean {
  const [own, theirs] = [statSync('/'), attempt(() => statSync(`/proc/${pid}/root/`))];
  return theirs !== null && (theirs.dev !== own.dev || theirs.ino !== own.ino);
}

/** Null if the process has exited, or belongs to another user. */
function attempt<T>(read: () => T): T | null {
  try {
    return read();
  } catch {
    return null;
  }
}

export function unitLaunches(folders = unitSearchPath): readonly UnitLaunch[] {
  const enabled = enabledUnits(folders);
  return serviceNames(folders).flatMap((name) => {
    const unit = readUnit(name, folders);
    if (unit === null) return [];
    const folder = unit.values('WorkingDirectory').at(-1)?.replace(/^-/, '') ?? '/';
    const launches = commandsOf(unit, 'ExecStart').flatMap((words) => {
      const script = /^-[a-z]*c$/.test(words[1] ?? '') ? splitWords(words[2] ?? '') : words;
      return launchOf(script, folder, environmentOf(unit)) ?? [];
    });
    return launches.map((launch) => ({ ...launch, unit: name, isEnabled: enabled.includes(name) }));
  });
}

/** Debian starts repmgrd with an init script. */
export function initScriptLaunches(etc = '/etc'): readonly UnitLaunch[] {
  const text = readFileOrEmpty(`${etc}/default/repmgrd`);
  const variable = (name: string): string | undefined =>
    splitWords([...text.matchAll(new RegExp(`^\\s*${name}=(.*)$`, 'gm'))].at(-1)?.[1] ?? '')[0];
  const path = variable('REPMGRD_CONF');
  if (!/^y/i.test(variable('REPMGRD_ENABLED') ?? '') || path === undefined || !existsSync(path)) return [];
  const isEnabled = listNames(`${etc}/rc3.d`).some((name) => /^S\d+repmgrd$/.test(name));
  return [
    {
      program: 'repmgrd',
      path,
      workingDirectory: '/',
      environment: new Map(),
      unit: 'repmgrd.service',
      isEnabled,
    },
  ];
}
