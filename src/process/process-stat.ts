/** Reads /proc/PID/stat. That needs neither a disk nor the memory of the process, so it does not block. */
import { readFileSync } from 'node:fs';

export interface ProcessStat {
  readonly pid: number;
  readonly name: string;
  readonly parent: number;
  readonly state: string;
  /** Its own page faults and those of its exited children. Each start and each end of a session adds some. */
  readonly faults: number;
  readonly cpuTicks: number;
  readonly startTime: string;
}

export function readProcFile(pid: number, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, 'utf8');
  } catch {
    return '';
  }
}

/** Null if the process is gone. The numbers are those of the fields in proc_pid_stat(5). */
export function readStat(pid: number): ProcessStat | null {
  const line = readProcFile(pid, 'stat');
  if (line === '') return null;
  const fields = line.slice(line.lastIndexOf(')') + 2).split(' ');
  const field = (number: number): string => fields[number - 3] ?? '';
  return {
    pid,
    name: line.slice(line.indexOf('(') + 1, line.lastIndexOf(')')),
    parent: Number(field(4)),
    state: field(3),
    faults: Number(field(10)) + Number(field(11)),
    cpuTicks: Number(field(14)) + Number(field(15)),
    startTime: field(22),
  };
}

/** Null if that process has ended, also if another one has its pid by now. */
export function readAgain({ pid, startTime }: ProcessStat): ProcessStat | null {
  const now = readStat(pid);
  return now?.startTime === startTime && now.state !== 'Z' ? now : null;
}
