/** The quick checks of packaging. The tests in test/packages install the packages, and run with --all. */
import assert from 'node:assert/strict';
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { newestMajor, oldestMajor } from '../../../src/core/formats/postgres-versions.js';
import { runtimePath } from '../../../src/terminal/runtime-path.js';
import { programVersion } from '../../../src/terminal/version.js';
import { packageFolder } from '../../support/extension-files.js';
import { attempt, copySources, isInstalled, scratchFolder, succeed } from '../../support/packaging.js';
import { skipLoudly } from '../../support/skip.js';

const packageScript = join(packageFolder, 'scripts', 'package.mjs');
const knownMajors = Array.from({ length: newestMajor - oldestMajor + 1 }, (_, i) => newestMajor - i);

/** A folder for PATH that has only these programs. */
function pathWith(...programs: readonly string[]): string {
  const folder = scratchFolder();
  for (const name of programs)
    symlinkSync(succeed('sh', ['-c', 'command -v "$0"', name]), join(folder, name));
  return folder;
}

/** A small executable that needs libatomic, as the official Node.js 26 does. It runs this Node.js. */
function nodeWithLibatomic(): string {
  const folder = scratchFolder();
  const [source, node] = [join(folder, 'node.c'), join(folder, 'bin', 'node')];
  mkdirSync(join(folder, 'bin'));
  writeFileSync(join(folder, 'LICENSE'), 'Node.js is licensed for use as follows:\n');
  const main = `int main(int count, char **words) { return execv(${JSON.stringify(process.execPath)}, words); }`;
  writeFileSync(source, `#include <unistd.h>\n${main}\n`);
  succeed('cc', ['-o', node, source, '-Wl,--no-as-needed', '-l:libatomic.so.1']);
  return node;
}

test('the step that npm runs for an install from git builds a program, and npm packs it', () => {
  const folder = scratchFolder();
  const clone = join(folder, 'clone');
  copySources(clone);
  for (const place of [folder, clone])
    symlinkSync(join(packageFolder, 'node_modules'), join(place, 'node_modules'));
  const built = ['extension/pg_keeper.so', 'extension/src/gate.o', 'extension/pg_keeper--9.9.9.sql'];
  for (const name of built) writeFileSync(join(clone, name), '');
  // For a git dependency npm runs `prepare`, and not `prepack`.
  succeed('npm', ['run', 'prepare'], { cwd: clone });
  succeed('npm', ['pack', '--ignore-scripts', '--pack-destination', folder], { cwd: clone });
  succeed('tar', ['-xf', `pgkeeper-${programVersion()}.tgz`], { cwd: folder });
  assert.equal(succeed(join(folder, 'package/dist/pgkeeper.js'), ['--version']), programVersion());
  for (const name of ['deploy/pgkeeper.service', 'extension/sql/parts.list', 'migrations', 'dist/pgkeeper.1'])
    assert.ok(existsSync(join(folder, 'package', name)), name);
  assert.ok(existsSync(join(folder, 'package/extension/src/gate.c')));
  for (const name of built) assert.ok(!existsSync(join(folder, 'package', name)), name);
});

test('npm run package rejects an unknown format, and a runtime that is not Node.js', () => {
  const format = attempt(process.execPath, [packageScript, '--format', 'deb,zip']);
  assert.equal(format.status, 2);
  assert.match(format.text, /^--format takes deb, rpm or tar, not "zip"\n/);
  const runtime = attempt(process.execPath, [packageScript, '--format', 'tar', '--node', '/bin/true']);
  assert.equal(runtime.status, 1);
  assert.match(runtime.text, /\/bin\/true is not a Node\.js .* with --node\n$/);
});

test('npm run package rejects a kind of runtime that is unknown, or that contradicts another option', () => {
  for (const [args, status, message] of [
    ['--runtime debian', 2, /^--runtime takes bundled or system, not "debian"\n/],
    ['--runtime system --node /bin/true', 2, /^--node names a Node\.js to bundle/],
    ['--runtime system --format deb,tar', 1, /were not built: .*the format tar needs a bundled Node\.js/],
  ] as const) {
    const outcome = attempt(process.execPath, [packageScript, ...args.split(' ')]);
    assert.equal(outcome.status, status, outcome.text);
    assert.match(outcome.text, message);
  }
});

test("the .deb for the distribution's Node.js", async (t) => {
  if (!isInstalled('dpkg-deb') || !isInstalled('cc')) return skipLoudly(t, 'dpkg-deb or cc is not installed');
  const out = scratchFolder();
  const env = { PATH: pathWith('dpkg-deb', 'tar', 'cc', 'as', 'ld') };
  const args = [packageScript, '--no-build', '--no-site', '--runtime', 'system', '--out', out];
  const text = succeed(process.execPath, args, { env });
  const built = readdirSync(out);
  const deb = join(out, built[0] ?? '');
  const tree = join(out, 'tree');
  succeed('dpkg-deb', ['--raw-extract', deb, tree]);
  const program = join(tree, 'usr/lib/pgkeeper');
  const read = (name: string): string => readFileSync(join(tree, name), 'utf8');

  await t.test('is the only format, and the others are named', () => {
    assert.match(built.join(' '), /^pgkeeper_\S+\.deb$/);
    assert.deepEqual(text.match(/(?<=^Not built: the format )\w+/gm), ['rpm', 'tar']);
    assert.doesNotMatch(text, /WARNING/);
  });

  await t.test('needs nodejs before it is unpacked, and has only a link to it', () => {
    assert.match(
      read('DEBIAN/control'),
      /^Pre-Depends: nodejs \(>= 20\.19\)\nDepends: nodejs \(>= 20\.19\)$/m,
    );
    assert.equal(readlinkSync(join(program, 'runtime/node')), '../../../bin/node');
    assert.doesNotMatch(read('usr/share/doc/pgkeeper/copyright'), /Node\.js is licensed/);
    assert.doesNotMatch(read('usr/share/lintian/overrides/pgkeeper'), /usr\/lib\/pgkeeper/);
  });

  await t.test('has no bytecode, because the host stores it for each build of Node.js', () => {
    assert.doesNotMatch(readdirSync(join(program, 'dist')).join(' '), /\.cache/);
    assert.equal(read('DEBIAN/triggers'), 'interest-noawait /usr/bin/node\n');
    for (const name of ['preinst', 'postinst', 'prerm']) succeed('sh', ['-n', join(tree, 'DEBIAN', name)]);
  });

  await t.test('has the addon that changes the user, which reports a failure', () => {
    const loaded = { exports: {} };
    process.dlopen(loaded, join(program, 'dist/credentials.node'));
    const call = loaded.exports as (name: string, ids: unknown[]) => void;
    call('setegid', [process.getegid?.()]);
    for (const ids of [[], ['root'], [2 ** 32 - 1]])
      assert.throws(() => call('seteuid', ids), /Invalid argument/);
  });

  await t.test('runs through the link', () => {
    symlinkSync(process.execPath, join(tree, 'usr/bin/node'));
    assert.equal(succeed(join(tree, 'usr/bin/pgkeeper'), ['--version']), programVersion());
  });

  await t.test('names the link in units and for the guard, and not its target', () => {
    const modules = join(packageFolder, 'build/src/terminal');
    for (const name of ['runtime-path.js', 'version.js'])
      copyFileSync(join(modules, name), join(program, name));
    const node = join(program, 'runtime/node');
    const print = "import('./runtime-path.js').then((one) => console.log(one.runtimePath()))";
    assert.equal(succeed(node, ['-e', print], { cwd: program }), node);
    assert.equal(runtimePath(), process.execPath, 'outside a package');
  });
});

test("removal counts the bundled runtime's processes, and only pgkeeper's on the distribution's Node.js", () => {
  const proc = scratchFolder();
  const counted = [
    ['/usr/lib/pgkeeper/runtime/node (deleted)', 'pg_keeper: n1 (guard)'],
    ['/usr/bin/node', 'pg_keeper: n1 (master:connected, 3)'],
    ['/usr/bin/node (deleted)', 'pg_keeper: n1 (guard)'],
    ['/usr/bin/node', '/usr/lib/pgkeeper/bin/../runtime/node\0--\0/usr/bin/pgkeeper\0init'],
  ] as const;
  const others = [
    ['/usr/bin/node', 'node\0/srv/shop/server.js'],
    ['/usr/bin/less', 'less\0/usr/lib/pgkeeper/package.json'],
  ] as const;
  for (const [pid, [executable, commandLine]] of [...counted, ...others].entries()) {
    mkdirSync(join(proc, `${pid}`));
    symlinkSync(executable, join(proc, `${pid}/exe`));
    writeFileSync(join(proc, `${pid}/cmdline`), `${commandLine}\0`);
  }
  const functions = readFileSync(join(packageFolder, 'scripts/package/running-programs.sh'), 'utf8');
  const script = `${functions.replaceAll('/proc/', `${proc}/`)}runtime_processes`;
  assert.deepEqual(
    succeed('sh', ['-ec', script]).split('\n'),
    counted.map((_, pid) => `process ${pid}`),
  );
});

test('an upgrade is refused only while a release before 0.9.0 runs', () => {
  const functions = readFileSync(join(packageFolder, 'scripts/package/refuse-old-release.sh'), 'utf8');
  const upgrade = (version: string, unit: string) =>
    attempt('sh', [
      '-ec',
      `worker_units() { printf '${unit}'; }; runtime_processes() { :; }\n${functions}refuse_old_release ${version}`,
    ]);
  const { status, text } = upgrade('0.8.0-1', 'pgkeeper.service');
  assert.match(
    text,
    /pgkeeper 0\.8\.0-1 is running.*pgkeeper\.service.*Upgrade every host to 0\.9\.0 first/s,
  );
  assert.equal(status, 1);
  assert.equal(upgrade('0.1.0', 'pgkeeper.service').status, 1);
  assert.equal(upgrade('0.8.0', '').status, 0);
  for (const version of ['0.9.0', '0.10.0', '0.11.2', '1.0.0'])
    assert.equal(upgrade(version, 'pgkeeper.service').status, 0, version);
});

test('the build warns of a Node.js that gets no security fixes any more', async () => {
  const runtime = pathToFileURL(join(packageFolder, 'scripts', 'package', 'runtime.mjs')).href;
  const { supportWarning } = await import(runtime);
  assert.equal(supportWarning('20.20.2', new Date('2026-04-30T23:00Z')), null);
  assert.match(
    supportWarning('20.20.2', new Date('2026-05-01')),
    /no security fixes since 2026-04-30.*--node/,
  );
  assert.match(supportWarning('25.1.0', new Date('2026-12-01')), /since 2026-06-01/);
  assert.equal(supportWarning('24.16.0', new Date('2026-12-01')), null);
  assert.equal(supportWarning('40.0.0', new Date('2026-12-01')), null);
});

test('npm run package on a machine without rpmbuild', async (t) => {
  const missing = ['cc', 'dpkg-deb', 'perl'].filter((name) => !isInstalled(name));
  if (missing.length > 0) return skipLoudly(t, `not installed: ${missing.join(', ')}`);
  const out = scratchFolder();
  const args = [packageScript, '--no-build', '--no-site', '--node', nodeWithLibatomic(), '--out', out];
  const env = { PATH: pathWith('dpkg-deb', 'tar', 'gzip', 'ldd', 'dirname', 'readlink') };

  await t.test('fails if --format names the .rpm, or if it can build nothing', () => {
    for (const { status, text } of [
      attempt(process.execPath, [...args, '--format', 'deb,rpm'], { env }),
      attempt(process.execPath, args, { env: { PATH: pathWith() } }),
    ]) {
      assert.equal(status, 1, text);
      assert.match(text, /were not built: .*the format rpm needs rpmbuild/);
    }
    assert.deepEqual(readdirSync(out), []);
  });

  const text = succeed(process.execPath, args, { env });
  const built = readdirSync(out).sort();
  const deb = join(out, built.find((name) => name.endsWith('.deb')) ?? '');
  const field = (name: string): string => succeed('dpkg-deb', ['--field', deb, name]);

  await t.test('builds the other formats, and names the .rpm', () => {
    assert.match(built.join(' '), /^\S+\.tar\.gz \S+\.deb$/);
    assert.match(text, /^Not built: the format rpm needs rpmbuild .*apt-get install rpm/m);
  });

  await t.test('declares libatomic if its Node.js needs it', () => {
    assert.match(field('Depends'), /, libatomic1$/);
    assert.match(text, /A host of the tarball needs libatomic\.so\.1/);
  });

  await t.test('the .deb has the extension for each known version, and recommends no metapackage', () => {
    const folders = succeed('dpkg-deb', ['--contents', deb]).match(
      /\d+(?=\/extension\/pg_keeper\.control$)/gm,
    );
    assert.deepEqual(folders?.map(Number).reverse(), knownMajors);
    assert.equal(field('Recommends'), knownMajors.map((major) => `postgresql-${major}`).join(' | '));
  });

  await t.test("the .deb makes needrestart skip pgkeeper's units, and no server's", () => {
    const file = '/etc/needrestart/conf.d/pgkeeper.conf';
    assert.equal(succeed('dpkg-deb', ['--info', deb, 'conffiles']), file);
    succeed('sh', ['-c', 'dpkg-deb --fsys-tarfile "$0" | tar -x ./etc', deb], { cwd: out });
    // needrestart evaluates the file after its defaults, and takes the value of a pattern that matches.
    const skippedUnits = `use strict; use warnings FATAL => 'all';
      my %nrconf = (override_rc => { qr(^dbus) => 0 });
      eval do { local (@ARGV, $/) = shift; <> }; die $@ if $@;
      for my $unit (@ARGV) {
        print "$unit\\n" if grep { $unit =~ /$_/ && !$nrconf{override_rc}{$_} } keys %{$nrconf{override_rc}};
      }`;
    const services = (names: string): string[] => names.split(' ').map((name) => `${name}.service`);
    const skipped = services('dbus pgkeeper pgkeeper-n2 pgkeeper-db.1 pgkeeper-handover pgkeeper-n2-upgrade');
    const restarted = services(
      'postgresql@19-main postgresql@19-pgkeeper postgresql-pgkeeper postgresql-pgkeeper-n2',
    );
    const found = succeed('perl', ['-e', skippedUnits, join(out, file), ...skipped, ...restarted]);
    assert.deepEqual(found.split('\n'), skipped);
  });
});

test('the build of the image accepts the known versions of PostgreSQL, and refuses any other', () => {
  const folder = scratchFolder();
  // This engine prints the arguments that `npm run image` gives it.
  const engine = join(folder, 'engine');
  writeFileSync(engine, '#!/bin/sh\necho "$@"\n', { mode: 0o755 });
  const script = join(packageFolder, 'scripts', 'image.mjs');
  const call = succeed(process.execPath, [script, '--no-build', '--engine', engine]);
  const env = Object.fromEntries(
    [...call.matchAll(/--build-arg (\w+)=(\S+)/g)].map((found) => found.slice(1)),
  );
  const containerfile = readFileSync(join(packageFolder, 'deploy/container/Containerfile'), 'utf8');
  const step = /^ARG OLDEST_MAJOR\nARG NEWEST_MAJOR\nRUN ((?:.*\\\n)*.*)/m.exec(containerfile)?.[1] ?? '';
  const check = (...majors: readonly number[]) => {
    const base = scratchFolder();
    for (const major of majors) {
      mkdirSync(join(base, `${major}/bin`), { recursive: true });
      writeFileSync(join(base, `${major}/bin/postgres`), '', { mode: 0o755 });
    }
    return attempt('sh', ['-c', step.replace('/usr/lib/postgresql', base)], { env });
  };
  assert.deepEqual(check(...knownMajors), { status: 0, text: '' });
  for (const [{ status, text }, reason] of [
    [check(newestMajor, newestMajor + 1), `PostgreSQL ${newestMajor + 1}, and pgkeeper supports`],
    [check(oldestMajor - 1), `supports ${oldestMajor} to ${newestMajor}`],
    [check(), 'has no PostgreSQL'],
  ] as const) {
    assert.equal(status, 1);
    assert.ok(text.includes(reason), text);
  }
  assert.match(containerfile, /^ARG BASE=\S+\/postgres:18$/m);
  assert.match(containerfile, /apt-get install [^&]* libatomic1 /);
});
