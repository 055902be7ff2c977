/** Finds every unit that would start a server in a data directory, also if that directory is empty or missing. */
import { existsSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { dataDirectoryNamedIn } from '../data-directory.js';
import { listNames, realOf } from '../files/lookup.js';
import { findInstallation, type PostgresInstallation } from '../find-postgres.js';
import { readFileOrEmpty } from '../read-file-or-empty.js';
import { debianUnit, isLeftStoppedByApt, markedDirectory } from './installed-units.js';
import {
  commandsOf,
  enabledUnits,
  environmentOf,
  readUnit,
  serviceNames,
  splitWords,
  type UnitDefinition,
  unitSearchPath,
} from './unit-definitions.js';

interface ServerStart {
  /** The argument of -D: the data directory, or the folder of a postgresql.conf that names it. */
  readonly folder: string;
  /** Null if the command does not show it. */
  readonly binDirectory: string | null;
  /** The command sets something that overrides postgresql.conf, such as the port. */
  readonly hasOptions: boolean;
  /** Debian's start.conf, if it makes this unit start at boot. */
  readonly startConf?: string;
}

export interface StartingUnit extends ServerStart {
  readonly name: string;
  readonly user: string;
  /** It starts at boot. */
  readonly isEnabled: boolean;
  /** It has an [Install] section, or starts at boot without one. */
  readonly canBeEnabled: boolean;
  /** It runs `pgkeeper fence-after-boot` for this server. */
  readonly isFenced: boolean;
}

export function unitsStarting(dataDirectory: string, folders = unitSearchPath): readonly StartingUnit[] {
  const leadsToData = (folder: string): boolean =>
    folder.startsWith('/') &&
    (isSamePath(folder, dataDirectory) || isSamePath(dataDirectoryNamedIn(folder) ?? folder, dataDirectory));
  const [debian, enabled] = [debianStarts(), enabledUnits(folders)];
  return [...new Set([...serviceNames(folders), ...debian.keys()])].flatMap((name) => {
    const unit = readUnit(name, folders);
    const start = unit && (debian.get(name) ?? markedStart(name, folders) ?? commandStart(unit));
    if (unit === null || start === null || !leadsToData(start.folder)) return [];
    const isFenced = [...commandsOf(unit, 'ExecStartPre'), ...commandsOf(unit, 'ExecStart')]
      .map(withScript)
      .some((words) => words.includes('fence-after-boot') && leadsToData(folderIn(words) ?? ''));
    const isEnabled = enabled.includes(name) || start.startConf !== undefined;
    const canBeEnabled = isEnabled || unit.values('WantedBy').length > 0;
    return [
      { ...start, name, user: unit.values('User').at(-1) ?? 'root', isEnabled, canBeEnabled, isFenced },
    ];
  });
}

/** The folder that this unit gives its server. Null if its command does not show one. */
export function folderOfUnit(name: string): string | null {
  const unit = readUnit(name, unitSearchPath);
  const folder = unit && (debianStarts().get(name) ?? commandStart(unit))?.folder;
  return folder?.startsWith('/') === true ? folder : null;
}

/** The units beside `server`. A disabled one of another major version is left out, because it cannot start these data. */
export function secondUnits(
  units: readonly StartingUnit[],
  server: string,
  major: number,
): readonly StartingUnit[] {
  return units.filter((unit) => unit.name !== server && (unit.isEnabled || canRun(unit, major)));
}

export const canRun = (unit: StartingUnit, major: number): boolean =>
  (installationOf(unit)?.major ?? major) === major;

function installationOf({ binDirectory }: StartingUnit): PostgresInstallation | null {
  return binDirectory === null ? null : findInstallation(binDirectory);
}

/** The programs that the units of this directory run. A new server there should be made with them. */
export function installationsOfUnits(dataDirectory: string): readonly PostgresInstallation[] {
  return unitsStarting(dataDirectory).flatMap((unit) => installationOf(unit) ?? []);
}

/** Follows the links in the part of each path that exists. */
export function isSamePath(one: string, other: string): boolean {
  const real = (path: string): string =>
    existsSync(path) ? realOf(path) : join(real(dirname(path)), basename(path));
  return real(resolve(one)) === real(resolve(other));
}

function debianStarts(): ReadonlyMap<string, ServerStart> {
  const starts = new Map<string, ServerStart>();
  for (const version of listNames('/etc/postgresql'))
    for (const cluster of listNames(`/etc/postgresql/${version}`)) {
      const folder = `/etc/postgresql/${version}/${cluster}`;
      const configFile = join(folder, 'postgresql.conf');
      const name = debianUnit(configFile);
      const atBoot = isLeftStoppedByApt(configFile) ? {} : { startConf: join(folder, 'start.conf') };
      const binDirectory = `/usr/lib/postgresql/${version}/bin`;
      if (name !== null) starts.set(name, { folder, binDirectory, hasOptions: false, ...atBoot });
    }
  return starts;
}

/** The server's unit that `init` or `join` has written. */
function markedStart(name: string, [firstFolder = '']: readonly string[]): ServerStart | null {
  const folder = name.startsWith('postgresql')
    ? markedDirectory(readFileOrEmpty(join(firstFolder, name)))
    : null;
  return folder === null ? null : { folder, binDirectory: null, hasOptions: false };
}

function commandStart(unit: UnitDefinition): ServerStart | null {
  for (const words of commandsOf(unit, 'ExecStart').map(withScript)) {
    const at = words.findIndex(isServerProgram);
    if (at < 0) continue;
    const [program = '', ...args] = words.slice(at);
    const isControl = basename(program) === 'pg_ctl';
    // A job that stops the server and starts it again, as for a cold backup, is not its unit.
    if (isControl && args.includes('stop')) return null;
    if (isControl && !args.includes('start')) continue;
    const configFile = /config[_-]file=(\S+)/.exec(args.join(' '))?.[1];
    const folder = folderIn(args) ?? environmentOf(unit).get('PGDATA') ?? dirname(configFile ?? '');
    return {
      folder,
      binDirectory: program.startsWith('/') ? dirname(program) : null,
      hasOptions: args.some((word) => (isControl ? /^--?o/ : /^-[^D]/).test(word)),
    };
  }
  return null;
}

/** "postgres" is also the name of a user, a database and many folders. */
function isServerProgram(word: string, at: number, words: readonly string[]): boolean {
  if (!/^(postgres|postmaster|pg_ctl)$/.test(basename(word))) return false;
  if (word.startsWith('/')) return existsSync(join(dirname(word), 'pg_ctl'));
  return at === 0 || /^(env|exec|-l?c)$/.test(basename(words[at - 1] ?? ''));
}

/** Splits the script of `sh -c` or `su -c` into words too. */
function withScript(words: readonly string[]): readonly string[] {
  return words.flatMap((word, i) =>
    /^-[a-z]*c$/.test(words[i - 1] ?? '') ? splitWords(word.replaceAll(';', ' ')) : [word],
  );
}

function folderIn(words: readonly string[]): string | undefined {
  const flag = /^(-D|--(pgdata|data[_-]directory)(=|$))/;
  const at = words.findIndex((word) => flag.test(word));
  return at < 0 ? undefined : words[at]?.replace(flag, '') || words[at + 1];
}
