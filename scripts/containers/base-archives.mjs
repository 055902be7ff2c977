// Makes the two images that the Containerfile starts from, as root file systems, so the tests need no registry.
import { createHash } from 'node:crypto';
import { existsSync, mkdtempSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { basename, join } from 'node:path';
import { downloadDebianPackages, downloadWithDependencies } from '../debian-files.mjs';
import { baseImage } from '../hosts/base-image.mjs';
import { copy, output, write } from '../package/files.mjs';
import { chooseRuntime } from '../package/runtime.mjs';
import { root } from '../setup.mjs';

/** What the Containerfile installs. The build has no network, so the base has them in a local repository. */
const packages = 'tini libatomic1 libnss-wrapper pgbackrest haproxy ca-certificates gcc make libc6-dev'.split(
  ' ',
);
/** Every import of the image would copy these. Without llvmjit.so, the server runs without JIT. */
const needless = [
  './dev/*',
  './srv/*',
  './etc/apt/sources.list',
  './var/lib/apt/lists/*',
  './var/cache/apt/*',
  './usr/share/doc/*',
  './usr/share/locale/*',
  './usr/lib/*/libLLVM*',
  './usr/lib/*/libz3*',
  './usr/lib/postgresql/*/lib/bitcode',
  './usr/lib/postgresql/*/lib/llvmjit*',
];

/** Returns `file`. Unless it exists, `make` gets a temporary folder and the path to write it to. */
function cached(file, make) {
  if (existsSync(file)) return file;
  const work = mkdtempSync(`${file}-`);
  try {
    make(work, join(work, 'archive'));
    renameSync(join(work, 'archive'), file);
    return file;
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}

function writeRepository(tree, files) {
  const entries = files.map((file) => {
    const name = basename(file).replaceAll('%', '_');
    const bytes = readFileSync(file);
    write(join(tree, 'srv/packages', name), bytes);
    const hash = createHash('sha256').update(bytes).digest('hex');
    return `${output('dpkg-deb', ['--field', file])}Filename: ./${name}\nSize: ${bytes.length}\nSHA256: ${hash}\n`;
  });
  write(join(tree, 'srv/packages/Packages'), entries.join('\n'));
  write(join(tree, 'etc/apt/sources.list'), 'deb [trusted=yes] file:/srv/packages ./\n');
}

/** Debian 12 with PostgreSQL 15, in place of the official postgres image. */
export function postgresArchive(folder) {
  return cached(join(folder, 'postgres-base.tar'), (work, archive) => {
    const system = baseImage(join(root, 'build', 'hosts', 'image'));
    const files = downloadDebianPackages(
      [
        [...downloadWithDependencies, ...packages],
        ['download', 'postgresql-server-dev-15'],
      ],
      work,
      [`Dir::State::status=${join(system, 'var/lib/dpkg/status')}`],
    );
    const added = join(work, 'added');
    writeRepository(added, files);
    const excluded = needless.map((pattern) => `--exclude=${pattern}`);
    output('tar', ['-cf', archive, '--numeric-owner', ...excluded, '-C', system, '.']);
    output('tar', ['-rf', archive, '-C', added, './srv/packages', './etc/apt/sources.list']);
  });
}

/** The Node.js that runs this script, at the paths of the official node image. */
export function nodeArchive(folder) {
  return cached(join(folder, `node-${process.versions.node}.tar`), (work, archive) => {
    const { executable, licences } = chooseRuntime(process.execPath, work);
    copy(executable, join(work, 'usr/local/bin/node'));
    write(join(work, 'usr/local/LICENSE'), licences[0].text);
    output('tar', ['-cf', archive, '-C', work, 'usr']);
  });
}
