/** Tunes V8 for short test processes, in which its optimizer otherwise takes half of the CPU time. */
import { setFlagsFromString } from 'node:v8';

/** The flags were measured on Node.js 20. Later versions lack some of them. */
function setFlags(...flags: readonly string[]): void {
  if (process.versions.node.startsWith('20.')) for (const flag of flags) setFlagsFromString(flag);
}

/** Inlines less. Each new situation in a run discards optimized code, and small functions recompile sooner. */
export function optimizeLightly(): void {
  setFlags('--max-inlined-bytecode-size-cumulative=100', '--no-parallel-scavenge');
}

/** For a process that runs many mutations briefly. V8 then optimizes only code that has run for a long time. */
export function optimizeLate(): void {
  optimizeLightly();
  setFlags('--interrupt-budget=500000');
}
