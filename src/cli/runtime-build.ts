/**
 * Names the build of Node.js that runs this process. Bytecode of another build can crash V8, which accepts it if the
 * version of V8 is the same. A distribution patches V8 in its libnode, and keeps the version of Node.js.
 */
import { readFileSync, statSync } from 'node:fs';

/** A bundled libnode is in another folder. Its time differs between the build machine and a host. */
const systemLibnode = / (\/usr\/lib(?:64|\/[^/\n]+-linux-[^/\n]+)?\/libnode\.so.*)$/m;

function memoryMap(): string {
  try {
    return readFileSync('/proc/self/maps', 'latin1');
  } catch {
    // Only Linux has this file.
    return '';
  }
}

export function runtimeBuild(map: string = memoryMap()): string {
  const release = `${process.version}-${process.arch}`;
  const library = systemLibnode.exec(map)?.[1];
  if (library === undefined) return release;
  // A library that was replaced after the start is listed with " (deleted)", and is not found.
  const file = statSync(library, { throwIfNoEntry: false });
  return `${release}-${file === undefined ? 'replaced' : `${file.size}-${Math.floor(file.mtimeMs)}`}`;
}
