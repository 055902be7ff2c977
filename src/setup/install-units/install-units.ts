/**
 * `pgkeeper install-units`: gives a node that an earlier release or an operator has installed the units that
 * keep its server inside its own unit. With --new-bin it prepares them for a major upgrade. It restarts nothing.
 */

import { existsSync, mkdirSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { isRoot, ownerFor } from '../../host/machine/owner.js';
import { dryRunEnd } from '../../host/machine/plan.js';
import { directoryToRead } from '../../host/node/local-server.js';
import { oldSystemdNotes } from '../../host/units/ownership-units.js';
import {
  hasSystemd,
  installedServices,
  installServices,
  ownershipOf,
  runningUnit,
  type Services,
  systemctl,
  systemdVersion,
  unitProperty,
} from '../../host/units/services.js';
import { fenceFiles, unitsToDisable } from '../../host/units/single-unit.js';
import { withOomProtection, withTrackedServer } from '../../host/units/unit-files.js';
import { pollUntil } from '../../poll-until.js';
import { readDataMajor } from '../../process/data-version.js';
import type { PostgresInstallation } from '../../process/find-postgres.js';
import { knownNodes } from '../../process/known-nodes.js';
import { runningPostmaster } from '../../process/postmaster.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { workerRuns } from '../../process/single-worker.js';
import {
  debianUnit,
  installedUnit,
  isLeftStoppedByApt,
  manualDataDirectory,
  markedFiles,
  unitFolder,
} from '../../process/systemd/installed-units.js';
import { canRun, folderOfUnit, secondUnits, unitsStarting } from '../../process/systemd/starting-units.js';
import { recordFileName } from '../../settings/lost-lines/record.js';
import { type ExitCode, exitCodes, refused } from '../../terminal/exit-codes.js';
import { printJson, printStderr } from '../../terminal/output.js';
import { runtimePath } from '../../terminal/runtime-path.js';
import { isUpgradeUnit } from '../../upgrade/host/relocation-request.js';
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
  for (const path of directories) await refuseOldWorker(path);
  const plans: Services[] = [];
  for (const path of directories) plans.push(await planFor(path, options.unit, target));
  const isPrepared = plans.some(({ files }) => [...files.keys()].some(isUpgradeUnit));
  if (target !== null && directories.length > 0 && !isPrepared)
    throw refused(`no server here has a unit with an older version than ${target.major}`, [
      'Give the directory of the new programs as --new-bin.',
    ]);
  const written: string[] = [];
  for (const services of plans) {
    const changed = [...services.files]
      .filter(([file, text]) => readFileOrEmpty(file) !== text)
      .map(([file]) => file);
    written.push(...changed);
    for (const file of changed) printStderr(`${options.dryRun === true ? 'would write' : 'writing'} ${file}`);
    for (const { name } of services.toDisable)
      printStderr(
        `${options.dryRun === true ? 'would disable' : 'disabling'} ${name}, which starts the same server; use ${services.server}`,
      );
    for (const note of services.notes) printStderr(`note: ${note}`);
    if (options.dryRun !== true) await install(services);
  }
  const disabled = plans.flatMap(({ toDisable }) => toDisable.map(({ name }) => name));
  if (options.json === true) printJson({ written, disabled, dryRun: options.dryRun === true });
  if (directories.length === 0)
    printStderr('this host has no worker unit; pgkeeper init and join install one');
  else if (written.length + disabled.length === 0) printStderr('the units are up to date');
  else if (options.dryRun === true) printStderr(dryRunEnd);
  else if (isPrepared)
    printStderr(
      `the units are prepared for PostgreSQL ${target?.major}; nothing changes until pgkeeper upgrade`,
    );
  else printStderr('pgkeeper check names each server that still needs a restart to run inside its unit');
  return exitCodes.done;
}

/** An installation from npm or the tarball has no other step that could refuse before the worker is replaced. */
async function refuseOldWorker(dataDirectory: string): Promise<void> {
  if (knownNodes(dataDirectory).length === 0 || !(await workerRuns(dataDirectory))) return;
  if ((await runningPostmaster(dataDirectory)) === null) return;
  // Since 0.9.0, the worker of a registered node writes this file within 30 s.
  const hasRecord = (): boolean => existsSync(join(dataDirectory, recordFileName));
  if (await pollUntil({ everyMs: 250, timeoutMs: 35_000 }, hasRecord)) return;
  throw refused(
    `the worker of ${dataDirectory} seems to be of pgkeeper 0.8.0 or older; nothing was changed`,
    [
      'A running cluster can take this release only from 0.9.0 on. Do not restart the worker: install 0.9.0 first.',
      'Or stop the whole cluster: docs/upgrade.md, "From 0.8.0 or older".',
      'If the worker is newer, its node is not healthy, or its role lacks rights. pgkeeper check says which.',
    ],
  );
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
  const units = unitsStarting(dataDirectory);
  const former = installedUnit(dataDirectory)?.name;
  const server =
    (givenUnit === undefined ? undefined : await existingUnit(givenUnit)) ??
    former ??
    (installed.server === null ? undefined : basename(installed.server)) ??
    (dropIn === undefined ? undefined : basename(dirname(dropIn), '.d')) ??
    debianUnit(configFile) ??
    (await runningUnit(dataDirectory)) ??
    (units.length === 1 ? units[0]?.name : undefined);
  if (server === undefined)
    throw refused(`the unit of the server in ${dataDirectory} is not known`, [
      'Name it: pgkeeper install-units -D DIR --unit postgresql-16.service',
    ]);
  const elsewhere = units.some(({ name }) => name === server) ? null : folderOfUnit(server);
  if (givenUnit !== undefined && elsewhere !== null)
    throw refused(`${server} starts the server of ${elsewhere}, and not that in ${dataDirectory}`, [
      'Correct --unit.',
    ]);
  if (
    givenUnit !== undefined &&
    units.some((one) => one.name === server && !canRun(one, readDataMajor(dataDirectory)))
  )
    throw refused(`${server} runs another major version than that of ${dataDirectory}`, ['Correct --unit.']);
  if (server === debianUnit(configFile) && isLeftStoppedByApt(configFile))
    throw refused(`an upgrade of PostgreSQL's package would stop ${server}, and not start it again`, [
      `Write auto into ${dirname(configFile)}/start.conf, and run this again.`,
    ]);
  if ((await unitProperty(server, 'LoadState')) === 'masked')
    throw refused(`${server} is masked, so the worker could not start it`, [
      `Run systemctl unmask ${server}, and then this again.`,
    ]);
  const program = [runtimePath(), realpathSync(process.argv[1] ?? '')];
  const user = ownerFor(dataDirectory).name;
  const version = readDataMajor(dataDirectory);
  const facts = {
    dataDirectory,
    configFile,
    server,
    worker,
    user,
    program,
    systemdVersion: await systemdVersion(),
  };
  const others = secondUnits(units, server, version);
  const unfenced = units.filter(({ name, isFenced }) => name === server && !isFenced);
  const fences = fenceFiles([...unfenced, ...others], facts, worker);
  const files = new Map([...ownershipOf(facts), ...fences]);
  if (installed.server !== null)
    files.set(installed.server, withOomProtection(withTrackedServer(readFileOrEmpty(installed.server))));
  const notes = [...oldSystemdNotes(facts.systemdVersion)];
  if (former !== undefined && former !== server) {
    const path = join(unitFolder, worker);
    files.set(
      path,
      readFileOrEmpty(path).replace(/^After=.*$/m, (line) => line.replace(former, server)),
    );
    notes.push(
      `to move the server into ${server}, run systemctl restart ${worker}, and then pgkeeper restart NODE`,
    );
  }
  // An upgrade that waits for these files has changed PG_VERSION already.
  const isUpgrading = existsSync(join(dataDirectory, 'pgkeeper.upgrade'));
  const isOlder = target !== null && (version < target.major || (version === target.major && isUpgrading));
  const toDisable = unitsToDisable(units, server);
  const services = {
    worker,
    server,
    files,
    dataDirectory,
    toDisable,
    enablesServer: toDisable.length > 0,
    notes,
  };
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
  // An alias stands for the unit's real name.
  return (await unitProperty(unit, 'Id')) || unit;
}

async function install(services: Services): Promise<void> {
  const { dataDirectory } = services;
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
