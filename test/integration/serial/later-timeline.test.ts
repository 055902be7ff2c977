/** Standbys that restart: which of the later timelines in their pg_wal they must keep. */
import assert from 'node:assert/strict';
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { bareControl } from '../../../src/process/bare-control.js';
import { setLaterTimelinesAside } from '../../../src/process/start-traces.js';
import { makeTestFolder } from '../../../src/testbed/cluster.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { TestServer } from '../../../src/testbed/server.js';
import { until } from '../../../src/testbed/until.js';
import { installation } from '../../support/failover-cluster.js';
import { gateFolder, gateSettings, whyNoGate } from '../../support/gate-module.js';
import { SafetyViolation } from '../../support/safety.js';

/** The master n1 and its standbys n2 and n3. */
class ThreeServers {
  readonly #folder = makeTestFolder();
  readonly #servers: TestServer[] = [];

  async create(settings: Readonly<Record<string, string>> = {}): Promise<void> {
    const first = await this.#add('n1', settings);
    await first.initialise();
    await first.start();
    for (const name of ['n2', 'n3']) {
      const standby = await this.#add(name, settings);
      await standby.copyOf(first, 'postgres');
      await standby.becomeStandbyOf(first, 'postgres');
      await standby.start();
    }
    await until('both standbys stream', async () => (await this.streaming(first)) === 2);
  }

  async #add(name: string, settings: Readonly<Record<string, string>>): Promise<TestServer> {
    const port = await freePort('127.0.0.1');
    const made = new TestServer({
      name,
      folder: this.#folder,
      host: '127.0.0.1',
      port,
      installation,
      settings,
    });
    this.#servers.push(made);
    return made;
  }

  get all(): readonly [TestServer, TestServer, TestServer] {
    const [first, second, third] = this.#servers;
    assert.ok(first !== undefined && second !== undefined && third !== undefined);
    return [first, second, third];
  }

  async streaming(server: TestServer): Promise<number> {
    const sql = `select count(*)::int as count from pg_stat_replication where state = 'streaming'`;
    return (await server.query<{ count: number }>(sql))[0]?.count ?? 0;
  }

  async remove(): Promise<void> {
    for (const each of this.#servers) await each.remove();
    rmSync(this.#folder, { recursive: true, force: true });
  }
}

describe('a standby that was killed soon after its master changed', { concurrency: false }, () => {
  const servers = new ThreeServers();
  before(() => servers.create());
  after(() => servers.remove());

  test('keeps the timeline on which it acknowledged commits, even after a failed start', async () => {
    const [first, second, third] = servers.all;
    await first.query('create table rows (id int)');
    await first.query('checkpoint');
    await until('both standbys have replayed the table', async () => {
      const rows = await first.query(
        'select from pg_stat_replication where replay_lsn >= pg_current_wal_flush_lsn()',
      );
      return rows.length === 2;
    });
    first.kill();
    await second.query('select pg_promote()');
    await third.follow(second);
    await second.query(`alter system set synchronous_standby_names = 'n3'`);
    await second.query('select pg_reload_conf()');
    await until('n3 streams from n2', async () => (await servers.streaming(second)) === 1);
    await second.query('insert into rows select generate_series(1, 1000)');
    third.kill();
    await until('n3 has exited', () => !third.isRunning());
    // This runs after any failed start, for example when the port was in use.
    assert.equal(setLaterTimelinesAside(third.dataDirectory), null);
    await bareControl(() => third.dataDirectory).start(60_000, 'standby');
    await until('it has the rows', async () => {
      const [row] = await third.query<{ count: number }>('select count(*)::int as count from rows');
      return row?.count === 1000;
    }).catch((cause: unknown) => {
      throw new SafetyViolation('n3 lacks the rows that it has acknowledged', { cause });
    });
  });
});

describe('a standby with the history file of a timeline that forked before its position', {
  concurrency: false,
}, () => {
  const servers = new ThreeServers();
  before(() => servers.create());
  after(() => servers.remove());

  test('is still started, on its own timeline', async () => {
    const [first, second, third] = servers.all;
    await second.query('select pg_promote()');
    await first.query('create table more as select generate_series(1, 10000) as g');
    await until('n3 has the table', async () => {
      const rows = await third.query<{ has: boolean }>(`select to_regclass('more') is not null as has`);
      return rows[0]?.has === true;
    });
    // Do not wait for n3 to stream: it is past the fork and cannot.
    await third.query(`alter system set primary_conninfo = '${second.conninfo()} application_name=n3'`);
    await third.query('select pg_reload_conf()');
    await until('n3 has the history file', async () => {
      const rows = await third.query(`select from pg_ls_waldir() where name = '00000002.history'`);
      return rows.length === 1;
    });
    await third.stop();
    // Not every version's pg_ctl reports this failure (P49).
    await third.start().catch(() => undefined);
    assert.match(third.log(), /FATAL: {2}requested timeline 2/);
    await bareControl(() => third.dataDirectory).start(60_000, 'standby');
    const [row] = await third.query<{ standby: boolean }>('select pg_is_in_recovery() as standby');
    assert.equal(row?.standby, true);
  });
});

const folder = gateFolder(installation);

describe('a standby with the commit gate, and no worker', {
  concurrency: false,
  skip: folder === null && whyNoGate,
}, () => {
  const servers = new ThreeServers();
  before(async () => {
    await servers.create({ ...gateSettings(folder ?? ''), wal_retrieve_retry_interval: '100ms' });
    await servers.all[2].query(`select set_config('pg_keeper.gate_order', current_setting('pg_keeper.gate_run') || ' 100 0', false);
      set pg_keeper.gate_order from current`);
  });
  after(() => servers.remove());

  const untilRows = (server: TestServer, count: number) =>
    until(
      `${server.name} has ${count} rows`,
      async () => (await server.query('table rows')).length === count,
      15_000,
    );

  test('keeps its commits beyond the fork of a later timeline through two crashes', async () => {
    const [first, second, third] = servers.all;
    await second.query('select pg_promote()');
    await first.query('create table rows as select generate_series(1, 100)');
    await untilRows(third, 100);
    await third.query(`alter system set primary_conninfo = '${second.conninfo()} application_name=n3'`);
    await third.query('select pg_reload_conf()');
    for (let crashes = 0; crashes < 2; crashes++) {
      const sql = `select from pg_ls_waldir() where name = '00000002.history'`;
      await until('n3 has the history file', async () => (await third.query(sql)).length === 1);
      await third.stop('immediate');
      await third.start();
    }
    await untilRows(third, 100);
  });

  test('keeps a later timeline of which it has WAL', async () => {
    const [first, , third] = servers.all;
    await third.query(`alter system set primary_conninfo = '${first.conninfo()} application_name=n3'`);
    await third.stop('immediate');
    await first.stop();
    writeFileSync(join(first.dataDirectory, 'standby.signal'), '');
    await first.start();
    await first.query('select pg_promote()');
    await first.query('insert into rows values (101)');
    await third.start();
    await untilRows(third, 101);
    await third.stop('immediate');
    first.kill();
    await third.start();
    await untilRows(third, 101);
  });

  test('starts as a standby without standby.signal, unless the gate is off', async () => {
    const [, , third] = servers.all;
    const isStandbyAfter = async (mode: 'fast' | 'immediate') => {
      await third.stop(mode);
      rmSync(join(third.dataDirectory, 'standby.signal'));
      await third.start();
      return (await third.query('select where pg_is_in_recovery()')).length === 1;
    };
    assert.deepEqual([await isStandbyAfter('immediate'), await isStandbyAfter('fast')], [true, true]);
    await third.query('alter system set pg_keeper.gate = off');
    assert.equal(await isStandbyAfter('fast'), false);
  });
});
