// Prepares conda-forge's Node.js for bundling. Unlike an official build, it has its libraries in separate files.
import { existsSync, readdirSync, readFileSync, realpathSync } from 'node:fs';
import { join, relative } from 'node:path';
import { condaInstall } from '../conda.mjs';
import { filesUnder, output, write } from './files.mjs';

/** The libraries that `executable` loads from `prefix`, as { name, path }. */
function librariesOf(executable, prefix) {
  return [...output('ldd', [executable]).matchAll(/^\s*(\S+) => (\/.*) \(0x/gm)]
    .map(([, name, path]) => ({ name, path: realpathSync(path) }))
    .filter(({ path }) => path.startsWith(`${prefix}/`));
}

/**
 * The installer has written `prefix` into the files. OpenSSL would read its configuration and load modules from
 * there, on every host, and any user might be able to create that folder. Only root can create /nonexistent.
 */
function withoutPrefix(path, prefix) {
  const bytes = readFileSync(path);
  const nowhere = '/nonexistent'.padEnd(Buffer.byteLength(prefix), '/');
  for (let at = bytes.indexOf(prefix); at >= 0; at = bytes.indexOf(prefix, at + 1)) bytes.write(nowhere, at);
  return bytes;
}

/** The title and the licence texts of each conda package that provides one of `paths`. */
function licencesOf(paths, prefix) {
  const folder = join(prefix, 'conda-meta');
  return readdirSync(folder)
    .filter((name) => name.endsWith('.json'))
    .map((name) => JSON.parse(readFileSync(join(folder, name), 'utf8')))
    .filter(({ files }) => paths.some((path) => files.includes(relative(prefix, path))))
    .map(({ name, version, license, extracted_package_dir: unpacked }) => {
      const texts = join(unpacked, 'info', 'licenses');
      const files = existsSync(texts) ? filesUnder(texts) : [];
      const origin = `Built by conda-forge. Its package "${name}" has the recipe, which names the source code.`;
      return {
        title: `${name} ${version} (${license})`,
        text: [...files.map((file) => readFileSync(join(texts, file), 'utf8').trim()), origin].join('\n\n'),
      };
    });
}

/**
 * Installs the newest release of Node.js `major` below `work`. Returns the `executable`, the `libraries` that
 * it looks for in ../lib, and their `licences`. Returns null if it cannot be installed.
 */
export function condaRuntime(major, work) {
  const prefix = join(realpathSync(work), 'conda');
  const programs = condaInstall(`nodejs=${major}`, prefix);
  if (programs === null) return null;
  const installed = join(programs, 'node');
  const found = librariesOf(installed, prefix);
  const prepare = (path, to, mode) => {
    write(join(work, 'node', to), withoutPrefix(path, prefix), mode);
    return join(work, 'node', to);
  };
  return {
    executable: prepare(installed, 'bin/node', 0o755),
    libraries: found.map(({ name, path }) => prepare(path, join('lib', name), 0o644)),
    licences: licencesOf([installed, ...found.map(({ path }) => path)], prefix),
  };
}
