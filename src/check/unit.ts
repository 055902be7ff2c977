/**
 * Checks that the worker can start the server in its systemd unit, and that this unit runs `pgkeeper fence-after-boot` first. Otherwise a master whose host
 * lost power is writable after the boot, until its worker runs. Works only on the server's host, and only if
 * this user can see the unit and the postmaster.
 */

import { dirname } from 'node:path';
import { about, type Finding } from '../cluster/diagnosis/finding.js';
import type { Registry } from '../core/model/types.js';
import { findDataDirectory } from '../process/data-directory.js';
import { readDataMajor } from '../process/data-version.js';
import { readFileOrEmpty } from '../process/read-file-or-empty.js';
import { runProgram } from '../process/run-command.js';
import {
  debianUnit,
  hasOldHandoverUnit,
  installedUnit,
  isLeftStoppedByApt,
  systemdRuns,
  unitInCgroup,
} from '../process/systemd/installed-units.js';
import { type StartingUnit, secondUnits, unitsStarting } from '../process/systemd/starting-units.js';
import type { LoadedSettings } from '../settings/load.js';
import { shippedFile } from '../terminal/version.js';

const answerTimeoutMs = 3000;

/** `postmaster` is the pid of the checked server, or null if that is not on this host. */
export async function unitFindings(
  postmaster: number | null,
  name: string,
  settings: LoadedSettings,
  registry: Registry,
): Promise<readonly Finding[]> {
  const { dataDirectory } = settings;
  // A single voter cannot have been replaced.
  const isKept = registry.nodes.some((node) => node.name === name) && registry.voters.length > 1;
  if (process.platform !== 'linux' || !isKept || dataDirectory === null) return [];
  if (postmaster === null || !systemdRuns()) return [];
  const unit = await unitOf(postmaster, dataDirectory);
  const installed = installedUnit(dataDirectory)?.name;
  const server = installed ?? unit?.name;
  if (server === undefined) return [];
  const others = secondUnits(unitsStarting(dataDirectory), server, readDataMajor(dataDirectory));
  return [
    // Without D-Bus, only root can ask systemd. The installed files can still be read.
    ...(unit === null || others.some((other) => other.name === unit.name)
      ? []
      : [evaluateUnit(name, dataDirectory, unit)]),
    ...others.map((other) => evaluateSecondUnit(name, server, other)),
    ...ownershipFindings(name, server, installed !== undefined, settings),
  ];
}

export function evaluateSecondUnit(
  node: string,
  server: string,
  { name, isEnabled, isFenced }: StartingUnit,
): Finding {
  const fact = `${name} is a second unit for the data directory of ${server}`;
  if (isFenced && !isEnabled)
    return about('ok', node, 'unit', `${fact}; it is disabled, and runs fence-after-boot`);
  const risk = isFenced
    ? 'both start at boot, and systemctl controls the server only through the faster one'
    : `it ${isEnabled ? 'starts at boot' : 'can be started'} without fence-after-boot, so a former master would be writable beside the new one`;
  return about(
    'warning',
    node,
    'unit',
    `${fact}: ${risk}`,
    'as root on this host; it stops no server:\npgkeeper install-units',
  );
}

function ownershipFindings(
  node: string,
  server: string,
  isInstalled: boolean,
  loaded: LoadedSettings,
): readonly Finding[] {
  const warning = (text: string, fix: string): readonly Finding[] => [
    about('warning', node, 'unit', text, fix),
  ];
  if (!isInstalled && loaded.settings?.startCommand === '')
    return warning(
      'the worker cannot start this server in its unit, so after its next start systemctl and apt would not control it',
      'as root on this host:\npgkeeper install-units',
    );
  const directory = findDataDirectory(loaded.dataDirectory ?? '');
  if (
    directory !== null &&
    server === debianUnit(directory.configFile) &&
    isLeftStoppedByApt(directory.configFile)
  )
    return warning(
      "an upgrade of PostgreSQL's package would stop this server, and not start it again",
      `write auto into ${dirname(directory.configFile)}/start.conf; then, as root:\nsystemctl daemon-reload`,
    );
  if (isInstalled && /\bsystemctl\b/.test(loaded.settings?.stopCommand ?? ''))
    return warning(
      'stop_command calls systemctl, so the worker can take a stop by root or apt for its own, and start the server',
      'remove start_command and stop_command; the worker starts the server in its unit without them',
    );
  if (hasOldHandoverUnit(loaded.dataDirectory ?? ''))
    return warning(
      'the units are of an earlier release, so one systemctl restart of both the worker and the server can cost a failover',
      'as root on this host:\npgkeeper install-units',
    );
  return [];
}

/** A unit as systemd has loaded it. A changed unit file counts only after daemon-reload. */
export interface ServerUnit {
  readonly name: string;
  /** 0 if the unit is not running. */
  readonly mainPid: number;
  /** The commands that start the server, one per line, each with its last exit status. */
  readonly commands: string;
}

/**
 * The unit whose main process is the postmaster. A postmaster started by pg_ctl belongs
 * to some other unit, which does not start it at boot. The installed unit, or Debian's, is used in that case.
 */
async function unitOf(postmaster: number, dataDirectory: string): Promise<ServerUnit | null> {
  const around = unitInCgroup(readFileOrEmpty(`/proc/${postmaster}/cgroup`));
  const own = around === null ? null : await show(around);
  if (own?.mainPid === postmaster) return own;
  const files = findDataDirectory(dataDirectory);
  const known = installedUnit(dataDirectory)?.name ?? (files === null ? null : debianUnit(files.configFile));
  return known === null ? null : show(known);
}

async function show(unit: string): Promise<ServerUnit | null> {
  const properties = ['LoadState', 'MainPID', 'ExecStartPre', 'ExecStart'].flatMap((one) => ['-p', one]);
  const options = { timeoutMs: answerTimeoutMs, readsAll: true, keepsRoot: true };
  const { ok, output } = await runProgram('systemctl', ['show', ...properties, '--', unit], options);
  return ok ? shownUnit(unit, output) : null;
}

/** Parses the output of `systemctl show`. Null if the unit does not exist. */
export function shownUnit(name: string, shown: string): ServerUnit | null {
  const valuesOf = (key: string) =>
    shown.split('\n').flatMap((line) => (line.startsWith(`${key}=`) ? [line.slice(key.length + 1)] : []));
  if (valuesOf('LoadState')[0] !== 'loaded') return null;
  return {
    name,
    mainPid: Number(valuesOf('MainPID')[0] ?? 0),
    commands: [...valuesOf('ExecStartPre'), ...valuesOf('ExecStart')].join('\n'),
  };
}

export function evaluateUnit(node: string, dataDirectory: string, unit: ServerUnit): Finding {
  const line = unit.commands.split('\n').find((one) => /\bfence-after-boot\b/.test(one));
  const folder = `/etc/systemd/system/${isDebians(unit) ? 'postgresql@.service' : unit.name}.d`;
  if (line === undefined)
    return about(
      'warning',
      node,
      'unit',
      `${unit.name} does not run pgkeeper fence-after-boot: after a power loss as master, this server would be writable at boot until its worker runs, even if another node was promoted`,
      isDebians(unit) ? copyAgain(folder) : writeLine(folder, dataDirectory),
    );
  const failure = /\bcode=exited ; status=([1-9]\d*)/.exec(line)?.[1];
  if (failure === undefined)
    return about('ok', node, 'unit', `${unit.name} runs fence-after-boot before this server`);
  const notFound = failure === '127';
  return about(
    'warning',
    node,
    'unit',
    `fence-after-boot in ${unit.name} ended with exit code ${failure} at the last start${notFound ? ': systemd finds no pgkeeper in its PATH' : ''}`,
    notFound
      ? `write the full path of pgkeeper into ${folder}/pgkeeper.conf; then, as root:\nsystemctl daemon-reload`
      : `journalctl -u ${unit.name} says why`,
  );
}

function isDebians({ name }: ServerUnit): boolean {
  return /^postgresql@\d.*\.service$/.test(name);
}

function copyAgain(folder: string): string {
  return [
    'as root:',
    `mkdir -p ${folder}`,
    `cp ${shippedFile('deploy/postgresql-unit.conf')} ${folder}/pgkeeper.conf`,
    'systemctl daemon-reload',
  ].join('\n');
}

function writeLine(folder: string, dataDirectory: string): string {
  const line = `ExecStartPre=-/usr/bin/env pgkeeper fence-after-boot -D ${dataDirectory}`;
  return `in ${folder}/pgkeeper.conf, below [Service]: ${line}; then, as root:\nsystemctl daemon-reload`;
}
