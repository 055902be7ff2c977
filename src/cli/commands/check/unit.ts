/**
 * Checks that the server's systemd unit runs `pgkeeper fence-after-boot` first. Otherwise a master whose host
 * lost power is writable after the boot, until its worker runs. Works only on the server's host, and only if
 * this user can see the unit and the postmaster.
 */
import { existsSync } from 'node:fs';
import type { Registry } from '../../../core/model/types.js';
import { readDataDirectory } from '../../../process/data-directory.js';
import { runProgram } from '../../../process/run-command.js';
import { textOf } from '../../../process/text-of.js';
import { about, type Finding } from '../../cluster/finding.js';
import { shippedFile } from '../../terminal/version.js';

const answerBoundMs = 3000;

/** `postmaster` is the pid of the checked server, or null if that is not on this host. */
export async function unitFindings(
  postmaster: number | null,
  name: string,
  dataDirectory: string | null,
  registry: Registry,
): Promise<readonly Finding[]> {
  // A single voter cannot have been replaced.
  const isKept = registry.nodes.some((node) => node.name === name) && registry.voters.length > 1;
  if (process.platform !== 'linux' || !isKept || dataDirectory === null) return [];
  if (postmaster === null || !existsSync('/run/systemd/system')) return [];
  const unit = await unitOf(postmaster, dataDirectory);
  return unit === null ? [] : [judgeUnit(name, dataDirectory, unit)];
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
 * The unit whose main process is the postmaster. A postmaster started by its worker or from a shell belongs
 * to some other unit, which does not start it at boot. Debian's unit is used in that case.
 */
async function unitOf(postmaster: number, dataDirectory: string): Promise<ServerUnit | null> {
  const around = unitInCgroup(textOf(`/proc/${postmaster}/cgroup`));
  const own = around === null ? null : await show(around);
  if (own?.mainPid === postmaster) return own;
  const files = readDataDirectory(dataDirectory);
  const debian = typeof files === 'string' ? null : debianUnit(files.configFile);
  return debian === null ? null : show(debian);
}

/** The service that a process belongs to, from /proc/PID/cgroup of either version; null in a session. */
export function unitInCgroup(cgroup: string): string | null {
  const lines = cgroup.split('\n');
  const path =
    lines.find((line) => /^\d+:name=systemd:/.test(line)) ?? lines.find((line) => /^0::/.test(line));
  return path?.split('/').findLast((part) => part.endsWith('.service')) ?? null;
}

export function debianUnit(configFile: string): string | null {
  const [, version, cluster] =
    /^\/etc\/postgresql\/([\d.]+)\/([^/]+)\/postgresql\.conf$/.exec(configFile) ?? [];
  return version === undefined ? null : `postgresql@${version}-${cluster}.service`;
}

async function show(unit: string): Promise<ServerUnit | null> {
  const properties = ['LoadState', 'MainPID', 'ExecStartPre', 'ExecStart'].flatMap((one) => ['-p', one]);
  const options = { deadlineMs: answerBoundMs, readsAll: true };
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

export function judgeUnit(node: string, dataDirectory: string, unit: ServerUnit): Finding {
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
