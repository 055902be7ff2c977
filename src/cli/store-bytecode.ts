/** A program that the build, the packages and the image run, each with its own Node.js. bundles.ts reads its files. */
import { replaceFile } from '../process/files/durable.js';
import { runBundle } from './bundles.js';

for (const name of ['main.js', 'guard-main.js']) {
  const { script, cachePath, exports } = runBundle(name);
  // V8 stores the bytecode of what has run. scripts/build.mjs adds this export.
  for (const run of (exports as { readonly modules: readonly (() => void)[] }).modules) run();
  // A host runs this beside its workers, and V8 does not detect a file that a power cut has damaged.
  replaceFile(cachePath, script.createCachedData(), { mode: 0o644 });
}
