/**
 * Pauses Patroni, and ends it without ending its server.
 *
 * The pause is in the DCS. Every member reads it before it could take the leader key, so none is promoted when that
 * key expires. Patroni is killed, because on SIGTERM it stops the server unless its own loop has seen the pause, and
 * nothing shows that for certain.
 */

import { readlinkSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { isRoot } from '../../host/machine/owner.js';
import { systemctl, unitProperty } from '../../host/units/services.js';
import { pollUntil } from '../../poll-until.js';
import { makeFolder, removeEntry, replaceFile } from '../../process/files/durable.js';
import { listPaths } from '../../process/files/lookup.js';
import { type RunningLaunch, runningLaunches } from '../../process/managers/host-launches.js';
import { textAt } from '../../process/managers/patroni-config.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { markedFiles, unitMark } from '../../process/systemd/installed-units.js';
import { refused } from '../../terminal/exit-codes.js';
import { messageOf } from '../../text/error-text.js';
import { shellWord } from '../../text/shell-word.js';
import { isOn } from './cluster-verdict.js';
import type { Inspection } from './inspect.js';

const runtimeUnits = '/run/systemd/system';

/** Why this Patroni cannot be ended for good while its server runs on. */
export async function stopObstacles({ process: patroni, units }: Inspection): Promise<readonly string[]> {
  if (patroni !== null && runningLaunches().some(({ pid }) => pid === 1))
    return ['Patroni is the first process of this container, which would end with it'];
  if (units.length > 0 && !isRoot())
    return [`only root can disable ${units.join(' and ')}; run this with sudo`];
  const obstacles: string[] = [];
  for (const unit of units)
    for (const property of ['RequiredBy', 'BoundBy', 'WantedBy'])
      for (const other of (await unitProperty(unit, property)).split(/\s+/))
        if (other.endsWith('.service'))
          obstacles.push(
            `${other} depends on ${unit}, and would start Patroni again at boot; remove that dependency`,
          );
  return obstacles;
}

export async function pausePatroni({ api, file, name }: Inspection, mustLead: boolean): Promise<void> {
  try {
    if (
      !isOn(await api.json('/config'), 'pause') &&
      !isOn(await api.json('/config', { pause: true }), 'pause')
    )
      throw new Error('the DCS has not stored the pause');
  } catch (error) {
    throw refused(`Patroni could not be paused: ${messageOf(error)}`, [
      `Pause it yourself: patronictl -c ${shellWord(file)} pause`,
    ]);
  }
  if (mustLead && (await api.ask('/primary')).status !== 200)
    throw refused(`${name} is no longer the leader`, ['Run this on the new leader.']);
}

/** systemd would otherwise start Patroni again, kill the server with it, or remove the folder of the socket. */
const gentleStop = `[Service]
Restart=no
KillMode=process
SuccessExitStatus=SIGKILL
ExecStop=
ExecStopPost=
RuntimeDirectoryPreserve=yes
`;

/** The unit's process keeps running. */
export async function disableUnits({ units, process: patroni, dataDirectory }: Inspection): Promise<void> {
  const running = patroni?.unit ?? null;
  if (running !== null) {
    const dropIn = join(runtimeUnits, `${running}.d`, 'zz-pgkeeper-move.conf');
    makeFolder(dirname(dropIn), 0o755);
    replaceFile(dropIn, `${unitMark(dataDirectory)}\n${gentleStop}`, { mode: 0o644 });
  }
  if (units.length > 0) await systemctl('disable', '--no-reload', '--', ...units);
  await systemctl('daemon-reload');
  if (running !== null && (await unitProperty(running, 'KillMode')).trim() !== 'process')
    throw refused(`${running} would kill the server with Patroni`, ['Give it KillMode=process.']);
}

export async function removeDropIns({ dataDirectory }: Inspection): Promise<void> {
  const dropIns = markedFiles(runtimeUnits).get(dataDirectory) ?? [];
  for (const path of dropIns) removeEntry(listPaths(dirname(path)).length === 1 ? dirname(path) : path);
  if (dropIns.length > 0) await systemctl('daemon-reload');
}

const stateOf = (pid: number): string =>
  /^\d+ \(.*\) (\S)/s.exec(readFileOrEmpty(`/proc/${pid}/stat`))?.[1] ?? 'X';

/** An open watchdog would reset the host, and an open file of the configuration may be half written. */
function busyFileOf(pid: number): string | undefined {
  const targets = listPaths(`/proc/${pid}/fd`).flatMap((link) => {
    try {
      return readlinkSync(link);
    } catch {
      return [];
    }
  });
  return targets.find((path) => /^\/dev\/watchdog/.test(path) || /\.conf$/.test(basename(path)));
}

/** Patroni is suspended while its files are examined, so that it cannot open one before the kill. */
function killIfIdle(pid: number): boolean {
  if (busyFileOf(pid) !== undefined) return false;
  process.kill(pid, 'SIGSTOP');
  const until = performance.now() + 100;
  while (stateOf(pid) !== 'T' && performance.now() < until);
  const isIdle = stateOf(pid) === 'T' && busyFileOf(pid) === undefined;
  process.kill(pid, isIdle ? 'SIGKILL' : 'SIGCONT');
  return isIdle;
}

export async function killPatroni(
  { pid, unit }: RunningLaunch,
  { local }: Inspection,
  timeoutMs: number,
): Promise<void> {
  const isGone = (): boolean => !runningLaunches().some((one) => one.pid === pid);
  // A paused Patroni closes its watchdog in its next cycle.
  if ((await pollUntil({ timeoutMs, everyMs: 100 }, async () => isGone() || killIfIdle(pid))) === null)
    throw new Error(
      `Patroni keeps ${busyFileOf(pid) ?? textAt(local, 'watchdog.device') ?? 'a file'} open, so it was not stopped`,
    );
  if ((await pollUntil({ timeoutMs, everyMs: 10 }, async () => /[ZX]/.test(stateOf(pid)))) === null)
    throw new Error(`Patroni, process ${pid}, has not exited`);
  // The unit's main process may be a script that would start Patroni again.
  if (unit !== null) await systemctl('stop', '--', unit);
}
