// Measures the CPU time of a test file with all its processes. Servers and guards leave their parents, so the
// system does not add their time to that of the file's process. This module therefore samples /proc.
import { readFileSync } from 'node:fs';
import { listPids, usesFolder } from './processes.mjs';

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

const ticksOf = (processes) => processes.reduce((sum, { ticks }) => sum + ticks, 0);

function sample() {
  const processes = listPids().flatMap(readProcess);
  for (const meter of meters) meter.add(processes);
}

setInterval(sample, sampleMs).unref();

export class CpuMeter {
  #folder;
  /** Whether a process belongs to the file, by its key. */
  #belongs = new Map();
  /** The file's processes in the last sample. */
  #members = [];
  /** The ticks of the processes that have exited, unless one of the members has waited for them. */
  #exitedTicks = 0;

  /** `folder` is the file's TMPDIR. */
  constructor(folder) {
    this.#folder = folder;
    meters.add(this);
  }

  add(processes) {
    for (const { key, pid } of processes)
      if (!this.#belongs.has(key)) this.#belongs.set(key, usesFolder(pid, this.#folder));
    const members = processes.filter(({ key }) => this.#belongs.get(key));
    const living = new Set(members.map(({ key }) => key));
    const before = new Map(this.#members.map((one) => [one.pid, one]));
    const isCounted = (one) =>
      one !== undefined && (living.has(one.key) || isCounted(before.get(one.parent)));
    this.#exitedTicks += ticksOf(this.#members.filter((one) => !isCounted(one)));
    this.#members = members;
  }

  /** Returns the seconds. The time since the last sample is missing. */
  stop() {
    meters.delete(this);
    return (this.#exitedTicks + ticksOf(this.#members)) / ticksPerSecond;
  }
}
