// Builds the .deb with dpkg-deb.
import { createHash } from 'node:crypto';
import { readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { basename, join } from 'node:path';
import { copy, filesUnder, output, write } from './files.mjs';
import { installGates } from './gate.mjs';
import { description, maintainer, postgresMajors, summary, template, version } from './project.mjs';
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
function writeDocuments(tree) {
  const folder = join(tree, 'usr/share/doc/pgkeeper');
  const licences = ['LICENSE', 'THIRD-PARTY-LICENSES'].map((name) => join(folder, name));
  write(join(folder, 'copyright'), licences.map((file) => readFileSync(file, 'utf8')).join('\n'));
  rmSync(licences[1]);
  const date = new Date().toUTCString().replace('GMT', '+0000');
  const entry = `pgkeeper (${version}) stable; urgency=medium\n\n  * See CHANGELOG.md.\n\n -- ${maintainer}  ${date}\n`;
  write(join(folder, 'changelog.gz'), compressed(entry));
  write(join(tree, 'usr/share/lintian/overrides/pgkeeper'), template('lintian-overrides'));
}

function control(runtime, gates, sizeKiB) {
  const libraries = [
    `libc6 (>= ${gates.glibc})`,
    'libgcc-s1',
    'libstdc++6',
    ...runtime.hostLibraries.map(({ deb }) => deb),
  ];
  // The metapackage `postgresql` is left out. At an upgrade of Debian it offers pg_upgradecluster, which puts a
  // writable copy without a worker at the node's address.
  const servers = postgresMajors.map((major) => `postgresql-${major}`);
  return `Package: pgkeeper
Version: ${version}
Architecture: ${runtime.names.deb}
Maintainer: ${maintainer}
Installed-Size: ${sizeKiB}
Depends: ${libraries.join(', ')}
Recommends: ${servers.join(' | ')}
Section: database
Priority: optional
Description: ${summary}
${description.map((line) => ` ${line}`).join('\n')}
`;
}

function maintainerScript(functions, call) {
  return ['#!/bin/sh\nset -e\n', template('worker-units.sh'), ...functions.map(template), `${call}\n`].join(
    '\n',
  );
}

export function buildDeb({ program, runtime, work, out }) {
  writeSystemTree(work, program, 'vendor-completions');
  installExtension(work);
  const gates = installGates(work, 'deb', runtime);
  writeDocuments(work);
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
  // $2 is the previous version, and is empty at the first installation.
  const onUpgrade = 'if [ "$1" = configure ] && [ -n "$2" ]; then restart_workers deb-systemd-invoke; fi';
  write(join(work, 'DEBIAN/postinst'), maintainerScript(['restart-workers.sh'], onUpgrade), 0o755);
  const onRemoval = `if [ "$1" = remove ]; then refuse_removal; refuse_gate_removal ${gates.majors.join(' ')}; fi`;
  write(
    join(work, 'DEBIAN/prerm'),
    maintainerScript(['refuse-removal.sh', 'refuse-gate-removal.sh'], onRemoval),
    0o755,
  );
  const file = join(out, `pgkeeper_${version}_${runtime.names.deb}.deb`);
  output('dpkg-deb', ['--root-owner-group', '-Zgzip', '-z1', '--build', work, file]);
  return file;
}
