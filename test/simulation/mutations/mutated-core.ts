/**
 * Builds a mutated core. It bundles the compiled files in memory, and replaces texts that must each occur
 * exactly once. Production code therefore needs no switches for mutations.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { runInThisContext } from 'node:vm';
import { build, type Plugin } from 'esbuild';
import type { WorkerClass } from '../model/host.js';

export interface Replacement {
  /** The compiled file relative to src, such as core/lease/lease.js. */
  readonly file: string;
  readonly find: string;
  readonly replace: string;
}

const compiled = fileURLToPath(new URL('../../../src/', import.meta.url));

/** The new text of each changed file, by its path. */
export function mutatedFiles(replacements: readonly Replacement[]): ReadonlyMap<string, string> {
  const texts = new Map<string, string>();
  for (const { file, find, replace } of replacements) {
    const path = join(compiled, file);
    const parts = (texts.get(path) ?? readFileSync(path, 'utf8')).split(find);
    if (parts.length !== 2)
      throw new Error(
        `the text to mutate must occur once in ${file}, but occurs ${parts.length - 1} times: ${find}`,
      );
    texts.set(path, parts.join(replace));
  }
  return texts;
}

/** The mutated core as a script that declares `Worker`. */
export async function bundleOf(replacements: readonly Replacement[]): Promise<string> {
  const mutate: Plugin = {
    name: 'mutate',
    setup: ({ onLoad }) => {
      for (const [path, contents] of mutatedFiles(replacements))
        onLoad({ filter: new RegExp(`^${path.replace(/[$()*+.?[\\\]^{|}]/g, '\\$&')}$`) }, () => ({
          contents,
        }));
    },
  };
  const { outputFiles } = await build({
    entryPoints: [join(compiled, 'worker', 'worker.js')],
    bundle: true,
    write: false,
    format: 'esm',
    // All mutations then declare the same names, even one that removes the last call of a function.
    treeShaking: false,
    logLevel: 'silent',
    plugins: [mutate],
  });
  return (outputFiles[0]?.text ?? '').replace(/^export \{[^}]*\};/m, '');
}

/** Returns the Worker class of the mutated core. */
export async function mutatedCore(replacements: readonly Replacement[]): Promise<WorkerClass> {
  const source = `(() => { 'use strict'; ${await bundleOf(replacements)} return Worker; })()`;
  return runInThisContext(source, { filename: 'mutated-core.js' }) as WorkerClass;
}
