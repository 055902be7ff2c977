/** Reads the CPU time and the resident memory of a process. Linux only. */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';

export interface ProcessCost {
  readonly cpuSeconds: number;
  /** Of the child processes that have ended. */
  readonly childCpuSeconds: number;
  readonly residentMb: number;
  /** The part of `residentMb` that no file backs. */
  readonly privateMb: number;
}

let ticksPerSecond = 0;

export function costOf(pid: number): ProcessCost {
  if (ticksPerSecond === 0)
    ticksPerSecond = Number(execFileSync('getconf', ['CLK_TCK'], { encoding: 'utf8' }));
  const fields = readFileSync(`/proc/${pid}/stat`, 'utf8')
    .replace(/^.*\) /s, '')
    .split(' ');
  // The first two fields of proc(5) are cut off here. utime, stime, cutime and cstime are fields 14 to 17.
  const seconds = (first: number) => (Number(fields[first]) + Number(fields[first + 1])) / ticksPerSecond;
  const status = readFileSync(`/proc/${pid}/status`, 'utf8');
  const megabytes = (key: string) => Number(new RegExp(`${key}:\\s+(\\d+)`).exec(status)?.[1] ?? '0') / 1024;
  return {
    cpuSeconds: seconds(11),
    childCpuSeconds: seconds(13),
    residentMb: megabytes('VmRSS'),
    privateMb: megabytes('RssAnon'),
  };
}
