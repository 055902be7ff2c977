/** The commit gate in `make install` and in the .deb. */
import assert from 'node:assert/strict';
import { cpSync, existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { test } from 'node:test';
import { packageFolder } from '../support/extension-files.js';
import { attempt, buildPackage, scratchFolder, succeed } from '../support/packaging.js';
import { installation } from '../support/registry-servers.js';
import { skipLoudly } from '../support/skip.js';

const { major, binDirectory } = installation;
const pgConfig = join(binDirectory, 'pg_config');
const headers = process.env['SERVER_HEADERS'] ?? `/usr/include/postgresql/${major}/server`;
const hasHeaders = binDirectory.startsWith('/usr/lib/postgresql/') && existsSync(join(headers, 'postgres.h'));
const noHeaders = "it needs Debian's PostgreSQL and its headers";

function install(...options: readonly string[]): {
  readonly text: string;
  readonly files: readonly string[];
} {
  const folder = scratchFolder();
  const [source, root] = [join(folder, 'extension'), join(folder, 'root')];
  cpSync(join(packageFolder, 'extension'), source, { recursive: true });
  const text = succeed('env', [
    '-u',
    'SERVER_HEADERS',
    'make',
    '-C',
    source,
    'USE_PGXS=1',
    'install',
    `DESTDIR=${root}`,
    ...options,
  ]);
  return {
    text,
    files: readdirSync(root, { recursive: true, encoding: 'utf8' }).map((path) => basename(path)),
  };
}

test('make installs both halves, or the SQL half and says why', (t) => {
  if (!hasHeaders) return skipLoudly(t, noHeaders);
  const both = install(`PG_CONFIG=${pgConfig}`, `SERVER_HEADERS=${headers}`);
  assert.ok(both.files.includes('pg_keeper.so'), both.text);
  const headless = join(scratchFolder(), 'pg_config');
  const script = `#!/bin/sh\n[ "$1" = --includedir-server ] && echo /nowhere || exec ${pgConfig} "$@"\n`;
  writeFileSync(headless, script, { mode: 0o755 });
  const isSql = (name: string): boolean => /\.(sql|control)$/.test(name);
  for (const [half, why] of [
    [install(`PG_CONFIG=${pgConfig}`, 'CC=no-such-compiler'), /Leaving out .* no C compiler/],
    [install(`PG_CONFIG=${headless}`), /Leaving out .* headers are missing/],
  ] as const) {
    assert.match(half.text, why);
    assert.ok(!half.files.includes('pg_keeper.so') && half.files.includes('pg_keeper.control'));
    assert.deepEqual(half.files.filter(isSql), both.files.filter(isSql));
  }
});

test('the .deb has the module, and refuses its removal while a configuration names it', (t) => {
  if (!hasHeaders) return skipLoudly(t, noHeaders);
  const folder = scratchFolder();
  const deb = buildPackage('deb', folder);
  const built = succeed('dpkg-deb', ['-c', deb]).match(/\S+\.s?o$/gm);
  assert.ok(built?.includes(`./usr/lib/postgresql/${major}/lib/pg_keeper.so`));
  assert.ok(!built?.some((path) => path.includes('/pgkeeper/')));
  // The script looks at a folder of this test instead of Debian's, and at no worker of this machine.
  const script = succeed('dpkg-deb', ['-I', deb, 'prerm'])
    .replace('/etc/postgresql', folder)
    .replace('refuse_removal;', '');
  const cluster = join(folder, String(major), 'main');
  mkdirSync(cluster, { recursive: true });
  const removal = (line: string) => {
    writeFileSync(join(cluster, 'postgresql.conf'), `${line}\n`);
    return attempt('sh', ['-c', script, 'prerm', 'remove']);
  };
  const refused = removal("shared_preload_libraries = 'a,pg_keeper'");
  assert.equal(refused.status, 1);
  assert.ok(refused.text.includes(join(cluster, 'postgresql.conf')), refused.text);
  assert.equal(removal("shared_preload_libraries = 'a' # pg_keeper").status, 0);
  assert.equal(removal("#shared_preload_libraries = 'pg_keeper'").status, 0);
});
