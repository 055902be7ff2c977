/** Says which names and paths change when a server gets a new major version. It only reads. */
import { existsSync, lstatSync, readlinkSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { isLink } from '../../process/copy/outside-paths.js';
import type { DataDirectory } from '../../process/data-directory.js';
import { listNames, realOf } from '../../process/files/lookup.js';
import type { PostgresInstallation } from '../../process/find-postgres.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import {
  debianUnit,
  installedUnit,
  markedDirectory,
  systemdRuns,
  unitFolder,
} from '../../process/systemd/installed-units.js';

export interface Change {
  readonly from: string;
  readonly to: string;
}

export interface UnitChange extends Change {
  /**
   * `renamed`: Debian's unit of the new version takes over. `edited`: the unit keeps its name and gets the new
   * programs. `replaced`: the unit belongs to the old version's package, so a unit of pgkeeper's takes over.
   */
  readonly how: 'renamed' | 'edited' | 'replaced';
  /** The old programs that the unit and its drop-ins name. */
  readonly programs: readonly string[];
  /** The worker's unit, without ".service". */
  readonly worker: string;
}

export interface RelocationPlan {
  readonly major: number;
  readonly binDirectory: string;
  /** The same path twice if the data stay. */
  readonly data: Change;
  /** Debian's configuration folder. Null for another layout. */
  readonly config: Change | null;
  /** Null if the worker does not start the server in a unit, or if that unit runs the new programs. */
  readonly unit: UnitChange | null;
}

const debianData = '/var/lib/postgresql';
export const debianPrograms = (major: number | string): string => `/usr/lib/postgresql/${major}/bin`;

/** `folder` is Debian's configuration folder. */
export function clusterOf(folder: string): { readonly version: string; readonly name: string } {
  return { version: basename(dirname(folder)), name: basename(folder) };
}

export const isWithin = (path: string, folder: string): boolean => `${path}/`.startsWith(`${folder}/`);

/** The server's unit, and the worker's without ".service". */
interface Units {
  readonly server: string;
  readonly worker: string;
}

function installedUnits(dataDirectory: string): Units | null {
  const unit = systemdRuns() ? installedUnit(dataDirectory) : null;
  return unit && { server: unit.name, worker: basename(unit.startSocket, '-start.socket') };
}

export function planRelocation(
  { path, configFile }: DataDirectory,
  { major, binDirectory }: PostgresInstallation,
  units: Units | null = installedUnits(path),
): RelocationPlan {
  const from = dirname(configFile);
  const { version, name } = clusterOf(from);
  const isOldDebian = debianUnit(configFile) !== null && version !== String(major);
  const config = isOldDebian ? { from, to: `/etc/postgresql/${major}/${name}` } : null;
  const unit = units && unitChange(units, configFile, config, binDirectory);
  // Without units, pgkeeper could not tell the worker's supervisor of another path.
  const moves = config !== null && unit !== null && isMovable(path, config, major);
  const data = { from: path, to: moves ? `${debianData}/${major}/${name}` : path };
  return { major, binDirectory, data, config, unit };
}

/** Whether the data are in Debian's usual place, and one rename takes them to that of the new version. */
function isMovable(path: string, config: Change, major: number): boolean {
  const { version, name } = clusterOf(config.from);
  if (path !== `${debianData}/${version}/${name}`) return false;
  const parents = [version, String(major)].map((one) => join(realOf(debianData), one));
  if ([path, ...parents].some(isLink)) return false;
  // The worker's unit has mounts of its own.
  const mounts = readFileOrEmpty('/proc/1/mountinfo')
    .split('\n')
    .map((line) => line.split(' ')[4] ?? '');
  if (mounts.some((place) => parents.some((parent) => isWithin(place, parent)))) return false;
  const devices = [path, realOf(debianData), ...parents.filter(existsSync)].map((one) => lstatSync(one).dev);
  if (new Set(devices).size > 1) return false;
  const links = [path, join(path, 'pg_tblspc')]
    .flatMap((folder) => listNames(folder).map((entry) => join(folder, entry)))
    .filter(isLink);
  return links.every((link) => {
    const target = readlinkSync(link);
    const end = resolve(dirname(link), target);
    return target.startsWith('/') !== isWithin(end, path) && !isWithin(end, config.from);
  });
}

function unitChange(
  { server: from, worker }: Units,
  configFile: string,
  config: Change | null,
  binDirectory: string,
): UnitChange | null {
  if (from === debianUnit(configFile)) {
    const to = config === null ? null : debianUnit(join(config.to, 'postgresql.conf'));
    return to === null ? null : { from, to, how: 'renamed', programs: [], worker };
  }
  const file = join(unitFolder, from);
  const text = [file, ...dropInsOf(from)].map(readFileOrEmpty).join('\n');
  const named = programsIn(text);
  const programs = named.filter((one) => realOf(dirname(one)) !== realOf(binDirectory));
  if (named.length > 0 && programs.length === 0 && config === null) return null;
  // A copy of a vendor's unit may also run a script of the old package.
  const rest = programs.reduce((left, one) => left.replaceAll(one, ''), execLines(text));
  const runsNothingElse = programs.every((one) => !rest.includes(`${dirname(one)}/`));
  const isEditable =
    markedDirectory(readFileOrEmpty(file)) !== null ||
    (existsSync(file) && !isLink(file) && named.length > 0 && runsNothingElse);
  return isEditable
    ? { from, to: from, how: 'edited', programs, worker }
    : { from, to: `postgresql-${worker}.service`, how: 'replaced', programs, worker };
}

/** `systemctl set-property` writes into the second folder. */
export function dropInsOf(unit: string): readonly string[] {
  return [unitFolder, `${unitFolder}.control`].flatMap((folder) =>
    listNames(join(folder, `${unit}.d`))
      .filter((name) => name.endsWith('.conf'))
      .map((name) => join(folder, `${unit}.d`, name)),
  );
}

/** A drop-in that says how the old unit runs the server does not fit a unit of pgkeeper's. */
export function fitsNewUnit({ how }: UnitChange, dropIn: string): boolean {
  return (
    how !== 'replaced' || !/^\s*(Exec(Start|Stop|Reload)\w*|Type|PIDFile)\s*=/m.test(readFileOrEmpty(dropIn))
  );
}

function execLines(unitText: string): string {
  return (unitText.replaceAll('\\\n', ' ').match(/^\s*Exec\w+\s*=.*$/gm) ?? []).join('\n');
}

/** The paths of the server's programs in the commands of a unit. */
function programsIn(unitText: string): readonly string[] {
  const name = '/(?:pg_ctl|postgres|postmaster)';
  const program = new RegExp(
    `(?<=")/[^"\\n]*${name}(?=")|(?<=[\\s'=:@+!-])/[^\\s"']*${name}(?![^\\s"'])`,
    'g',
  );
  const found = [...new Set(execLines(unitText).match(program) ?? [])];
  return found.filter((path) => path.endsWith('/pg_ctl') || existsSync(join(dirname(path), 'pg_ctl')));
}

/** Replaces the old names and paths in the text of a configuration file or a unit. A second call changes nothing. */
export function withNewNames(
  { major, binDirectory, data, config, unit }: RelocationPlan,
  text: string,
): string {
  const names = new Map([[data.from, data.to]]);
  if (config !== null) {
    const { version, name } = clusterOf(config.from);
    names.set(config.from, config.to).set(debianPrograms(version), debianPrograms(major));
    for (const form of ['postgresql/#.pid', 'postgresql-#.log', 'postgresql@#', 'postgresql@#.service'])
      names.set(form.replace('#', `${version}-${name}`), form.replace('#', `${major}-${name}`));
  }
  if (unit !== null) names.set(unit.from, unit.to);
  // PostgreSQL 16 has dropped the name postmaster.
  for (const program of unit?.programs ?? [])
    names.set(program, join(binDirectory, basename(program).replace('postmaster', 'postgres')));
  const choices = [...names.keys()].map((name) => name.replace(/[^\w/]/g, '\\$&')).join('|');
  const whole = new RegExp(`(?<![\\w.])(?:${choices})(?:(?![\\w.-])|(?=\\.pgkeeper-))`, 'g');
  return text.replace(whole, (name) => names.get(name) ?? name);
}
