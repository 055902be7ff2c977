/** What `upgrade --check` says about the units and Debian's folders of this host. It changes nothing. */

import { accessSync, constants, existsSync, lstatSync } from 'node:fs';
import { userInfo } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { isLink, isMountPoint } from '../../process/copy/outside-paths.js';
import {
  type DataDirectory,
  findDataDirectory,
  noDataDirectoryMessage,
} from '../../process/data-directory.js';
import { readDataMajor } from '../../process/data-version.js';
import { hasCode } from '../../process/files/access.js';
import { listNames, realOf } from '../../process/files/lookup.js';
import type { PostgresInstallation } from '../../process/find-postgres.js';
import { knownNodes } from '../../process/known-nodes.js';
import { readPidFile } from '../../process/pid-file.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { workerPid } from '../../process/single-worker.js';
import { configuredSettings, lastBinDirectory } from '../../process/start-configuration.js';
import {
  debianUnit,
  installedUnit,
  manualDataDirectory,
  markedDirectory,
  markedFiles,
  systemdRuns,
  unitFolder,
  unitInCgroup,
} from '../../process/systemd/installed-units.js';
import { shellWord } from '../../text/shell-word.js';
import { isSetFile, obstacleTo } from './debian-move.js';
import {
  type Change,
  clusterOf,
  debianPrograms,
  dropInsOf,
  fitsNewUnit,
  isWithin,
  planRelocation,
  type RelocationPlan,
  withNewNames,
} from './relocation-plan.js';
import { type PreparedPlan, preparedPlan } from './relocation-request.js';

export interface RelocationReport {
  readonly problems: readonly string[];
  readonly notes: readonly string[];
}

const report = (
  problems: readonly (string | null)[],
  notes: readonly (string | null)[] = [],
): RelocationReport => ({
  problems: problems.filter((text) => text !== null),
  notes: notes.filter((text) => text !== null),
});

/** It runs as the server's user, in the worker or in a child of it. */
export function checkRelocation(dataDirectory: string, target: PostgresInstallation): RelocationReport {
  const directory = findDataDirectory(dataDirectory);
  if (directory === null) return report([noDataDirectoryMessage(dataDirectory)]);
  const needed = planRelocation(directory, target);
  const stored = preparedPlan(dataDirectory);
  const prepared = stored !== null && isCurrent(stored, needed) ? stored : null;
  const plan = prepared ?? needed;
  const hasWorkerUnit = markedFiles().has(dataDirectory) || manualDataDirectory() === dataDirectory;
  const needsRoot = plan.unit !== null || (plan.config !== null && systemdRuns() && hasWorkerUnit);
  const parts = [
    report([needsRoot ? whyUnprepared(dataDirectory, target, prepared) : null]),
    commandsReport(plan),
    report([], [plan.config === null ? oldPathNote(plan) : null]),
    ...(plan.config === null
      ? []
      : [debianReport(plan, plan.config, needsRoot), namesReport(plan, plan.config, directory)]),
    report([], plan.unit !== null ? unitNotes(plan) : needsRoot ? [] : [foreignUnitNote(plan, directory)]),
  ];
  return { problems: parts.flatMap(({ problems }) => problems), notes: parts.flatMap(({ notes }) => notes) };
}

/** A folder such as /var/lib/pgsql/15 looks like a leftover of the old version. */
function oldPathNote({ data, major }: RelocationPlan): string | null {
  const version = String(readDataMajor(data.from));
  return data.to.split('/').some((part) => part.replace(/^(pg|postgres)[a-z]*[-_]?/, '') === version)
    ? `The data of PostgreSQL ${major} stay in ${data.to}, although that path names version ${version}. Do not remove that directory with the old version.`
    : null;
}

/** Root can read more than the worker, so its choice of what to do with the unit stands. */
function isCurrent(stored: RelocationPlan, needed: RelocationPlan): boolean {
  return (
    stored.major === needed.major &&
    stored.config?.from === needed.config?.from &&
    stored.unit?.from === needed.unit?.from &&
    [stored.data.from, needed.data.to].includes(stored.data.to) &&
    realOf(stored.binDirectory) === realOf(needed.binDirectory)
  );
}

/** Why an exit of this worker would not make root change the units. */
export function whyUnprepared(
  dataDirectory: string,
  { binDirectory, major }: PostgresInstallation,
  plan: PreparedPlan | null,
): string | null {
  if (plan === null)
    return `The systemd units are not prepared for PostgreSQL ${major}. Run as root on this host: pgkeeper install-units -D ${shellWord(dataDirectory)} --new-bin ${shellWord(binDirectory)}`;
  const worker = `${plan.unit.worker}.service`;
  return unitInCgroup(readFileOrEmpty('/proc/self/cgroup')) === worker
    ? null
    : `The worker runs outside ${worker}. Stop it, and run as root: systemctl start ${worker}`;
}

/** The worker's command line. A worker that root has started hides its sockets, and is this check's parent. */
function workerWords(dataDirectory: string): readonly string[] {
  return readFileOrEmpty(`/proc/${workerPid(dataDirectory) ?? process.ppid}/cmdline`).split('\0');
}

/** A setting that the worker got as a flag or from its environment. */
function givenToWorker(dataDirectory: string, name: string): string | undefined {
  const flag = `--${name.replaceAll('_', '-')}`;
  const words = workerWords(dataDirectory).flatMap((word) =>
    word.startsWith(`${flag}=`) ? [flag, word.slice(flag.length + 1)] : [word],
  );
  const variable = `PGKEEPER_${name.toUpperCase()}=`;
  const environment = readFileOrEmpty(`/proc/${workerPid(dataDirectory)}/environ`).split('\0');
  return words.includes(flag)
    ? words[words.indexOf(flag) + 1]
    : (environment.find((one) => one.startsWith(variable))?.slice(variable.length) ??
        process.env[variable.slice(0, -1)]);
}

/** Whether a shell command runs a program, a unit or a Debian cluster of that version. */
export function namesVersion(command: string, version: string, binDirectory: string | undefined): boolean {
  const versioned = new RegExp(
    `(?:(?:postgresql|pgsql)[@-]?|pg_ctlcluster\\s(?:.*\\s)?)${version}(?!\\d)|postgresql/${version}/bin`,
  );
  const isShared = binDirectory === undefined || binDirectory === '/usr/bin';
  return versioned.test(command) || (!isShared && command.includes(`${binDirectory}/`));
}

function commandsReport({ data, major, config }: RelocationPlan): RelocationReport {
  const [version, programs] = [
    readFileOrEmpty(join(data.from, 'PG_VERSION')).trim(),
    lastBinDirectory(data.from),
  ];
  const configured = configuredSettings(data.from);
  const commands = ['start_command', 'stop_command'].map((name) => {
    const text = givenToWorker(data.from, name) ?? configured(`pg_keeper.${name}`) ?? '';
    const isOld = namesVersion(text.replaceAll(data.to, ''), version, programs);
    return { name, text, isOld: isOld || (config !== null && text.includes(config.from)) };
  });
  const [start] = commands;
  return report(
    [
      ...commands.map(({ name, isOld }) =>
        isOld
          ? `pg_keeper.${name} names PostgreSQL ${version}. Remove it, so that the worker uses the server's unit or pg_ctl. Or write $(cat "$PGKEEPER_DATA_DIRECTORY/PG_VERSION") in place of ${version}.`
          : null,
      ),
    ],
    [
      start?.text === '' || start?.isOld
        ? null
        : `pg_keeper.start_command must start PostgreSQL ${major} as soon as PG_VERSION in the data directory says ${major}.`,
    ],
  );
}

function debianReport(plan: RelocationPlan, config: Change, needsRoot: boolean): RelocationReport {
  const { major, binDirectory, data } = plan;
  const { version, name } = clusterOf(config.from);
  const moves = data.to !== data.from;
  const given = [...workerWords(data.from), givenToWorker(data.from, 'data_directory') ?? ''];
  const parents = [config.from, config.to, ...(moves ? [data.from, data.to] : [])].flatMap((path) => [
    dirname(path),
    dirname(dirname(path)),
  ]);
  const closed = [...new Set([...parents.filter(existsSync), ...treeOf(config.from)])].filter(
    (path) => !isUsable(path, needsRoot),
  );
  const left = listNames(dirname(data.from))
    .filter((entry) => entry === 'pgkeeper_lost_wal' || entry.startsWith(`${name}.old-`))
    .map((entry) => join(dirname(data.from), entry));
  return report(
    [
      obstacleTo(plan),
      realOf(binDirectory) === realOf(debianPrograms(major))
        ? null
        : `Debian's tools run PostgreSQL ${major} only from ${debianPrograms(major)}. Install postgresql-${major}, and give that directory as --new-bin.`,
      isLink(config.from) || isMountPoint(config.from) || isWithin(realOf(data.from), config.from)
        ? `${config.from} is a link, a mount point or has the data in it, so it cannot become ${config.to}. Make it a plain directory with only the configuration.`
        : null,
      closed.length === 0
        ? null
        : `The server's user cannot move the cluster to ${config.to}. Run as root: chown ${userInfo().username} ${closed.map(shellWord).join(' ')}`,
      !needsRoot && given.some((word) => word.includes(config.from))
        ? `The worker was started with ${config.from}, which the upgrade removes. Start it with -D ${shellWord(data.from)}.`
        : null,
    ],
    [
      `The cluster ${version}/${name} becomes ${major}/${name}, with its configuration in ${config.to}.`,
      moves
        ? `The data directory moves from ${data.from} to ${data.to}. Change that path in your backup tools, such as pg1-path of pgBackRest.`
        : `The data directory stays ${data.from}.`,
      moves && left.length > 0
        ? `Data that pgkeeper has set aside stay in ${left.join(', ')}. Remove them when you no longer need them.`
        : null,
    ],
  );
}

function treeOf(path: string): readonly string[] {
  if (isLink(path)) return [];
  return [path, ...listNames(path).flatMap((name) => treeOf(join(path, name)))];
}

/** The upgrade unit does not have the read-only mounts of the worker's unit. */
function isUsable(path: string, needsRoot: boolean): boolean {
  try {
    accessSync(path, lstatSync(path).isFile() ? constants.R_OK : constants.R_OK | constants.W_OK);
    return true;
  } catch (error) {
    return needsRoot && hasCode(error, 'EROFS');
  }
}

/** The upgrade replaces --archive-command, and a failing restore_command stops nothing. */
const harmlessSettings = /^(archive|restore|archive_cleanup|pg_keeper\.clone)_command$/;

/** Finds the old paths in places that the move cannot correct. */
function namesReport(plan: RelocationPlan, config: Change, { contents }: DataDirectory): RelocationReport {
  const { data } = plan;
  const isOld = (text: string): boolean => withNewNames(plan, text) !== text;
  const isCorrected = (path: string): boolean =>
    !isSetFile(path) && (isWithin(realOf(path), config.from) || isWithin(realOf(path), realOf(data.from)));
  const stale = contents.entries.filter(({ path, value }) => isOld(value) && !isCorrected(path));
  const sentenceOf = ({ name, path }: (typeof stale)[number]): string =>
    isSetFile(path)
      ? `${name}, as pgkeeper set has stored it, has a path of the old cluster. Set it to a path that does not change.`
      : `${name} in ${realOf(path)} has a path of the old cluster, and the upgrade changes only files in ${config.from}. Move that line into a file there.`;
  const siblings = [...new Set(contents.entries.map(({ path }) => path))].filter(
    (path) => isWithin(path, dirname(config.from)) && !isWithin(path, config.from),
  );
  return report(
    [
      ...stale.filter(({ name }) => !harmlessSettings.test(name)).map(sentenceOf),
      ...siblings.map((path) => `${path} is included, and would not move. Move it into ${config.from}.`),
      ...knownNodes(data.from)
        .filter(({ conninfo }) => isOld(conninfo))
        .map(
          ({ name }) =>
            `The registered connection string of ${name} names a file of the old cluster's directories. Put that file into a place that does not change, and correct the string in pgkeeper.node_info.`,
        ),
    ],
    stale.filter(({ name }) => harmlessSettings.test(name)).map(sentenceOf),
  );
}

function unitNotes({ unit, binDirectory }: RelocationPlan): readonly string[] {
  if (unit === null) return [];
  if (unit.how === 'edited') return [`${unit.from} gets the programs in ${binDirectory}.`];
  const isOperators = (path: string): boolean => markedDirectory(readFileOrEmpty(path)) === null;
  const dropIns = dropInsOf(unit.from).filter(isOperators);
  const carried = dropIns.filter((path) => fitsNewUnit(unit, path));
  const left = dropIns.filter((path) => !carried.includes(path));
  const stem = basename(unit.from, '.service');
  const corrected = [unit.from, `${unit.worker}.service`].flatMap((name) => [
    join(unitFolder, name),
    ...dropInsOf(name),
  ]);
  const others = treeOf(unitFolder).filter(
    (path) =>
      !corrected.includes(path) &&
      isOperators(path) &&
      readFileOrEmpty(path)
        .split(/[\s="']/)
        .some((word) => word === unit.from || (word === stem && stem !== 'postgresql')),
  );
  return [
    unit.how === 'renamed'
      ? `The server will run in ${unit.to}.`
      : `${unit.from} belongs to the old version, so it is disabled, and the server will run in ${unit.to}. Put any Environment or limit that you need into a drop-in of that unit.`,
    ...(carried.length === 0 ? [] : [`These drop-ins move to ${unit.to}: ${carried.join(', ')}.`]),
    ...(left.length === 0
      ? []
      : [`These drop-ins change how the old unit runs, and do not move: ${left.join(', ')}.`]),
    ...(others.length === 0
      ? []
      : [`Replace ${stem} in these files after the upgrade: ${others.join(', ')}.`]),
  ];
}

/** For a host on which pgkeeper has not installed the units. */
function foreignUnitNote(
  { config, binDirectory }: RelocationPlan,
  { path, configFile }: DataDirectory,
): string | null {
  if (!systemdRuns() || installedUnit(path) !== null) return null;
  if (config !== null) {
    const dropIns = dropInsOf(debianUnit(configFile) ?? '');
    const move = dropIns.length === 0 ? '' : `move ${dropIns.join(', ')} to the new unit, and `;
    return `pgkeeper does not manage the units of this host. After the upgrade, ${move}run as root: systemctl daemon-reload`;
  }
  const postmaster = readPidFile(path).pid;
  const unit = unitInCgroup(readFileOrEmpty(`/proc/${postmaster}/cgroup`));
  return unit?.startsWith('postgres') === true
    ? `pgkeeper does not manage ${unit}. After the upgrade, make it run the programs in ${binDirectory}.`
    : null;
}
