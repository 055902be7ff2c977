/**
 * `pgkeeper install-units`: gives a node that an earlier release or an operator has installed the units that
 * keep its server inside its own unit. With --new-bin it prepares them for a major upgrade. It restarts nothing.
 */
import { existsSync, mkdirSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { majorOfData } from '../../process/data-version.js';
import type { PostgresInstallation } from '../../process/find-postgres.js';
import { runningPostmaster } from '../../process/postmaster.js';
import {
  debianUnit,
  installedUnit,
  isLeftStoppedByApt,
  manualDataDirectory,
  markedFiles,
} from '../../process/systemd/installed-units.js';
import { textOf } from '../../process/text-of.js';
import { type ExitCode, exitCodes, refused } from '../../terminal/exit-codes.js';
import { printJson, say } from '../../terminal/output.js';
import { isUpgradeUnit } from '../../upgrade/host/relocation-request.js';
import { isRoot, ownerFor } from '../host/owner.js';
import { dryRunEnd } from '../host/plan.js';
import { directoryToRead } from '../node/local-server.js';
import {
  hasSystemd,
  installedServices,
  installServices,
  ownershipOf,
  runningUnit,
  type Services,
  systemctl,
  unitProperty,
} from '../units/services.js';
import { withTrackedServer } from '../units/unit-files.js';
import { newInstallation, upgradeFiles } from './upgrade-unit.js';

export interface InstallUnitsOptions {
  readonly dataDirectory?: string;
  readonly unit?: string;
  readonly newBin?: string;
  readonly dryRun?: boolean;
  readonly json?: boolean;
}

export async function runInstallUnits(options: InstallUnitsOptions): Promise<ExitCode> {
  if (!(await hasSystemd())) throw refused('systemd does not run on this host');
  if (!isRoot()) throw refused('only root can install units', ['Run this with sudo.']);
  const directories =
    options.dataDirectory === undefined
      ? installedDirectories()
      : [directoryToRead(options.dataDirectory).path];
  if (options.unit !== undefined && directories.length > 1)
    throw refused('--unit names the unit of one server, and this host has several', ['Add -D DIR.']);
  const target = options.newBin === undefined ? null : newInstallation(resolve(options.newBin));
  const plans: (readonly [string, Services])[] = [];
  for (const path of directories) plans.push([path, await planFor(path, options.unit, target)]);
  const isPrepared = plans.some(([, { files }]) => [...files.keys()].some(isUpgradeUnit));
  if (target !== null && directories.length > 0 && !isPrepared)
    throw refused(`no server here has a unit with an older version than ${target.major}`, [
      'Give the folder of the new programs as --new-bin.',
    ]);
  const written: string[] = [];
  for (const [path, services] of plans) {
    const changed = [...services.files].filter(([file, text]) => textOf(file) !== text).map(([file]) => file);
    written.push(...changed);
    for (const file of changed) say(`${options.dryRun === true ? 'would write' : 'writing'} ${file}`);
    if (options.dryRun !== true) await install(path, services);
  }
  if (options.json === true) printJson({ written, dryRun: options.dryRun === true });
  if (directories.length === 0) say('this host has no worker unit; pgkeeper init and join install one');
  else if (written.length === 0) say('the units are up to date');
  else if (options.dryRun === true) say(dryRunEnd);
  else if (isPrepared)
    say(`the units are prepared for PostgreSQL ${target?.major}; nothing changes until pgkeeper upgrade`);
  else say('pgkeeper check names each server that still needs a restart to run inside its unit');
  return exitCodes.done;
}

function installedDirectories(): readonly string[] {
  const named = new Set([...markedFiles().keys(), manualDataDirectory() ?? []].flat());
  return [...named].filter((path) => existsSync(path) && installedServices(path).workers.length > 0);
}

async function planFor(
  dataDirectory: string,
  givenUnit: string | undefined,
  target: PostgresInstallation | null,
): Promise<Services> {
  const { configFile } = directoryToRead(dataDirectory);
  const installed = installedServices(dataDirectory);
  const [worker] = installed.workers;
  if (worker === undefined)
    throw refused(`the server in ${dataDirectory} has no worker unit`, [
      'pgkeeper init and join install one. A manual installation names its data directory in /etc/pgkeeper.env.',
    ]);
  const dropIn = installed.files.find((path) =>
    /\/postgresql[^/]*[^@]\.service\.d\/pgkeeper\.conf$/.test(path),
  );
  const server =
    (givenUnit === undefined ? undefined : await existingUnit(givenUnit)) ??
    installedUnit(dataDirectory)?.name ??
    (installed.server === null ? undefined : basename(installed.server)) ??
    (dropIn === undefined ? undefined : basename(dirname(dropIn), '.d')) ??
    debianUnit(configFile) ??
    (await runningUnit(dataDirectory));
  if (server === null)
    throw refused(`the unit of the server in ${dataDirectory} is not known`, [
      'Name it: pgkeeper install-units -D DIR --unit postgresql-16.service',
    ]);
  if (isLeftStoppedByApt(configFile))
    throw refused(`an upgrade of PostgreSQL's package would stop ${server}, and not start it again`, [
      `Write auto into ${dirname(configFile)}/start.conf, and run this again.`,
    ]);
  if ((await unitProperty(server, 'LoadState')) === 'masked')
    throw refused(`${server} is masked, so the worker could not start it`, [
      `Run systemctl unmask ${server}, and then this again.`,
    ]);
  const program = [process.execPath, realpathSync(process.argv[1] ?? '')];
  const user = ownerFor(dataDirectory).name;
  const files = new Map(ownershipOf({ dataDirectory, configFile, server, worker, user, program }));
  if (installed.server !== null) files.set(installed.server, withTrackedServer(textOf(installed.server)));
  // An upgrade that waits for these files has changed PG_VERSION already.
  const version = majorOfData(dataDirectory);
  const isUpgrading = existsSync(join(dataDirectory, 'pgkeeper.upgrade'));
  const isOlder = target !== null && (version < target.major || (version === target.major && isUpgrading));
  const services = { worker, server, files };
  if (isOlder)
    for (const [path, text] of await upgradeFiles(dataDirectory, services, target, program))
      files.set(path, text);
  return services;
}

async function existingUnit(given: string): Promise<string> {
  const unit = given.endsWith('.service') ? given : `${given}.service`;
  const exists =
    /^[\w:.@\\-]+$/.test(unit) &&
    (await systemctl('cat', '--', unit).then(
      () => true,
      () => false,
    ));
  if (!exists)
    throw refused(`systemd has no unit ${JSON.stringify(unit)}`, [
      'systemctl list-unit-files shows the units.',
    ]);
  return unit;
}

async function install(dataDirectory: string, services: Services): Promise<void> {
  const isNew = installedUnit(dataDirectory) === null;
  const added = [...services.files.keys()].filter((path) => /-(start\.socket|handover\.service)$/.test(path));
  await keepUntrackedRun(services.server);
  await installServices(services, added);
  // A server that root has stopped stays stopped.
  if (isNew || (await runningPostmaster(dataDirectory)) !== null)
    await systemctl('start', '--no-block', ...added.map((path) => basename(path)));
}

/**
 * The server's unit of release 0.3.0 is "active (exited)" until its next start. Without RemainAfterExit, a reload
 * would stop it. This drop-in ends with the next boot, or with the next run after that start.
 */
async function keepUntrackedRun(server: string): Promise<void> {
  const path = `/run/systemd/system/${server}.d/pgkeeper-untracked.conf`;
  if ((await unitProperty(server, 'SubState')) !== 'exited') return rmSync(path, { force: true });
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, '[Service]\nRemainAfterExit=yes\n');
}
