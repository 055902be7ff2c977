// The production dependencies: which they are, which of their files are needed, and their licences.
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../setup.mjs';
import { filesUnder } from './files.mjs';

const readJson = (...path) => JSON.parse(readFileSync(join(root, ...path), 'utf8'));

/** The production dependencies of package-lock.json. Throws if node_modules has other versions. */
export function productionLibraries() {
  return Object.entries(readJson('package-lock.json').packages)
    .filter(([path, { dev, devOptional }]) => path !== '' && dev !== true && devOptional !== true)
    .filter(([path, { optional }]) => optional !== true || existsSync(join(root, path)))
    .map(([path, locked]) => {
      const installed = existsSync(join(root, path)) ? readJson(path, 'package.json') : {};
      if (installed.version !== locked.version)
        throw new Error(`${path} is not version ${locked.version}, as in package-lock.json. Run npm ci`);
      const { name, version, license } = installed;
      return { path, name, version, license, commands: Object.values(locked.bin ?? {}) };
    });
}

/** A nested library is not part of its parent: it has its own entry in package-lock.json. */
function isRuntimeFile(name) {
  const isExtra = /^(node_modules|tests?|docs?|examples?|benchmarks?|coverage|scripts)\/|(^|\/)\./.test(name);
  return !isExtra && /\.([cm]?js|json|wasm|node)$/.test(name);
}

/** The files of a library that pgkeeper may load, without the library's own commands. */
export function runtimeFilesOf({ path, commands }) {
  return filesUnder(join(root, path))
    .filter((name) => isRuntimeFile(name) && !commands.includes(name))
    .map((name) => join(path, name));
}

/** A library's licence and notice files. Some libraries have their licence at the end of the README. */
export function licenceOf({ path, name }) {
  const names = readdirSync(join(root, path)).sort();
  const read = (file) => readFileSync(join(root, path, file), 'utf8').trim();
  const files = names.filter((file) => /^(licen[cs]e|copying|notice)/i.test(file));
  if (files.length > 0) return files.map(read).join('\n\n');
  const readme = names.find((file) => /^readme/i.test(file));
  const section = readme === undefined ? undefined : /^#+ licen[cs]e\s+([\s\S]+)/im.exec(read(readme))?.[1];
  if (section === undefined)
    throw new Error(`the library ${name} has no licence text, so it cannot be bundled`);
  return section;
}
