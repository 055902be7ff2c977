/** Reads how many files a process may open. Every user may read that. */
import { readProcFile } from './process-stat.js';

export interface OpenFileLimit {
  readonly soft: number;
  /** Without root, the soft limit can be raised up to this. */
  readonly hard: number;
}

/** Null if the process is gone or hidden. */
export function openFileLimitOf(pid: number): OpenFileLimit | null {
  const [, soft, hard] = /^Max open files +(\d+) +(\d+)/m.exec(readProcFile(pid, 'limits')) ?? [];
  return soft === undefined ? null : { soft: Number(soft), hard: Number(hard) };
}
