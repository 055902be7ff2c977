/**
 * A shell that shares the locks of volume-lock.ts, and keeps them while the server or the worker outlives a killed
 * `pgkeeper run`. The server cannot have them itself: every program that it starts would inherit them, and may never end.
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { readdirSync, readlinkSync } from 'node:fs';
import { Socket } from 'node:net';
import { isRoot, type ServerOwner } from '../host/machine/owner.js';
import { readFileOrEmpty } from '../process/read-file-or-empty.js';
import { markOf } from '../process/single-worker.js';

const title = 'pgkeeper-volume-lock';

/** Its input ends with the process that has started it. It finds a server as processes.ts does, also that of a first start or a copy. */
const script = `trap '' HUP INT TERM
read -r line
has_server() {
  for process in /proc/[0-9]*; do
    read -r name <"$process/comm" || continue
    case $name in *postgres* | *postmaster*) ;; *) continue ;; esac
    for folder in "$1" "$1"/pgkeeper-* "$1".pgkeeper-*; do [ "$process/cwd" -ef "$folder" ] && return; done
  done
  false
}
while grep -qF "$3" /proc/net/unix || has_server "$1"; do sleep 0.1; done`;

/** Containers that see each other's processes still differ in their network, to which the worker's own lock belongs. */
const identityOf = (place: string): readonly string[] => [title, place, readlinkSync('/proc/self/ns/net')];

/** It runs as the server's user, so that every later `run` may end it. */
export function startHolder(place: string, owner: ServerOwner, descriptors: readonly number[]): ChildProcess {
  const child = spawn('/bin/sh', ['-c', script, ...identityOf(place), markOf(place).slice(1)], {
    ...(isRoot() ? { uid: owner.uid, gid: owner.gid } : {}),
    stdio: ['pipe', 'ignore', 'ignore', ...descriptors],
    env: { PATH: process.env['PATH'] },
    cwd: '/',
    detached: true,
  });
  child.on('error', () => undefined).unref();
  if (child.stdin instanceof Socket) child.stdin.on('error', () => undefined).unref();
  return child;
}

/** The pids of the holders for this data directory in this container. */
export function holdersHere(place: string): readonly number[] {
  const words = `\0${identityOf(place).join('\0')}\0`;
  // The command line of a process that hangs on a disk may block its reader, so only those of shells are read.
  const isHolder = (pid: string): boolean =>
    readFileOrEmpty(`/proc/${pid}/comm`) === 'sh\n' &&
    readFileOrEmpty(`/proc/${pid}/cmdline`).includes(words);
  return readdirSync('/proc').filter(Number).filter(isHolder).map(Number);
}

/** True if there was one. */
export function killHoldersHere(place: string): boolean {
  const pids = holdersHere(place);
  for (const pid of pids)
    try {
      process.kill(pid, 'SIGKILL');
    } catch {
      // It has exited. Or it is another user's, and the lock then refuses this process.
    }
  return pids.length > 0;
}
