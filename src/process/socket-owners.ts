/** Finds the listeners of an abstract socket in /proc, also at an address that this Node.js cannot connect to. */
import { readdirSync, readlinkSync } from 'node:fs';
import { readFileOrEmpty } from './read-file-or-empty.js';

const listeningFlags = '00010000';

/** The listening sockets of that name, as /proc/PID/fd shows them. The kernel prints each zero byte as @. */
export function listeningSockets(name: string): readonly string[] {
  return readFileOrEmpty('/proc/net/unix')
    .split('\n')
    .map((line) => line.trim().split(/\s+/))
    .filter((row) => row[3] === listeningFlags && row[7]?.replace(/@+$/, '') === `@${name.slice(1)}`)
    .map((row) => `socket:[${row[6]}]`);
}

/** Leaves out the processes of other users. This reads every open file of the host, unless `sockets` is empty. */
export function ownersOf(sockets: readonly string[]): readonly number[] {
  if (sockets.length === 0) return [];
  const pids = readdirSync('/proc').filter((one) => /^\d+$/.test(one));
  return pids.map(Number).filter((pid) => openFilesOf(pid).some((file) => sockets.includes(file)));
}

/** The other processes that listen under `name`, if `pid` does so too. */
export function rivalsOf(pid: number, name: string): readonly number[] {
  const [sockets, own] = [listeningSockets(name), openFilesOf(pid)];
  const others = sockets.filter((one) => !own.includes(one));
  return others.length === sockets.length ? [] : ownersOf(others);
}

function openFilesOf(pid: number): readonly string[] {
  const orNothing = (read: () => readonly string[]): readonly string[] => {
    try {
      return read();
    } catch {
      return [];
    }
  };
  return orNothing(() => readdirSync(`/proc/${pid}/fd`)).flatMap((fd) =>
    orNothing(() => [readlinkSync(`/proc/${pid}/fd/${fd}`)]),
  );
}
