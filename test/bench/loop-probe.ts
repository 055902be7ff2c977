/**
 * Loaded into a worker with --import. It appends each new record of its event loop to the file LOOP_PROBE_FILE: the
 * longest time between two turns in ms, and the most CPU time in one. Only the second is independent of other programs.
 */
import { appendFileSync } from 'node:fs';

const everyMs = 10;
/** A worker holds no lease while it loads. */
const loadingMs = 2000;

function watch(file: string): void {
  const cpuMs = (): number => Object.values(process.cpuUsage()).reduce((a, b) => a + b) / 1000;
  let last = { at: performance.now(), cpu: cpuMs() };
  let [delay, work] = [0, 0];
  setInterval(() => {
    const now = { at: performance.now(), cpu: cpuMs() };
    const late = now.at - last.at - everyMs;
    const busy = Math.min(late, now.cpu - last.cpu);
    last = now;
    if (late <= delay && busy <= work) return;
    [delay, work] = [Math.max(delay, late), Math.max(work, busy)];
    appendFileSync(file, `${JSON.stringify({ delay, work, at: new Date() })}\n`);
  }, everyMs).unref();
}

const file = process.env['LOOP_PROBE_FILE'];
if (file !== undefined && process.argv[2] === 'worker') setTimeout(watch, loadingMs, file).unref();
