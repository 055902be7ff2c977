/** Tunes V8 for a process that mostly waits. */
import { setFlagsFromString } from 'node:v8';

/**
 * V8 then optimizes only code that has run for a long time, such as a checksum over WAL. On other code the optimizer
 * costs more CPU time than it saves. Later versions of Node.js lack the flag, and optimize later by themselves.
 */
export function optimizeLate(): void {
  if (process.versions.node.startsWith('20.')) setFlagsFromString('--interrupt-budget=2000000');
}
