// Measures the CPU time of a test file with all its processes. Servers and guards leave their parents, so the
// system does not add their time to that of the file's process. This module therefore samples /proc.
import { existsSync, readdirSync, readFileSync, readlinkSync } from 'node:fs';

const sampleMs = 1000;
/** The unit of the times in /proc/PID/stat, on every architecture. */
const ticksPerSecond = 100;

const meters = new Set();

/** `ticks` includes the children that the process has waited for. */
function readProcess(pid) {
  try {
    const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ').at(-1).split(' ').map(Number);
    const ticks = fields.slice(11, 15).reduce((sum, one) => sum + one, 0);
    return [{ pid, parent: fields[1], ticks, key: `${pid} ${fields[19]}` }];
  } catch {
    // The process has exited.
    return [];
  }
}

function usesFolder(pid, folder) {
  try {
    return (
      readlinkSync(`/proc/${pid}/cwd`).startsWith(folder) ||
      readFileSync(`/proc/${pid}/environ`, 'utf8').includes(folder)
    );
  } catch {
    return false;
  }
}

function sample() {
  const pids = existsSync('/proc/self/stat') ? readdirSync('/proc').filter((name) => /^\d+$/.test(name)) : [];
  const processes = pids.map(Number).flatMap(readProcess);
  for (const meter of meters) meter.add(processes);
}

setInterval(sample, sampleMs).unref();

export class CpuMeter {
  #folder;
  /** Whether a process belongs to the file, by its key. */
  #belongs = new Map();
  /** The ticks of the file's processes whose parent is none of them. A parent counts its other children. */
  #ticks = new Map();

  /** `folder` is the file's TMPDIR. */
  constructor(folder) {
    this.#folder = folder;
    meters.add(this);
  }

  add(processes) {
    for (const { key, pid } of processes)
      if (!this.#belongs.has(key)) this.#belongs.set(key, usesFolder(pid, this.#folder));
    const members = processes.filter(({ key }) => this.#belongs.get(key));
    const pids = new Set(members.map(({ pid }) => pid));
    for (const { key, parent, ticks } of members) if (!pids.has(parent)) this.#ticks.set(key, ticks);
  }

  /** Returns the seconds. The last second of a process that has no parent in the file can be missing. */
  stop() {
    meters.delete(this);
    return [...this.#ticks.values()].reduce((sum, one) => sum + one, 0) / ticksPerSecond;
  }
}
