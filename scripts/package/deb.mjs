// Builds the .deb with dpkg-deb.
import { createHash } from 'node:crypto';
import { readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { basename, join } from 'node:path';
import { writeMaintainerScripts } from './deb-scripts.mjs';
import { copy, filesUnder, link, output, write } from './files.mjs';
import { installGates } from './gate.mjs';
import { description, maintainer, postgresMajors, summary, template, version } from './project.mjs';
import { nodeDependency, systemNode } from './system-runtime.mjs';
import { compressed, writeSystemTree } from './system-tree.mjs';

const needrestartFile = '/etc/needrestart/conf.d/pgkeeper.conf';

/** Puts the extension where each of Debian's PostgreSQL versions looks for it. */
function installExtension(tree) {
  const source = join(tree, 'usr/lib/pgkeeper/extension');
  const files = [source, join(source, 'upgrades')].flatMap((folder) =>
    readdirSync(folder)
      .filter((name) => name.startsWith('pg_keeper'))
      .map((name) => join(folder, name)),
  );
  for (const major of postgresMajors)
    for (const file of files)
      copy(file, join(tree, `usr/share/postgresql/${major}/extension`, basename(file)));
}

/** Writes the copyright file and the changelog that Debian's policy asks for. */
function writeDocuments(tree, runtime) {
  const folder = join(tree, 'usr/share/doc/pgkeeper');
  const licences = ['LICENSE', 'THIRD-PARTY-LICENSES'].map((name) => join(folder, name));
  write(join(folder, 'copyright'), licences.map((file) => readFileSync(file, 'utf8')).join('\n'));
  rmSync(licences[1]);
  const date = new Date().toUTCString().replace('GMT', '+0000');
  const entry = `pgkeeper (${version}) stable; urgency=medium\n\n  * See CHANGELOG.md.\n\n -- ${maintainer}  ${date}\n`;
  write(join(folder, 'changelog.gz'), compressed(entry));
  const overrides = ['lintian-overrides', ...(runtime.isBundled ? ['lintian-overrides-bundled'] : [])];
  write(join(tree, 'usr/share/lintian/overrides/pgkeeper'), overrides.map(template).join(''));
}

function dependencyFields(runtime, gates) {
  const glibc = gates.glibc === undefined ? [] : [`libc6 (>= ${gates.glibc})`];
  if (runtime.isBundled) {
    const libraries = [...glibc, 'libgcc-s1', 'libstdc++6', ...runtime.hostLibraries.map(({ deb }) => deb)];
    return `Depends: ${libraries.join(', ')}`;
  }
  // With Depends alone, dpkg would replace a bundled runtime by the link before its target exists. A running
  // worker could then start no guard, and no unit could start a worker.
  return `Pre-Depends: ${nodeDependency}\nDepends: ${[...glibc, nodeDependency].join(', ')}`;
}

function control(runtime, gates, sizeKiB) {
  // The metapackage `postgresql` is left out. At an upgrade of Debian it offers pg_upgradecluster, which puts a
  // writable copy without a worker at the node's address.
  const servers = postgresMajors.map((major) => `postgresql-${major}`);
  return `Package: pgkeeper
Version: ${version}
Architecture: ${runtime.names.deb}
Maintainer: ${maintainer}
Installed-Size: ${sizeKiB}
${dependencyFields(runtime, gates)}
Recommends: ${servers.join(' | ')}
Section: database
Priority: optional
Description: ${summary}
${description(runtime)
  .map((line) => ` ${line}`)
  .join('\n')}
`;
}

export function buildDeb({ program, runtime, work, out }) {
  writeSystemTree(work, program, 'vendor-completions');
  installExtension(work);
  const gates = installGates(work, 'deb', runtime);
  writeDocuments(work, runtime);
  if (!runtime.isBundled) link(join(work, 'usr/lib/pgkeeper/runtime/node'), join(work, systemNode));
  copy(join(program, 'deploy/needrestart.conf'), join(work, needrestartFile));
  const files = filesUnder(work);
  const sizeKiB = files.reduce((sum, name) => sum + Math.ceil(statSync(join(work, name)).size / 1024), 0);
  const md5 = (name) =>
    createHash('md5')
      .update(readFileSync(join(work, name)))
      .digest('hex');
  write(join(work, 'DEBIAN/md5sums'), files.map((name) => `${md5(name)}  ${name}\n`).join(''));
  write(join(work, 'DEBIAN/conffiles'), `${needrestartFile}\n`);
  write(join(work, 'DEBIAN/control'), control(runtime, gates, sizeKiB));
  writeMaintainerScripts(join(work, 'DEBIAN'), runtime, gates);
  const file = join(out, `pgkeeper_${version}_${runtime.names.deb}.deb`);
  output('dpkg-deb', ['--root-owner-group', '-Zgzip', '-z1', '--build', work, file]);
  return file;
}
