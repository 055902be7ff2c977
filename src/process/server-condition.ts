/** Determines from its processes and files whether a server is running, and how it stopped. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { isMarkedFenced, wasHandingOver } from './clean-stop.js';
import { isCleanEnd, readControlHead } from './control-file.js';
import { restoreFromAside } from './copy/kept-files.js';
import { finishSwap, readUnfinished } from './copy/unfinished-data.js';
import { canServerRun } from './kill.js';
import { scanServerProcesses } from './processes.js';

export type ServerCondition =
  | { readonly kind: 'running' }
  | {
      readonly kind: 'stopped';
      readonly clean: boolean;
      readonly standbySignal: boolean;
      readonly fenced: boolean;
      /** Half rewound or half copied. */
      readonly unfinished: boolean;
    };

/** The logger outlives a crash while a hanging archive_command or restore_command holds its pipe. */
function isRunning(data: string): boolean {
  if (!canServerRun(data)) return false;
  const [first, second] = scanServerProcesses(data);
  return second !== undefined || !first?.title.endsWith(': logger');
}

/**
 * A master whose postmaster has crashed counts as stopped at once, because its fence kills the backends that are left.
 * A standby is only started again, and that fails until they have exited.
 */
export function inspectServer(data: string, hasPostmasterCrashed?: () => boolean): ServerCondition {
  const hasSignal = (): boolean => existsSync(join(data, 'standby.signal'));
  const runs = (): boolean => !(hasPostmasterCrashed?.() === true && !hasSignal()) && isRunning(data);
  finishSwap(data);
  if (runs()) return { kind: 'running' };
  restoreFromAside(data);
  if (readUnfinished(data) !== null)
    return { kind: 'stopped', clean: false, standbySignal: true, fenced: true, unfinished: true };
  const handingOver = wasHandingOver(data);
  // The standby.signal of a handover does not mean that the server was a standby.
  const standbySignal = !handingOver && hasSignal();
  const clean = isCleanEnd(readControlHead(data).state);
  // Check again after reading the files, because the server may have been started meanwhile.
  if (runs()) return { kind: 'running' };
  const fenced = isMarkedFenced(data) || handingOver;
  return { kind: 'stopped', clean, standbySignal, fenced, unfinished: false };
}
