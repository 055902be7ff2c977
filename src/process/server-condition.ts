/** What became of a server, by its processes and files. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { isMarkedFenced, wasHandingOver } from './clean-stop.js';
import { isCleanEnd, readControlFile } from './control-file.js';
import { restoreFromAside } from './copy/kept-files.js';
import { finishSwap, readUnfinished } from './copy/unfinished-data.js';
import { countsAsEnded, serverProcesses } from './processes.js';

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

const isRunning = (data: string) => !serverProcesses(data).every(countsAsEnded);

export function inspectServer(data: string): ServerCondition {
  finishSwap(data);
  if (isRunning(data)) return { kind: 'running' };
  restoreFromAside(data);
  if (readUnfinished(data) !== null)
    return { kind: 'stopped', clean: false, standbySignal: true, fenced: true, unfinished: true };
  const handingOver = wasHandingOver(data);
  // The sign of a handover is no sign that this was a standby.
  const standbySignal = !handingOver && existsSync(join(data, 'standby.signal'));
  const clean = isCleanEnd(readControlFile(data).state);
  // Looked at again after the files: a server that was started meanwhile is not stopped.
  if (isRunning(data)) return { kind: 'running' };
  const fenced = isMarkedFenced(data) || handingOver;
  return { kind: 'stopped', clean, standbySignal, fenced, unfinished: false };
}
