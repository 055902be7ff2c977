// Assembles the folder that every package contains: the program, its runtime, its libraries and its files.

import { chmodSync, readFileSync, rmSync } from 'node:fs';
import { basename, join } from 'node:path';
import { buildCredentialsAddon } from '../credentials-addon.mjs';
import { root } from '../setup.mjs';
import { copy, output, write } from './files.mjs';
import { licenceOf, productionLibraries, runtimeFilesOf } from './libraries.mjs';
import { manifest, template } from './project.mjs';

/** The name under which each shell looks for the completion of pgkeeper. */
export const completionFiles = { bash: 'pgkeeper', zsh: '_pgkeeper', fish: 'pgkeeper.fish' };

/** Joins the extension's script as extension/Makefile does, so that a host needs no make. */
function writeExtensionScript(folder) {
  const read = (name) => readFileSync(join(folder, name), 'utf8');
  const extensionVersion = /^default_version = '(.*)'$/m.exec(read('pg_keeper.control'))[1];
  const parts = read('sql/parts.list')
    .split('\n')
    .filter((line) => line !== '' && !line.startsWith('#'));
  const sql = [...parts, 'extension_only.sql'].map((part) => read(`sql/${part}`)).join('');
  write(
    join(folder, `pg_keeper--${extensionVersion}.sql`),
    `\\echo Use "CREATE EXTENSION pg_keeper CASCADE" to load this file. \\quit\n${sql.replaceAll('@VERSION@', extensionVersion)}`,
  );
}

function thirdPartyLicences(runtimeLicences, libraries) {
  const section = (title, text) => `${'='.repeat(80)}\n${title}\n${'='.repeat(80)}\n\n${text.trim()}\n`;
  return [
    'pgkeeper is distributed with the following software. Each part has its own licence.\n',
    ...libraries.map((one) => section(`${one.name} ${one.version} (${one.license})`, licenceOf(one))),
    ...runtimeLicences.map(({ title, text }) => section(title, text)),
  ].join('\n');
}

/** Writes the files that are the same on every processor. The launcher expects Node.js in runtime/node. */
export function writePortableFiles(folder, runtimeLicences) {
  // Skip dotfiles, what an earlier `make` left in extension/, and the bytecode for this machine's Node.js.
  const isShipped = (name) => !/^(\.|pg_keeper--)|\.(o|so|bc|cache)$/.test(name);
  for (const name of ['package.json', ...manifest.files])
    copy(join(root, name), join(folder, name), isShipped);
  // Only the launcher is executable. The first line of the entry point would select the host's Node.js.
  const entry = manifest.bin.pgkeeper;
  rmSync(join(folder, entry));
  write(join(folder, entry), readFileSync(join(root, entry), 'utf8').replace(/^#!.*/, ''));
  writeExtensionScript(join(folder, 'extension'));
  const libraries = productionLibraries();
  for (const name of libraries.flatMap(runtimeFilesOf))
    write(join(folder, name), readFileSync(join(root, name)));
  write(join(folder, 'THIRD-PARTY-LICENSES'), thirdPartyLicences(runtimeLicences, libraries));
  write(join(folder, 'bin', 'pgkeeper'), template('launcher'), 0o755);
}

/** Adds Node.js and the bytecode for it. Returns the path of that Node.js. */
function bundleRuntime(folder, runtime) {
  const node = join(folder, 'runtime', 'node');
  copy(runtime.executable, node);
  for (const library of runtime.libraries) copy(library, join(folder, 'lib', basename(library)));
  output(node, [join(folder, 'dist', 'store-bytecode.js')]);
  return node;
}

/** Returns the path of a Node.js that can run the program during the build. */
function prepareForSystemRuntime(folder) {
  const problem = buildCredentialsAddon(join(folder, 'dist'));
  if (problem !== null)
    throw new Error(
      `the .deb for the distribution's Node.js needs gcc and the headers of Node.js (on Debian: apt-get install gcc libnode-dev): ${problem}`,
    );
  chmodSync(join(folder, 'dist', 'credentials.node'), 0o644);
  return process.execPath;
}

/**
 * `site` is the folder of the manual's site, or null. For the distribution's Node.js the folder has no runtime/node
 * yet: the .deb adds the link.
 */
export function writeProgramFolder(folder, runtime, site) {
  writePortableFiles(folder, runtime.licences);
  if (site !== null) copy(site, join(folder, 'html'));
  const node = runtime.isBundled ? bundleRuntime(folder, runtime) : prepareForSystemRuntime(folder);
  const command = join(folder, 'bin', 'pgkeeper');
  for (const [shell, name] of Object.entries(completionFiles))
    write(join(folder, 'completion', name), output(node, [command, 'completion', shell]));
}
