/** Reads the state of the units of HAProxy and PgBouncer, and refuses those that --install cannot use. */

import { readdirSync, statSync } from 'node:fs';
import { basename } from 'node:path';
import { unitProperty } from '../../../host/units/services.js';
import { readProcFile } from '../../../process/process-stat.js';
import { runProgram } from '../../../process/run-command.js';
import { ownersOf } from '../../../process/socket-owners.js';
import { unitInCgroup } from '../../../process/systemd/installed-units.js';
import type { ProxyService } from '../../../process/systemd/proxy-units.js';
import { childrenOf, listensAt, socketsOf, tcpSockets } from '../../../process/tcp-sockets.js';
import { refused } from '../../../terminal/exit-codes.js';
import { type Endpoint, endpointText } from '../../files/haproxy-cfg.js';
import { workerFiles } from '../../files/managed.js';

export interface Unit {
  readonly service: ProxyService;
  readonly program: string;
  /** Null unless it runs. */
  readonly pid: number | null;
  readonly isEnabled: boolean;
  readonly restartsAfterCrash: boolean;
  /** systemd has not read its present files. */
  readonly isStale: boolean;
  /** '' is root. */
  readonly user: string;
  /** The file that a program must write if it goes into the background. Null if it stays in the foreground. */
  readonly pidFile: string | null;
  /** The files that its next process may open. Null if it has no limit. */
  readonly openFileLimit: number | null;
}

const answerTimeoutMs = 60_000;
const properties =
  'LoadState,ActiveState,UnitFileState,MainPID,ExecStart,User,Type,PIDFile,Restart,NeedDaemonReload,LimitNOFILESoft';

export const withoutInstall =
  'Without --install, the command writes the files into --out, and prints how to start the programs.';

export async function readUnit(service: ProxyService): Promise<Unit> {
  const args = ['show', `--property=${properties}`, '--', service.unit];
  // Another user than root would need D-Bus, which a small host lacks.
  const options = { timeoutMs: answerTimeoutMs, readsAll: true, keepsRoot: true };
  const { output } = await runProgram('systemctl', args, options);
  return parseUnit(service, output);
}

/** `shown` is the output of `systemctl show`. */
export function parseUnit(service: ProxyService, shown: string): Unit {
  const { name, title, unit } = service;
  const property = (key: string): string => new RegExp(`^${key}=(.*)$`, 'm').exec(shown)?.[1] ?? '';
  const [loadState, fileState] = [property('LoadState'), property('UnitFileState')];
  if (loadState === '') throw refused('systemd does not run on this host', [withoutInstall]);
  // A package that was removed but not purged leaves an init script, for which systemd generates a unit.
  if (loadState === 'not-found' || fileState === 'generated')
    throw refused(`${title} is not installed: this host has no ${unit}`, [
      `Run apt install ${name} or dnf install ${name}, and repeat this command.`,
    ]);
  if (loadState === 'masked')
    throw refused(`${unit} is masked`, [`Run systemctl unmask ${name}, and repeat this command.`]);
  const program = /\bpath=(\S+)/.exec(property('ExecStart'))?.[1] ?? '';
  if (loadState !== 'loaded' || !basename(program).startsWith(name))
    throw refused(`${unit} does not start ${name} as its package does`, [
      `See systemctl cat ${name}, and undo the change.`,
      withoutInstall,
    ]);
  const pid = Number(property('MainPID'));
  return {
    service,
    program,
    pid: /^(active|reloading)$/.test(property('ActiveState')) && pid > 0 ? pid : null,
    isEnabled: fileState === 'enabled',
    restartsAfterCrash: /^(always|on-(failure|abnormal|abort))$/.test(property('Restart')),
    isStale: property('NeedDaemonReload') === 'yes',
    user: property('User'),
    pidFile: property('Type') === 'forking' ? property('PIDFile') || `/run/${name}/${name}.pid` : null,
    openFileLimit: Number(property('LimitNOFILESoft')) || null,
  };
}

export function processesOf({ pid }: Unit): readonly number[] {
  return pid === null ? [] : [pid, ...childrenOf(pid)];
}

/** Red Hat's unit also names a folder, which is empty unless the user has added a site. */
export function readsOnly(configFile: string, words: readonly string[]): boolean {
  const hasSites = (path: string): boolean =>
    statSync(path, { throwIfNoEntry: false })?.isDirectory() !== true ||
    readdirSync(path).some((name) => /^[^.].*\.cfg$/.test(name));
  const others = words.filter((word, i) => words[i - 1] === '-f' && word !== configFile);
  return words.includes(configFile) && !others.some(hasSites);
}

/** It runs with the worker's file. */
export function runsManaged({ pid }: Unit): boolean {
  return pid !== null && readProcFile(pid, 'cmdline').split('\0').includes(workerFiles.haproxy);
}

export async function refuseActiveSocket(): Promise<void> {
  if ((await unitProperty('pgbouncer.socket', 'ActiveState')) === 'active')
    throw refused('pgbouncer.socket is active, so PgBouncer would ignore its address and port', [
      'Run systemctl disable --now pgbouncer.socket, and repeat this command.',
    ]);
}

/** The connections to these ports of a running HAProxy, apart from those of `pool`. */
export function directClientsOf(haproxy: Unit, ports: readonly number[], pool: Unit | null): number {
  const ofPool = pool === null ? [] : socketsOf(processesOf(pool));
  return socketsOf(processesOf(haproxy)).filter(
    ({ isListening, port, peerHost, peerPort }) =>
      !isListening &&
      ports.includes(port) &&
      !ofPool.some((one) => one.host === peerHost && one.port === peerPort),
  ).length;
}

/** Such a program serves somebody else. It would never read the new file, or apply its defaults to their sites. */
export function refuseOtherConfig({ pid, service: { name, title, configFile } }: Unit): void {
  if (pid === null) return;
  const words = readProcFile(pid, 'cmdline').split('\0');
  if (!readsOnly(configFile, words) && !readsOnly(workerFiles.haproxy, words))
    throw refused(`${title} does not run with ${configFile} alone, but as: ${words.join(' ').trim()}`, [
      `See systemctl cat ${name}, and /etc/default/${name}.`,
      withoutInstall,
    ]);
}

/** A second HAProxy would start without an error, and share the connections with the first. */
export function refuseUsedPort(unit: Unit, { host, port }: Endpoint, flag: string | null): void {
  const own = new Set(socketsOf(processesOf(unit)).map(({ file }) => file));
  const foreign = tcpSockets().filter((one) => listensAt(one, host, port) && !own.has(one.file));
  if (foreign.length === 0) return;
  const pids = ownersOf(foreign.map(({ file }) => ({ address: host, file })));
  // systemd may have restarted the unit since it was read, as it does every second after a failed start.
  const outside = pids.filter((pid) => unitInCgroup(readProcFile(pid, 'cgroup')) !== unit.service.unit);
  if (pids.length > 0 && outside.length === 0) return;
  const owners = outside.map((pid) => `${readProcFile(pid, 'comm').trim()} (pid ${pid})`);
  throw refused(
    `${endpointText({ host, port })} is in use outside ${unit.service.unit}${owners.length === 0 ? '' : `, by ${owners.join(', ')}`}`,
    [`Stop that program${flag === null ? '' : `, or give another port with ${flag}`}.`],
  );
}
