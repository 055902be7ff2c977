/** Sees in /proc whether a postmaster works. That costs the server nothing, and needs none of its CPU time. */
import { readFileSync } from 'node:fs';
import { runningPostmaster } from './postmaster.js';

interface Sample {
  readonly pid: number;
  readonly state: string;
  /** Its own page faults and those of its exited children. Each start and each end of a session adds some. */
  readonly faults: number;
  readonly cpuTicks: number;
  readonly startTime: string;
}

function readProcFile(pid: number, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, 'utf8');
  } catch {
    return '';
  }
}

/** Null if the process is gone. The numbers are those of the fields in proc_pid_stat(5). */
function readSample(pid: number): Sample | null {
  const line = readProcFile(pid, 'stat');
  if (line === '') return null;
  const fields = line.slice(line.lastIndexOf(')') + 2).split(' ');
  const field = (number: number): string => fields[number - 3] ?? '';
  return {
    pid,
    state: field(3),
    faults: Number(field(10)) + Number(field(11)),
    cpuTicks: Number(field(14)) + Number(field(15)),
    startTime: field(22),
  };
}

export class PostmasterProgress {
  readonly #dataDirectory: () => string;
  #last: Sample | null = null;
  #isSearching = false;

  constructor(dataDirectory: () => string) {
    this.#dataDirectory = dataDirectory;
  }

  /**
   * True if the postmaster waits for connections, waits for the CPU, or has started or ended a session since the
   * last call. False proves nothing, because a system may hide these facts.
   */
  isEvident(): boolean {
    const before = this.#last;
    const now = before === null ? null : readSample(before.pid);
    if (before === null || now?.startTime !== before.startTime || now.state === 'Z') {
      void this.#search();
      return false;
    }
    this.#last = now;
    if (now.state === 'S' && /poll|select/.test(readProcFile(now.pid, 'wchan'))) return true;
    const waitsForCpu = now.state === 'R' && now.cpuTicks - before.cpuTicks <= 1;
    return waitsForCpu || (/[RSD]/.test(now.state) && now.faults !== before.faults);
  }

  /** One search at a time, so that a hung disk occupies one thread at most. */
  async #search(): Promise<void> {
    if (this.#isSearching) return;
    this.#isSearching = true;
    const running = await runningPostmaster(this.#dataDirectory()).catch(() => null);
    this.#last = running === null ? null : readSample(running.pid);
    this.#isSearching = false;
  }
}
