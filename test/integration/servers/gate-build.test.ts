/** For which major versions the commit gate is built. The headers of other versions are real ones with another number. */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { after, describe, test } from 'node:test';
import { isKnownMajor, newestMajor, oldestMajor } from '../../../src/core/formats/postgres-versions.js';
import { makeTestFolder } from '../../../src/testbed/cluster.js';
import { linkEntries, packageFolder } from '../../support/extension-files.js';
import { gateFolder, whyNoGate } from '../../support/gate-module.js';
import { installation } from '../../support/server-pair.js';

const skip = gateFolder(installation) === null && whyNoGate;
if (skip) console.error(`!! NOT TESTED: ${skip}`);

describe('the build of the commit gate', { skip }, () => {
  const folder = makeTestFolder();
  const pgConfig = join(installation.binDirectory, 'pg_config');
  const supported = `supports only PostgreSQL ${oldestMajor} to ${newestMajor}`;
  after(() => rmSync(folder, { recursive: true, force: true }));

  function headersOf(versionNum: number): string {
    const real =
      process.env['SERVER_HEADERS'] ??
      execFileSync(pgConfig, ['--includedir-server'], { encoding: 'utf8' }).trim();
    const headers = mkdtempSync(join(folder, 'headers-'));
    linkEntries(real, headers, ['pg_config.h']);
    const text = readFileSync(join(real, 'pg_config.h'), 'utf8');
    writeFileSync(
      join(headers, 'pg_config.h'),
      text.replace(/(?<=#define PG_VERSION_NUM )\d+/, String(versionNum)),
    );
    return headers;
  }

  function newSource(): string {
    const source = mkdtempSync(join(folder, 'extension-'));
    cpSync(join(packageFolder, 'extension'), source, {
      recursive: true,
      filter: (path) => !/\.s?o$/.test(path),
    });
    // conda-forge's PostgreSQL 18 needs this header.
    writeFileSync(join(source, 'xlocale.h'), '#include <locale.h>\n');
    return source;
  }

  const make = (source: string, ...args: readonly string[]): string =>
    execFileSync('make', ['-C', source, `PG_CONFIG=${pgConfig}`, ...args], { encoding: 'utf8' });

  test('fails for exactly the versions that the worker does not know', () => {
    const header = join(packageFolder, 'extension/src/gate.h');
    for (const major of [oldestMajor - 1, oldestMajor, newestMajor, newestMajor + 1])
      for (const minor of [0, 99]) {
        const headers = headersOf(major * 10_000 + minor);
        const { status, stderr } = spawnSync('cc', ['-E', '-I', headers, header], { encoding: 'utf8' });
        assert.equal(status === 0, isKnownMajor(major), `${major}.${minor}: ${stderr}`);
        assert.equal(stderr.includes(supported), !isKnownMajor(major), stderr);
      }
  });

  test('is left out of make install for such a version, which says why', () => {
    const [source, root] = [newSource(), join(folder, 'root')];
    const headers = headersOf((newestMajor + 1) * 10_000);
    const text = make(source, 'install', `SERVER_HEADERS=${headers}`, `DESTDIR=${root}`);
    assert.match(text, new RegExp(`Leaving out the commit gate.* ${supported}`));
    const files = readdirSync(root, { recursive: true, encoding: 'utf8' }).map((path) => basename(path));
    assert.deepEqual([files.includes('pg_keeper.control'), files.includes('pg_keeper.so')], [true, false]);
  });

  test('does not reuse the objects of a build for another version', () => {
    const source = newSource();
    const compiles = (...args: readonly string[]): boolean =>
      make(source, 'src/mark.o', ...args).includes('mark.c');
    assert.deepEqual([compiles('MAJORVERSION=1'), compiles(), compiles()], [true, true, false]);
  });
});
