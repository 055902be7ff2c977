/**
 * If the source hangs or crashes, the copy fails within a timeout and leaves the old data unchanged. A
 * complete copy replaces the old data.
 */
import assert from 'node:assert/strict';
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import type pg from 'pg';
import { copyFrom } from '../../../src/process/copy/base-copy.js';
import { sourceProblem } from '../../../src/process/copy/source-fitness.js';
import { endOrphans } from '../../../src/process/copy/unfinished-data.js';
import { isTemporary, temporaryFor } from '../../../src/process/files/access.js';
import { findPostgres } from '../../../src/process/find-postgres.js';
import { makeTestFolder } from '../../../src/testbed/cluster.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { freshFolder } from '../../../src/testbed/owned-folder.js';
import { TestServer } from '../../../src/testbed/server.js';
import { until } from '../../../src/testbed/until.js';
import { skipLoudly } from '../../support/skip.js';
import { StallingProxy } from '../../support/stalling-proxy.js';
import { startKilled } from '../../support/start-killed.js';

const installation = findPostgres(process.env['PGKEEPER_TEST_BIN'] ?? null);
const hasBaseBackup = existsSync(join(installation.binDirectory, 'pg_basebackup'));
const silentMs = 2000;

describe('a source that is lost while it is copied', { concurrency: false }, () => {
  const folder = makeTestFolder();
  let source: TestServer;
  let data: string;

  before(async () => {
    source = new TestServer({
      name: 'source',
      folder,
      port: await freePort('127.0.0.1'),
      host: '127.0.0.1',
      installation,
      settings: {},
    });
    await source.initialise();
    await source.start();
    await source.query(
      'create table ballast as select g, repeat(md5(g::text), 20) t from generate_series(1, 60000) g',
    );
    data = freshFolder(folder, 'target');
    writeFileSync(join(data, 'precious'), 'x');
  });

  after(async () => {
    await source.remove();
    rmSync(folder, { recursive: true, force: true });
  });

  const begin = () =>
    copyFrom({
      source: source.conninfo(),
      dataDirectory: data,
      binDirectory: installation.binDirectory,
      rateLimit: '1M',
      silentMs,
    });

  const losses: readonly [string, () => void, RegExp][] = [
    ['freezes', () => source.freeze(), /has not answered for 2 s/],
    ['dies', () => source.kill(), /pg_basebackup: exit code|has not answered/],
  ];
  for (const [how, lose, message] of losses) {
    test(`the copy fails if the source ${how}`, async (context) => {
      if (!hasBaseBackup) return skipLoudly(context, 'there is no pg_basebackup that could be slowed down');
      const copying = begin();
      const ended = copying.then(
        () => null,
        (error: unknown) => error,
      );
      await until('the copy has started', () => existsSync(join(`${data}.pgkeeper-copy`, 'base')));
      lose();
      const error = await ended;
      assert.ok(error instanceof Error);
      assert.match(error.message, message);
      assert.equal(readFileSync(join(data, 'precious'), 'utf8'), 'x');
      assert.equal(existsSync(`${data}.pgkeeper-copy`), false);
      assert.equal(endOrphans(`${data}.pgkeeper-copy`), false, 'no orphaned process is left');
      source.thaw();
      if (!source.isRunning()) await startKilled(source);
    });
  }

  test('the copy fails if the source restarts without closing the connection, as after a power loss', async (context) => {
    if (!hasBaseBackup) return skipLoudly(context, 'there is no pg_basebackup that could be slowed down');
    const proxy = new StallingProxy(source);
    await proxy.listen();
    context.after(() => proxy.end());
    const copying = copyFrom({
      source: `host=127.0.0.1 port=${proxy.port} user=postgres dbname=postgres`,
      dataDirectory: data,
      binDirectory: installation.binDirectory,
      rateLimit: '1M',
    });
    const failed = assert.rejects(copying, /the source has restarted/);
    await until('the copy has started', () => existsSync(join(`${data}.pgkeeper-copy`, 'base')));
    proxy.stall();
    source.kill();
    await startKilled(source);
    await failed;
    assert.equal(readFileSync(join(data, 'precious'), 'utf8'), 'x');
  });

  test('the source can be copied although clients use every connection', async (context) => {
    if (!hasBaseBackup)
      return skipLoudly(context, 'there is no pg_basebackup, and the functions need a connection');
    const clients: pg.Client[] = [];
    const taken = async () => {
      for (;;) clients.push(await source.connect());
    };
    try {
      await assert.rejects(taken, /too many clients|reserved for/);
      await assert.rejects(sourceProblem(source.conninfo()), { code: '53300' }, 'a rewind waits instead');
      const dataDirectory = freshFolder(folder, 'full');
      await copyFrom({
        source: source.conninfo(),
        dataDirectory,
        binDirectory: installation.binDirectory,
      });
      assert.ok(existsSync(join(dataDirectory, 'PG_VERSION')));
    } finally {
      for (const client of clients) await client.end();
    }
  });

  test('the source can be copied while its worker writes a file that the server cannot read yet', async (context) => {
    const unfinished = temporaryFor(join(source.dataDirectory, 'pgkeeper.lines.json'));
    writeFileSync(unfinished, '', { mode: 0 });
    context.after(() => rmSync(unfinished));
    const dataDirectory = freshFolder(folder, 'during-write');
    await copyFrom({ source: source.conninfo(), dataDirectory, binDirectory: installation.binDirectory });
    assert.ok(existsSync(join(dataDirectory, 'PG_VERSION')));
    assert.deepEqual(readdirSync(dataDirectory).filter(isTemporary), []);
  });

  test('a complete copy replaces the data, keeps symbolic links and removes leftovers', async () => {
    const configuration = join(folder, 'own.conf');
    writeFileSync(configuration, 'port = 1\n');
    symlinkSync(configuration, join(data, 'postgresql.conf'));
    mkdirSync(join(`${data}.pgkeeper-old`, 'base'), { recursive: true });
    // With a trailing slash, as shell completion adds it.
    const given = `${data}/`;
    const { old } = await copyFrom({
      source: source.conninfo(),
      dataDirectory: given,
      binDirectory: installation.binDirectory,
    });
    assert.equal(old, null);
    assert.ok(existsSync(join(data, 'standby.signal')));
    assert.equal(existsSync(join(data, 'precious')), false);
    assert.equal(readlinkSync(join(data, 'postgresql.conf')), configuration);
    assert.equal(readFileSync(configuration, 'utf8'), 'port = 1\n');
    const left = [...readdirSync(folder), ...readdirSync(data)].filter((name) => /pgkeeper-/.test(name));
    assert.deepEqual(left, []);
  });
});
