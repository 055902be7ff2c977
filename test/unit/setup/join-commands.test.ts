/** The commands that `init` prints for the other hosts. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir, userInfo } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { joinCommands } from '../../../src/setup/init/join-commands.js';

const options = { name: 'n1', dataDirectory: '/data', service: true };

test('the copy creates its folder, and puts the file where the join line expects it', (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-copy-'));
  t.after(() => rmSync(folder, { recursive: true }));
  // This scp writes the name of its source into its target.
  writeFileSync(join(folder, 'scp'), '#!/bin/sh\nprintf %s "$2" > "$3"\n', { mode: 0o755 });
  const passfile = join(folder, 'a home', '.pgkeeper', '1.pgpass');
  const commands = joinCommands({ conninfo: 'host=fd00::1', passfile }, options);
  execFileSync('sh', ['-c', commands.copy], { env: { PATH: `${folder}:${process.env['PATH']}` } });
  assert.equal(readFileSync(passfile, 'utf8'), `${userInfo().username}@[fd00::1]:${passfile}`);
  assert.ok(commands.join.includes(`--password-file '${passfile}' -D /data --name n2`), commands.join);
});

test('a password from a pipe is copied from the file that init wrote', () => {
  const ready = { conninfo: 'host=10.0.0.1', passfile: '/home/1.pgpass' };
  const commands = joinCommands(ready, { ...options, passwordFile: '/dev/stdin' });
  assert.match(commands.copy, /@10\.0\.0\.1:\/home\/1\.pgpass'? \/home\/1\.pgpass$/);
  assert.match(commands.join, /--password-file \/home\/1\.pgpass /);
});

test('after a restore, each old node gets its line with --force, unless the copy has a name of its own', () => {
  const ready = { conninfo: 'host=10.0.0.1', passfile: '/1.pgpass' };
  const oldNodes = [
    { name: 'east', zone: 'a' },
    { name: 'n1', zone: null },
    { name: 'west', zone: null },
  ];
  const start = 'pgkeeper join --from host=10.0.0.1 --password-file /1.pgpass -D /data --name';
  const plain = (line: string): string => line.replaceAll("'", '');
  const { join: first, ofOldNodes } = joinCommands(ready, options, { oldNodes });
  assert.deepEqual(ofOldNodes.map(plain), [`${start} east --zone a --force`, `${start} west --force`]);
  assert.equal(first, ofOldNodes[0]);
  const copy = joinCommands(ready, { ...options, name: 's1' }, { oldNodes });
  assert.deepEqual([plain(copy.join), copy.ofOldNodes], [`${start} s2 --force`, []]);
  assert.doesNotMatch(joinCommands(ready, options).join, /--force/);
});

test('the short line names the port and the database only if they are unusual, and the old nodes with -D', () => {
  const shortOf = (conninfo: string, origin = {}): readonly string[] =>
    joinCommands({ conninfo, passfile: '/1.pgpass' }, options, origin).short.map((line) =>
      line.replaceAll("'", ''),
    );
  const fromOf = (conninfo: string): string | undefined =>
    /--from (.*) -D/.exec(shortOf(conninfo).join())?.[1];
  assert.equal(fromOf('host=10.0.0.1 port=5432 dbname=postgres user=pgkeeper sslmode=require'), '10.0.0.1');
  assert.equal(fromOf('host=fd00::1 port=5433'), '[fd00::1]:5433');
  assert.equal(fromOf('host=db1 dbname=shop passfile=/1.pgpass'), 'host=db1 dbname=shop');
  const oldNodes = ['n1', 'west'].map((name) => ({ name, zone: 'a' }));
  assert.deepEqual(shortOf('host=10.0.0.1', { oldNodes }), [
    'pgkeeper join --from 10.0.0.1 --force -D /data --name west --zone a',
  ]);
});

test("the line replaces the server that Debian's package has created, but never one of Patroni", () => {
  const ready = { conninfo: 'host=10.0.0.1', passfile: '/1.pgpass' };
  for (const dataDirectory of ['/etc/postgresql/17/main', '/var/lib/postgresql/17/main/']) {
    const debian = { ...options, dataDirectory };
    assert.match(joinCommands(ready, debian).join, / --force$/);
    assert.doesNotMatch(joinCommands(ready, debian, { patroniFile: '/patroni.yml' }).join, /--force/);
  }
});
