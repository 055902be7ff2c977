/** `join` refuses a host whose C library has another version than the master's. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { appendFileSync, cpSync, existsSync } from 'node:fs';
import { join } from 'node:path';
import { after, describe } from 'node:test';
import { since } from '../../../src/core/formats/postgres-versions.js';
import { runProgram } from '../../../src/process/run-command.js';
import { LoopbackCluster, succeeds } from '../../support/loopback-cluster.js';
import { installation, type SetupHost } from '../../support/setup-host.js';

const anyLocale = '/usr/lib/locale/C.utf8';
const skip = installation.major < since.databaseCollationVersions || !existsSync(anyLocale);

describe('join compares collations', { concurrency: false, skip }, () => {
  const cluster = new LoopbackCluster();
  const { n1, n2, folder } = cluster;
  const library = join(folder, 'newer-libc.so');

  after(() => cluster.remove());

  /** PostgreSQL gives C.utf8 no version, so the server gets that locale under another name. */
  async function pgCtl(verb: string, host: SetupHost, more = {}): Promise<void> {
    const args = [verb, '--wait', '-D', host.data, '-l', `${host.data}.start.log`];
    const options = { timeoutMs: 60_000, asOwnerOf: host.data, environment: { LOCPATH: folder, ...more } };
    const { ok, output } = await runProgram(join(installation.binDirectory, 'pg_ctl'), args, options);
    assert.ok(ok, output);
  }

  const registered = async (): Promise<unknown> =>
    (await n1.query('select array_agg(name::text order by name) as names from pgkeeper.node_info'))[0].names;

  cluster.step('another C library needs consent', async () => {
    for (const name of ['C.utf8', 'xx_XX.utf8']) cpSync(anyLocale, join(folder, name), { recursive: true });
    execFileSync('cc', ['-shared', '-fPIC', '-xc', '-o', library, '-'], {
      input: 'const char *gnu_get_libc_version(void) { return "9.99"; }',
    });
    await succeeds(cluster.init());
    await pgCtl('restart', n1);
    await n1.query("create database shop template template0 encoding 'UTF8' locale 'xx_XX.utf8'");
    const port = String(await cluster.choosePort(n2));
    const copy = ['-D', n2.data, '-R', '--no-sync', '-c', 'fast', '-d', cluster.conninfoOf(n1)];
    const copied = await runProgram(join(installation.binDirectory, 'pg_basebackup'), copy, {
      timeoutMs: 60_000,
      asOwnerOf: folder,
    });
    assert.ok(copied.ok, copied.output);
    appendFileSync(join(n2.data, 'postgresql.conf'), `port = ${port}\npg_keeper.node_name = n2\n`);
    await pgCtl('start', n2, { LD_PRELOAD: library });
    for (const kind of [['--replica'], []]) {
      const { code, err } = await cluster.join(n2, ...kind);
      assert.equal(code, 4, err);
      assert.match(err, /collation library .*"shop" \(9\.99, not [\d.]+\).*--accept-other-collation/s);
    }
    assert.deepEqual(await registered(), ['n1']);
    await succeeds(cluster.join(n2, '--accept-other-collation'));
    assert.deepEqual(await registered(), ['n1', 'n2']);
  });
});
