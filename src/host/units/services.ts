/** Installs and removes the systemd units of a node. */

import { existsSync, readdirSync, readFileSync, realpathSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { findDataDirectory } from '../../process/data-directory.js';
import { flush, makeFolder, removeEntry, replaceFile, rewriteFile } from '../../process/files/durable.js';
import { realOf } from '../../process/files/lookup.js';
import { foreignLinkOn, resolveRoute } from '../../process/files/route.js';
import { readAnyInstallation } from '../../process/find-postgres.js';
import { runningPostmaster } from '../../process/postmaster.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { describeFailure, runProgram } from '../../process/run-command.js';
import {
  debianUnit,
  installedUnit,
  isListening,
  manualDataDirectory,
  markedFiles,
  unitFolder,
  unitInCgroup,
  unitMark,
} from '../../process/systemd/installed-units.js';
import { lostOptions } from '../../process/systemd/lost-options.js';
import { maskedUnit, startDifference } from '../../process/systemd/next-start.js';
import {
  canRun,
  type StartingUnit,
  secondUnits,
  unitsStarting,
} from '../../process/systemd/starting-units.js';
import { enablingLinks } from '../../process/systemd/unit-definitions.js';
import { refused } from '../../terminal/exit-codes.js';
import { runtimePath } from '../../terminal/runtime-path.js';
import { shippedFile } from '../../terminal/version.js';
import { isUpgradeUnit } from '../../upgrade/host/relocation-request.js';
import type { SetupOptions } from '../machine/options.js';
import { isRoot, type ServerOwner, succeedsAs } from '../machine/owner.js';
import { dropInName, type Ownership, oldSystemdNotes, ownershipFiles } from './ownership-units.js';
import { fenceFiles, fittingUnit, unitsToDisable } from './single-unit.js';
import { debianDropIn, plainDropIn, serverUnit, type UnitFacts, workerUnit } from './unit-files.js';

const systemctlTimeoutMs = 600_000;
const systemctlOptions = { timeoutMs: systemctlTimeoutMs, readsAll: true, keepsRoot: true };

export async function systemctl(...args: readonly string[]): Promise<void> {
  const result = await runProgram('systemctl', args, systemctlOptions);
  if (!result.ok) throw new Error(describeFailure(`systemctl ${args.join(' ')}`, result, systemctlTimeoutMs));
}

export async function unitProperty(unit: string, name: string): Promise<string> {
  const args = ['show', '--value', `--property=${name}`, '--', unit];
  return (await runProgram('systemctl', args, systemctlOptions)).output;
}

/** NaN if systemctl does not print it. */
export async function systemdVersion(): Promise<number> {
  const { output } = await runProgram('systemctl', ['--version'], systemctlOptions);
  return Number(/^systemd (\d+)/.exec(output)?.[1]);
}

export function hasSystemd(): Promise<boolean> {
  return systemctl('show', '--property=Version').then(
    () => true,
    () => false,
  );
}

/** The PostgreSQL unit in which the server runs now, if there is one and this process may control it. */
export async function runningUnit(dataDirectory: string): Promise<string | null> {
  const postmaster = await runningPostmaster(dataDirectory);
  const unit = postmaster === null ? null : unitInCgroup(readFileOrEmpty(`/proc/${postmaster.pid}/cgroup`));
  if (!isRoot() || unit === null) return null;
  const isServers =
    unit.startsWith('postgresql') || unitsStarting(dataDirectory).some(({ name }) => name === unit);
  return isServers ? unit : null;
}

/** Debian's unit of this server, if the server runs outside it. */
export async function bypassedUnit(dataDirectory: string, configFile: string): Promise<string | null> {
  const unit = debianUnit(configFile);
  return unit === null || (await runningUnit(dataDirectory)) === unit ? null : unit;
}

export interface Services {
  readonly worker: string;
  readonly server: string;
  /** The contents of each file, by its path. */
  readonly files: ReadonlyMap<string, string>;
  readonly dataDirectory: string;
  /** The other units that start this server at boot. */
  readonly toDisable: readonly StartingUnit[];
  readonly enablesServer: boolean;
  readonly notes: readonly string[];
}

type Server = Pick<UnitFacts, 'dataDirectory' | 'configFile' | 'binDirectory'>;

const isMarked = (path: string, dataDirectory: string): boolean =>
  readFileOrEmpty(path).startsWith(unitMark(dataDirectory));

/** Otherwise the server would come back from its next stop with another port, pg_hba.conf or setting. */
export async function refuseLostOptions(dataDirectory: string, withoutUnit: string): Promise<void> {
  const directory = findDataDirectory(dataDirectory);
  if (directory === null || (await runningPostmaster(dataDirectory)) === null) return;
  const lost = lostOptions(directory);
  if (lost.length > 0)
    throw refused(
      `the server's new unit would start it without these options of its command line: ${lost.join(', ')}`,
      [
        'Put the same values into postgresql.conf. For config_file, set data_directory and hba_file there.',
        withoutUnit,
      ],
    );
}

export function refuseMaskedUnit(unit: string | null): void {
  const masked = unit === null ? null : maskedUnit(unit);
  if (masked !== null)
    throw refused(`${masked.text}, so the server would stay down after its next stop`, [
      `Run this first; it starts nothing: ${masked.fix}`,
    ]);
}

export async function planServices(
  server: Server,
  owner: ServerOwner,
  { name: node, replacesPatroni }: Pick<SetupOptions, 'name' | 'replacesPatroni'>,
): Promise<Services> {
  const withoutUnit = 'With --no-service, no unit is installed, and you run pgkeeper worker -D DIR yourself.';
  if (!(await hasSystemd())) throw refused('systemd does not run on this host', [withoutUnit]);
  if (!isRoot())
    throw refused("only root can install the worker's unit", ['Run this with sudo.', withoutUnit]);
  if (installedServices(server.dataDirectory).files.includes('/etc/pgkeeper.env'))
    throw refused('this server has a worker unit that was installed by hand', [
      'Add --no-service to keep that unit.',
    ]);
  const [runtime, script] = [runtimePath(), realpathSync(process.argv[1] ?? '')];
  if (!succeedsAs(owner, runtime, [script, '--version']))
    throw refused(`the user ${owner.name} cannot run ${runtime} ${script}`, [
      'Install pgkeeper from its package, or install it and Node.js where all users can read them.',
    ]);
  const { dataDirectory, configFile } = server;
  const facts = { ...server, user: owner.name, gid: owner.gid, program: [runtime, script] };
  // A second server on this host gets units with its node name.
  const freeName = (stem: string): string => {
    const names = [`${stem}.service`, `${stem}-${node.replace(/[^\w.-]/g, '_')}.service`];
    const paths = names.map((name) => join(unitFolder, name));
    const path = paths.find((one) => isMarked(one, dataDirectory)) ?? paths.find((one) => !existsSync(one));
    if (path === undefined) throw refused(`${paths.join(' and ')} belong to other servers`, [withoutUnit]);
    return basename(path);
  };
  const template = (name: string): string => readFileSync(shippedFile(`deploy/${name}`), 'utf8');
  const [worker, own, debian] = [
    freeName('pgkeeper'),
    freeName('postgresql-pgkeeper'),
    debianUnit(configFile),
  ];
  const installation = readAnyInstallation(server.binDirectory, refused);
  const units = unitsStarting(dataDirectory);
  // The data may be about to be replaced by those of another major version.
  const ifUsable = (name: string | null): string | null =>
    units.some((one) => one.name === name && !canRun(one, installation.major)) ? null : name;
  const installed = units.find(({ name }) => name === installedUnit(dataDirectory)?.name)?.name ?? null;
  const present = debian ?? ifUsable(installed) ?? ifUsable(await runningUnit(dataDirectory));
  const unit = present ?? fittingUnit(units, facts) ?? own;
  refuseMaskedUnit(unit);
  // The move from Patroni makes the files agree with the command line (server-files.ts).
  const difference = replacesPatroni === undefined ? await startDifference(dataDirectory, unit) : null;
  if ((unit === own || present === null) && replacesPatroni === undefined)
    await refuseLostOptions(dataDirectory, withoutUnit);
  const dropIn = join(unitFolder, `${unit}.d`, 'pgkeeper.conf');
  const files = new Map([[join(unitFolder, worker), workerUnit(template('pgkeeper.service'), facts, unit)]]);
  if (unit === own) files.set(join(unitFolder, own), serverUnit(facts));
  else
    files.set(
      dropIn,
      debian === null ? plainDropIn(facts) : debianDropIn(template('postgresql-unit.conf'), facts),
    );
  const version = await systemdVersion();
  const others = secondUnits(units, unit, installation.major);
  const toDisable = unitsToDisable(units, unit);
  const ownership = ownershipOf({ ...facts, server: unit, worker, systemdVersion: version });
  return {
    worker,
    server: unit,
    files: new Map([...files, ...ownership, ...fenceFiles(others, facts, worker)]),
    dataDirectory,
    toDisable,
    // Debian enables its unit through start.conf.
    enablesServer: toDisable.length > 0 || (unit !== debian && unit !== own),
    notes: [
      ...oldSystemdNotes(version),
      ...(difference === null ? [] : [`${difference.text}; ${difference.fix}`]),
    ],
  };
}

/** The files of ownership-units.ts, by their paths. */
export function ownershipOf(
  facts: Omit<Ownership, 'writtenFolders'> & { readonly configFile: string },
): ReadonlyMap<string, string> {
  const { dataDirectory, configFile } = facts;
  const tablespaces = join(dataDirectory, 'pg_tblspc');
  const links = existsSync(tablespaces)
    ? readdirSync(tablespaces).map((name) => join(tablespaces, name))
    : [];
  const data = realOf(dataDirectory);
  const elsewhere = [dirname(configFile), join(dataDirectory, 'pg_wal'), ...links]
    .filter((path) => foreignLinkOn(resolveRoute(path)) === null)
    .map(realOf)
    .filter((path) => !`${path}/`.startsWith(`${data}/`) && !`${path}/`.startsWith(`${dataDirectory}/`));
  const files = ownershipFiles({ ...facts, writtenFolders: [dirname(data), ...elsewhere] });
  return new Map([...files].map(([name, text]) => [join(unitFolder, name), text]));
}

/** `enabled` has the paths of the units that are to start at boot. */
export async function installServices(
  services: Services,
  enabled: readonly string[] = [...services.files.keys()],
): Promise<void> {
  const { files, server, dataDirectory, enablesServer } = services;
  // A unit that the server had before must no longer hold the start socket open.
  for (const path of markedFiles().get(dataDirectory) ?? [])
    if (basename(path) === dropInName && !files.has(path)) removeEntry(path);
  for (const [path, text] of files) {
    makeFolder(dirname(path), 0o755);
    replaceFile(path, text, { mode: 0o644 });
  }
  await systemctl('daemon-reload');
  await reopenStartSocket(dataDirectory);
  const units = unitsAmong(enabled.filter((path) => /^\[Install]$/m.test(readFileOrEmpty(path))));
  await systemctl('enable', ...units);
  // systemctl refuses to enable the unit that it has generated for an init script.
  if (enablesServer && (await unitProperty(server, 'UnitFileState')) !== 'generated')
    await systemctl('enable', '--', server);
  flushUnitLinks();
  for (const unit of services.toDisable) await disableSecondUnit(unit, services);
}

/** `systemctl start` ignores an active unit that no longer listens. A socket that root has stopped stays stopped. */
async function reopenStartSocket(dataDirectory: string): Promise<void> {
  const unit = installedUnit(dataDirectory);
  if (unit !== null && !isListening(unit)) await systemctl('try-restart', basename(unit.startSocket));
}

/** A server that runs in this unit keeps running. */
async function disableSecondUnit({ name, startConf }: StartingUnit, services: Services): Promise<void> {
  if (startConf !== undefined)
    replaceFile(startConf, `# ${services.server} starts this server.\nmanual\n`, { mode: 0o644 });
  // "systemctl disable" would also remove the link that is a linked unit's only file, and its aliases.
  for (const link of enablingLinks([unitFolder, '/run/systemd/system']))
    if (basename(link) === name) removeEntry(link);
  await systemctl('daemon-reload');
  if (unitsStarting(services.dataDirectory).some((unit) => unit.name === name && unit.isEnabled))
    throw refused(
      `${name} still starts at boot beside ${services.server}, because a package has enabled it`,
      [`Run systemctl mask ${name}.`],
    );
}

/** systemctl does not flush the links that enable a unit. Without them, nothing starts after a power cut. */
export function flushUnitLinks(): void {
  for (const name of readdirSync(unitFolder))
    if (/\.(wants|requires)$/.test(name)) flush(join(unitFolder, name));
  flush(unitFolder);
}

/** The names of the units among these files. A template is no unit that could be started. */
function unitsAmong(paths: readonly string[]): readonly string[] {
  return paths.map((path) => basename(path)).filter((name) => /[^@]\.(service|socket)$/.test(name));
}

export async function startWorker({ files }: Services): Promise<void> {
  await systemctl('start', ...unitsAmong([...files.keys()]));
}

export interface InstalledServices {
  readonly workers: readonly string[];
  /** The files that `uninstall` removes. */
  readonly files: readonly string[];
  /** A unit that `init` or `join` wrote for the server. It stays, so that the server starts at boot. */
  readonly server: string | null;
}

const isHelperUnit = (name: string): boolean => name.endsWith('-handover.service') || isUpgradeUnit(name);

/** Also finds the files of a manual installation. */
export function installedServices(dataDirectory: string): InstalledServices {
  const names = existsSync(unitFolder) ? readdirSync(unitFolder) : [];
  const marked = markedFiles().get(dataDirectory) ?? [];
  const server = marked.find((path) => basename(path).startsWith('postgresql')) ?? null;
  const named = manualDataDirectory();
  const manual = ['pgkeeper.service', 'postgresql@.service.d/pgkeeper.conf'].map((name) =>
    join(unitFolder, name),
  );
  const hasOtherWorker = names.some((name) => /^pgkeeper[^@]+\.service$/.test(name) && !isHelperUnit(name));
  const byHand =
    named === dataDirectory ? ['/etc/pgkeeper.env', ...manual.slice(0, hasOtherWorker ? 1 : 2)] : [];
  const files = [...new Set([...marked.filter((path) => path !== server), ...byHand.filter(existsSync)])];
  const workers = unitsAmong(files).filter((name) => name.endsWith('.service') && !isHelperUnit(name));
  return { workers, files, server };
}

export async function removeServices({ files, server }: InstalledServices): Promise<void> {
  const remove = (path: string): void => {
    removeEntry(path);
    const folder = dirname(path);
    if (folder.endsWith('.d') && readdirSync(folder).length === 0) removeEntry(folder);
  };
  // The server's drop-ins go first, because they would start the socket again. The worker's stays until the
  // worker has stopped, or systemd would leave its RuntimeDirectory behind.
  const units = unitsAmong(files);
  const isServers = (path: string): boolean =>
    path.endsWith('.conf') && !units.includes(basename(dirname(path), '.d'));
  for (const path of files.filter(isServers)) remove(path);
  await systemctl('daemon-reload');
  if (units.length > 0) await systemctl('disable', '--now', ...units);
  flushUnitLinks();
  for (const path of files.filter((one) => !isServers(one))) remove(path);
  if (server !== null) rewriteFile(server, readFileOrEmpty(server).replace(/^ExecStartPre=.*\n/m, ''));
  await systemctl('daemon-reload');
}
