/** Finds and kills the guard processes of test servers. */

import { readdirSync, readFileSync } from 'node:fs';
import type { TestNode } from '../../src/testbed/cluster.js';

/** Pids of the guards of that node's data directory. */
export function guardsOf(node: TestNode): readonly number[] {
  return guardsIn(node.server.folder);
}

/** Pids of the guards whose worker was started with this TESTBED_NODE. */
export function guardsIn(folder: string): readonly number[] {
  return readdirSync('/proc').flatMap((entry) => {
    try {
      const line = /^\d+$/.test(entry) ? readFileSync(`/proc/${entry}/cmdline`, 'utf8') : '';
      return line.includes('(guard)') &&
        readFileSync(`/proc/${entry}/environ`, 'utf8').includes(`TESTBED_NODE=${folder}`)
        ? [Number(entry)]
        : [];
    } catch {
      return [];
    }
  });
}

/** Call after the worker has exited. A standby's guard may exit by itself at the same moment. */
export function killGuards(node: TestNode): void {
  killGuardsIn(node.server.folder);
}

export function killGuardsIn(folder: string): void {
  signalGuardsIn(folder, 'SIGKILL');
}

export function signalGuardsIn(folder: string, signal: NodeJS.Signals): void {
  for (const pid of guardsIn(folder)) {
    try {
      process.kill(pid, signal);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
    }
  }
}

/** Kills server, worker and guard at once, like a power failure. */
export async function losePower(node: TestNode): Promise<void> {
  // Kill the worker first, or it would start another guard.
  node.worker.killNow();
  killGuards(node);
  node.server.kill();
  await node.worker.kill();
}
