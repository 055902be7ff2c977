// Estimates how long a set of runs takes on two cores, from their recorded times. It never looks at this machine.
import { durationOf, slowestFirst } from './durations.mjs';
import { filesAtOnce, roundOf } from './jobs.mjs';

const cores = 2;
/** The runner and the kernel take the rest. */
const usableCores = 1.8;

const sum = (numbers) => numbers.reduce((total, one) => total + one, 0);
const cpuSecondsOf = (jobs) => jobs.map((job) => durationOf(job).cpuSeconds);

/** Each file starts when the first place is free. A round ends with its last file. */
function estimateRound(jobs, concurrency) {
  const ends = Array(concurrency).fill(0);
  for (const job of slowestFirst(jobs)) ends[ends.indexOf(Math.min(...ends))] += durationOf(job).seconds;
  return Math.max(...ends, sum(cpuSecondsOf(jobs)) / usableCores);
}

export function estimateSeconds(jobs) {
  const inRound = (name) => jobs.filter((job) => roundOf(job) === name);
  const onServers = sum(
    Object.entries(filesAtOnce(cores)).map(([name, concurrency]) =>
      estimateRound(inRound(name), concurrency),
    ),
  );
  // The simulation gets the CPU time that the servers leave, and ends after them. Its last file uses only one core.
  const cpuSecondsLeft = Math.max(0, sum(cpuSecondsOf(jobs)) - onServers * usableCores);
  const longestSimulation = Math.max(0, ...cpuSecondsOf(inRound('simulation')));
  return onServers + Math.max(cpuSecondsLeft / usableCores, Math.min(cpuSecondsLeft, longestSimulation));
}
