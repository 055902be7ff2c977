/**
 * Runs a bundle of dist/ with the bytecode that store-bytecode.ts has written for it. Compiling a bundle takes longer than most
 * commands, and Node.js 20 has no such cache of its own. See scripts/build.mjs.
 */
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { Script } from 'node:vm';
import { crc32 } from 'node:zlib';
import { runtimeBuild } from './runtime-build.js';

export interface Bundle {
  readonly script: Script;
  readonly cachePath: string;
  readonly exports: unknown;
}

function readCache(path: string): { cachedData?: Buffer } {
  try {
    return { cachedData: readFileSync(path) };
  } catch {
    // The bytecode was stored for another Node.js. V8 then compiles the bundle.
    return {};
  }
}

export function runBundle(name: string): Bundle {
  const path = fileURLToPath(new URL(name, import.meta.url));
  const code = readFileSync(path);
  // V8 compares only the length of the code, and not the processor, before it trusts a cache.
  const cachePath = `${path}.${crc32(code).toString(16)}-${runtimeBuild()}.cache`;
  // A bundle has only ASCII characters, and Node.js decodes Latin-1 fastest.
  const text = code.toString('latin1');
  // The cache keeps this name, so it has no folder of the build.
  const script = new Script(text, { filename: `dist/${name}`, ...readCache(cachePath) });
  const module = { exports: {} };
  const importPackage = (specifier: string): Promise<unknown> => import(specifier);
  script.runInThisContext()(module, createRequire(path), importPackage, pathToFileURL(path).href);
  return { script, cachePath, exports: module.exports };
}
