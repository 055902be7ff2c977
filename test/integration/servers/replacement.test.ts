/** A copy that cannot succeed leaves the old data as they were, also where they cannot be moved aside. */

import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, type TestContext, test } from 'node:test';
import { createServer } from '../../../src/host/machine/new-server.js';
import { ownerFor } from '../../../src/host/machine/owner.js';
import { betterDefaults } from '../../../src/host/machine/server-settings.js';
import { readIdentity } from '../../../src/process/control-file.js';
import { type CopyRequest, copyFrom } from '../../../src/process/copy/base-copy.js';
import { settleDataDirectory } from '../../../src/process/copy/kept-files.js';
import { planReplacement } from '../../../src/process/copy/replacement.js';
import {
  finishSwap,
  insideCopy,
  markUnfinished,
  oldFolderOf,
  readUnfinished,
  setAsideData,
} from '../../../src/process/copy/unfinished-data.js';
import { findPostgres } from '../../../src/process/find-postgres.js';
import { runProgram } from '../../../src/process/run-command.js';
import { makeTestFolder } from '../../../src/testbed/cluster.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { freshFolder } from '../../../src/testbed/owned-folder.js';
import { TestServer } from '../../../src/testbed/server.js';
import { until } from '../../../src/testbed/until.js';
import { program, start } from '../../support/command-line.js';
import { damagePage } from '../../support/damaged-page.js';
import { skipLoudly } from '../../support/skip.js';

const installation = findPostgres(process.env['PGKEEPER_TEST_BIN'] ?? null);
const { binDirectory } = installation;
/** With a linked pg_wal, a clone_command forces the removal of the old data before the copy. */
const emptyingFirst = { command: { text: 'false', nodeName: 'n2', onFailure: () => undefined } };

describe('the replacement of a data directory', { concurrency: false }, () => {
  const folder = makeTestFolder();
  const mounts: string[] = [];
  let source: TestServer;
  let count = 0;

  before(async () => {
    const port = await freePort('127.0.0.1');
    source = new TestServer({ name: 'source', folder, port, host: '127.0.0.1', installation, settings: {} });
    await source.initialise(['--data-checksums']);
    await source.start();
    await source.query('create role copier login replication');
  });

  after(async () => {
    await source.remove();
    for (const place of mounts) execFileSync('umount', [place]);
    rmSync(folder, { recursive: true, force: true });
  });

  /** Stands for old data. */
  function oldData(kind: 'plain' | 'link' | 'linked-wal'): string {
    const host = freshFolder(folder, `host${++count}`);
    const data = join(host, 'data');
    if (kind === 'link') symlinkSync(freshFolder(host, 'real'), data);
    else freshFolder(host, 'data');
    if (kind === 'linked-wal') symlinkSync(freshFolder(host, 'wal'), join(data, 'pg_wal'));
    writeFileSync(join(data, 'PG_VERSION'), `${installation.major}\n`);
    writeFileSync(join(data, 'precious'), 'x');
    return data;
  }

  const requestFor = (dataDirectory: string, more: Partial<CopyRequest> = {}): CopyRequest => ({
    source: source.conninfo(),
    dataDirectory,
    binDirectory,
    ...more,
  });

  async function failsUnchanged(data: string, why: RegExp, more: Partial<CopyRequest> = {}): Promise<void> {
    const names = readdirSync(data);
    await assert.rejects(copyFrom(requestFor(data, more)), why);
    assert.deepEqual(readdirSync(data), names);
    assert.equal(readUnfinished(data), null);
  }

  async function isReplaced(data: string, more: Partial<CopyRequest> = {}): Promise<void> {
    await copyFrom(requestFor(data, more));
    assert.ok(existsSync(join(data, 'global', 'pg_control')));
    assert.deepEqual(
      readdirSync(data).filter((name) => /precious|pgkeeper/.test(name)),
      [],
    );
    assert.equal(readUnfinished(data), null);
  }

  function mounted(context: TestContext, place: string, size: string): boolean {
    const { uid, gid } = statSync(place);
    const options = `size=${size},uid=${uid},gid=${gid},mode=700`;
    if (spawnSync('mount', ['-t', 'tmpfs', '-o', options, 'none', place]).status === 0)
      return mounts.push(place) > 0;
    skipLoudly(context, 'no tmpfs can be mounted');
    return false;
  }

  for (const name of ['lost+found', 'base/1/note'])
    test(`the source may not read its ${name}`, async (context) => {
      const path = join(source.dataDirectory, name);
      if (name === 'lost+found') mkdirSync(path, { mode: 0 });
      else writeFileSync(path, 'x', { mode: 0 });
      context.after(() => rmSync(path, { recursive: true }));
      const denied = /(lost\+found|note)".*: Permission denied/;
      await failsUnchanged(oldData('link'), denied);
      await failsUnchanged(oldData('linked-wal'), denied);
      await failsUnchanged(oldData('linked-wal'), denied, {
        ...emptyingFirst,
        source: `${source.conninfo()} user=copier`,
      });
    });

  test('an unreadable file behind a link is no obstacle, because pg_basebackup skips it', async (context) => {
    const link = join(source.dataDirectory, 'keys');
    mkdirSync(join(folder, 'keys'), { mode: 0 });
    symlinkSync(join(folder, 'keys'), link);
    context.after(() => rmSync(link));
    await planReplacement(requestFor(oldData('linked-wal'), { isOutdated: true, isDryRun: true }));
    await isReplaced(oldData('linked-wal'), emptyingFirst);
  });

  test('a wrong checksum on the source costs no old data, wherever they lie', async (context) => {
    context.after(await damagePage(source));
    for (const more of [{}, emptyingFirst]) {
      const data = oldData('linked-wal');
      const segment = '0'.repeat(24);
      writeFileSync(join(data, 'pg_wal', segment), 'x');
      await failsUnchanged(data, /checksum verification failed in file/, more);
      assert.deepEqual(readdirSync(join(data, 'pg_wal')), [segment]);
    }
    const full = freshFolder(folder, 'mount-full');
    if (!mounted(context, full, '100m')) return;
    writeFileSync(join(full, 'precious'), Buffer.alloc(90_000_000));
    await failsUnchanged(full, /the source cannot be copied: .*checksum verification failed in file/);
  });

  test('the full read needs only the right to replicate, or only SQL, and leaves no slot', async () => {
    for (const more of [{ source: `${source.conninfo()} user=copier` }, { binDirectory: folder }]) {
      const plan = await planReplacement(requestFor(oldData('linked-wal'), { ...emptyingFirst, ...more }));
      assert.equal(plan.where, 'emptied');
    }
    assert.deepEqual(await source.query('select slot_name from pg_replication_slots'), []);
  });

  test('data that were to stay are not removed first when the plan changes', async () => {
    const data = oldData('linked-wal');
    const earlierPlan = await planReplacement(requestFor(data));
    await failsUnchanged(data, /can no longer stay/, { ...emptyingFirst, earlierPlan });
  });

  test('a copy inside keeps the old data until it is complete, so it needs no other standby', async () => {
    const data = oldData('link');
    await failsUnchanged(data, /clone_command: exit code 1/, { command: { text: 'false', nodeName: 'n2' } });
    await isReplaced(data, { mayEmpty: false });
  });

  test('a killed copy inside leaves the old data, and the next worker removes the rest', async () => {
    const data = oldData('link');
    const names = readdirSync(data);
    const killed = start([
      ...['clone', '--from', source.conninfo(), '-D', data, '--name', 'n2', '--bin-directory', binDirectory],
      ...['--force', '--remove-old', '--rate-limit', '100k'],
    ]);
    await until('the copy has begun', () => existsSync(join(data, insideCopy, 'backup_label')));
    killed.child.kill('SIGKILL');
    await killed.ended;
    await settleDataDirectory(data);
    assert.deepEqual([readdirSync(data), readUnfinished(data)], [names, null]);
  });

  test('a new server is not taken for the half copy that was in its place', async () => {
    const data = freshFolder(folder, 'new');
    markUnfinished(data, { what: 'copy', source: 'n1:5432', since: 'yesterday' });
    await createServer(ownerFor(data), data, binDirectory, async () => undefined);
    assert.equal(readUnfinished(data), null);
    assert.match(readIdentity(data).systemIdentifier ?? '', /^\d+$/);
  });

  test("a folder of root's in the old data cannot be removed by the server's user", async (context) => {
    if (process.getuid?.() !== 0) return skipLoudly(context, 'only root can make a folder of another user');
    const data = oldData('linked-wal');
    mkdirSync(join(data, 'of-root', 'inner'), { recursive: true });
    const clone = [
      'clone',
      '--from',
      source.conninfo(),
      '-D',
      data,
      '--name',
      'n2',
      '--force',
      '--remove-old',
    ];
    const { output } = await runProgram(
      process.execPath,
      [program, ...clone, '--bin-directory', binDirectory],
      {
        timeoutMs: 60_000,
        asOwnerOf: data,
      },
    );
    assert.match(output, /may not remove what is in .*of-root.*is unchanged/s);
    assert.ok(existsSync(join(data, 'precious')));
  });

  test('pg_basebackup does not run', async () => {
    const broken = freshFolder(folder, 'bin');
    writeFileSync(join(broken, 'pg_basebackup'), '', { mode: 0o644 });
    await failsUnchanged(oldData('linked-wal'), /bin\/pg_basebackup: /, { binDirectory: broken });
  });

  test('the source has no free slot', async (context) => {
    context.after(() => source.query('select pg_drop_replication_slot(slot_name) from pg_replication_slots'));
    await source.query(`select pg_create_physical_replication_slot('taken' || g)
      from generate_series(1, current_setting('max_replication_slots')::int) g`);
    await failsUnchanged(oldData('linked-wal'), /all replication slots are in use/);
  });

  test('a mount point is emptied first only if the copy then fits', async (context) => {
    for (const size of ['8m', '100m']) {
      const data = freshFolder(folder, `mount-${size}`);
      if (!mounted(context, data, size)) return;
      mkdirSync(join(data, 'lost+found'), { mode: 0o700 });
      writeFileSync(join(data, 'precious'), Buffer.alloc(size === '8m' ? 1 : 90_000_000));
      if (size === '8m') await failsUnchanged(data, /even without the old data only .* would be free/);
      else await isReplaced(data);
    }
  });

  test('a dry run counts the remains of an interrupted copy as free space', async (context) => {
    const disk = freshFolder(folder, 'disk-with-remains');
    if (!mounted(context, disk, '60m')) return;
    const data = freshFolder(disk, 'data');
    writeFileSync(join(freshFolder(disk, 'data.pgkeeper-copy'), 'half'), Buffer.alloc(55_000_000));
    assert.equal((await planReplacement(requestFor(data, { isDryRun: true }))).where, 'beside');
  });

  test('a new server gets a limit for its slots that fits the disk of pg_wal', (context) => {
    const small = freshFolder(folder, 'small-disk');
    if (!mounted(context, small, '1g')) return;
    const data = oldData('plain');
    symlinkSync(small, join(data, 'pg_wal'));
    for (const place of [data, join(small, 'not', 'yet')])
      assert.equal(betterDefaults(place)['max_slot_wal_keep_size'], '256MB');
  });

  test('a link leads to the WAL of a server that runs', async () => {
    const data = oldData('plain');
    symlinkSync(join(source.dataDirectory, 'pg_wal'), join(data, 'pg_wal'));
    await failsUnchanged(data, /the server that runs in .* uses .*pg_wal too/);
  });

  test('data that were set aside outlast a kill during the swap, and later copies', async () => {
    const data = oldData('plain');
    const { old } = await copyFrom(requestFor(data, { keepOld: true }));
    assert.deepEqual(setAsideData(data), [old]);
    // The state between the two renames.
    symlinkSync(old ?? '', oldFolderOf(data));
    renameSync(data, `${data}.pgkeeper-copy`);
    assert.ok(finishSwap(data));
    await isReplaced(data);
    assert.ok(existsSync(join(old ?? '', 'precious')));
    // Release 0.4.0 left this at the same moment. A container's volume may then get a new, empty folder.
    renameSync(old ?? '', oldFolderOf(data));
    for (const name of readdirSync(data)) rmSync(join(data, name), { recursive: true });
    await isReplaced(data, { keepOld: true });
    assert.deepEqual(
      setAsideData(data).map((path) => existsSync(join(path, 'precious'))),
      [true],
    );
  });

  test('the folder of a tablespace cannot be made, or is too small', async (context) => {
    const there = freshFolder(folder, 'space');
    await source.query(`create tablespace elsewhere location '${there}'`);
    await source.query('create table ballast tablespace elsewhere as select generate_series(1, 50000)');
    const [data, closed, small] = [oldData('link'), join(folder, 'closed'), freshFolder(folder, 'small')];
    const at = (place: string) => ({ tablespaces: [`${there}=${place}`] });
    mkdirSync(closed, { mode: 0o555 });
    await failsUnchanged(data, /needs the directory .*closed\/space/, at(join(closed, 'space')));
    assert.equal((await planReplacement(requestFor(data, at(small)))).where, 'inside');
    if (mounted(context, small, '1m')) await failsUnchanged(data, /the copy needs .* at .*small/, at(small));
  });

  test('a tablespace inside the data directory survives the swap', async () => {
    const data = oldData('link');
    const nested = freshFolder(data, 'nested');
    await isReplaced(data, { tablespaces: [`${join(folder, 'space')}=${nested}`] });
    const [row] = await source.query(`select pg_relation_filepath('ballast') as path`);
    assert.ok(statSync(join(data, row?.['path'])).size > 0);
  });
});
