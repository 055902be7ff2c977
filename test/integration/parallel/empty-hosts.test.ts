/** The life of a cluster on three empty hosts, with nothing but pgkeeper's commands. */

import assert from 'node:assert/strict';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { since } from '../../../src/core/formats/postgres-versions.js';
import { withClient } from '../../../src/postgres/client/connect.js';
import { until } from '../../../src/testbed/until.js';
import { overlapOf, Writer, writesTable } from '../../../src/testbed/writer.js';
import { healthySummary } from '../../support/default-gate.js';
import { Hosts, whyNoHosts } from '../../support/hosts.js';
import { assertNoOverlap, assertRowsPresent, withLogs } from '../../support/safety.js';
import { installation, keepalive, SetupHost, setupFolder } from '../../support/setup-host.js';

describe('a cluster on three empty hosts', { concurrency: false, skip: whyNoHosts() ?? false }, () => {
  const names = ['n1', 'n2', 'n3'];
  const network = new Hosts(names);
  let folder = '';
  let hosts: SetupHost[] = [];
  let n1: SetupHost;
  let n2: SetupHost;
  let n3: SetupHost;
  let from = '';
  let passfile = '';
  let writer: Writer | undefined;
  const addressOf = (name: string) => network.placeOf(name).host;
  const asWorker = (host: SetupHost) => ['-d', `${from} host=${addressOf(host.name)} passfile=${passfile}`];

  const step = (title: string, body: () => Promise<void>) =>
    test(title, () =>
      body().catch((error) => {
        throw withLogs(error, hosts.map((host) => host.workerLog).join(''));
      }),
    );

  async function succeeds(outcome: ReturnType<SetupHost['run']>) {
    const { code, out, err } = await outcome;
    assert.equal(code, 0, out + err);
    return { out, err };
  }

  async function master(): Promise<SetupHost> {
    return until('there is a master', async () => {
      for (const host of hosts) {
        const rows = await host.query('select where not pg_is_in_recovery()').catch(() => []);
        if (rows.length > 0) return host;
      }
      return null;
    });
  }

  async function isFlawless(): Promise<void> {
    await until(
      'check finds nothing',
      async () => {
        const { out, err } = await n2.run(['check', ...asWorker(n2)]);
        // These hosts have no TLS, which an older libpq needs to keep the password.
        assert.match(out + err, healthySummary(installation, installation.major < since.requireAuth ? 1 : 0));
        return true;
      },
      45_000,
      1000,
    );
  }

  async function keepsEveryRow(): Promise<void> {
    const count = writer?.acknowledged.length ?? 0;
    await until('writes go on', () => (writer?.acknowledged.length ?? 0) > count + 20);
    const acknowledged = [...(writer?.acknowledged ?? [])];
    const rows = await (await master()).query(`select id from ${writesTable}`);
    assertRowsPresent(acknowledged, rows, 'the master');
    assertNoOverlap(overlapOf(acknowledged));
  }

  /** Only a shared rule admits this role without a password. */
  const logInAsGuest = ({ name }: SetupHost): Promise<void> =>
    withClient(
      `host=${addressOf(name)} port=5432 user=guest dbname=postgres`,
      { applicationName: 'guest', connectTimeoutMs: 10_000 },
      async () => undefined,
    );

  before(() => {
    network.create();
    folder = setupFolder();
    passfile = join(folder, 'secret', 'pgpass');
    hosts = names.map((name) => new SetupHost(folder, name, network.placeOf(name).namespace));
    [n1, n2, n3] = hosts as [SetupHost, SetupHost, SetupHost];
  });

  after(async () => {
    await writer?.stop();
    for (const host of hosts) await host.remove();
    network.remove();
    rmSync(folder, { recursive: true, force: true });
  });

  step('init finds the address and the network, and prints the line for the others', async () => {
    const { out } = await succeeds(
      n1.setUp('init', '--passfile', passfile, '--set', keepalive, '--set', 'log_statement=ddl'),
    );
    from = /--from '([^']+)'/.exec(out)?.[1] ?? '';
    assert.equal(from, `host=${addressOf('n1')} port=5432 dbname=postgres user=pgkeeper`);
    n1.startWorker();
    assert.deepEqual(await n1.query('show data_checksums'), [{ data_checksums: 'on' }]);
    const client = `host all postgres ${addressOf('n1').replace(/\d+$/, '254')}/32 trust\n`;
    writeFileSync(
      join(n1.data, 'pg_hba.conf'),
      n1.text('pg_hba.conf').replace('local all all', `${client}$&`),
    );
    await n1.query('select pg_reload_conf()');
    await n1.query(`create table ${writesTable} (id bigint primary key)`);
  });

  step('join names a host that the master cannot reach, and leaves nothing behind', async () => {
    const { code, err } = await n2.setUp(
      'join',
      '--from',
      from,
      '--password-file',
      passfile,
      '--host',
      '127.0.0.1',
      '--port',
      '5433',
    );
    assert.equal(code, 4, err);
    assert.match(err, /n1 cannot connect to this host at 127\.0\.0\.1:5433: .*Connection refused/);
    assert.throws(() => n2.text('PG_VERSION'), /ENOENT/);
  });

  step('the second node makes commits synchronous, and asks for a witness', async () => {
    const { err } = await succeeds(n2.setUp('join', '--from', from, '--password-file', passfile));
    n2.startWorker();
    assert.match(err, /commits wait for ANY 1 \(n2\)/);
    assert.match(err, /pgkeeper add-witness/);
  });

  step('shared rules admit a client, and cannot lock out the workers', async () => {
    await n1.query('create role guest login');
    await assert.rejects(logInAsGuest(n2));
    const file = join(folder, 'rules');
    writeFileSync(file, 'host all guest all trust\nhost all,replication pgkeeper all reject\n');
    await succeeds(n2.run(['hba', '--file', file, ...asWorker(n2)]));
    await logInAsGuest(n2);
  });

  step('after the third node, which joins through a standby, check finds nothing', async () => {
    await succeeds(n3.setUp('join', '--from', addressOf('n2'), '--password-file', passfile));
    await logInAsGuest(n3);
    assert.equal(n3.text('pg_hba.conf').match(/guest/g)?.length, 1, 'the rule is only in the shared block');
    n3.startWorker();
    await isFlawless();
  });

  step('a crash of the master under load loses no row', async () => {
    writer = new Writer({
      servers: names.map((name) => ({ name, ...network.placeOf(name) })),
      number: 1,
      pauseMs: 10,
    });
    writer.start();
    await keepsEveryRow();
    await n1.crash();
    await until('another node acknowledges', () => writer?.acknowledged.at(-1)?.server !== 'n1');
    await keepsEveryRow();
    await isFlawless();
  });

  step('a setting that needs a restart comes into force under load', async () => {
    await succeeds(n3.run(['set', 'max_connections=111', ...asWorker(n3)]));
    await succeeds(n3.run(['restart', '--pending', ...asWorker(n3)]));
    for (const host of hosts)
      assert.deepEqual(await host.query('show max_connections'), [{ max_connections: '111' }]);
    await keepsEveryRow();
  });

  step('the password is in no table, log or configuration', async () => {
    const password = readFileSync(passfile, 'utf8').trim().split(':')[4] ?? '';
    assert.equal(password.length, 32);
    for (const host of hosts) {
      const [row] = await host.query(`select (select json_agg(n) from pgkeeper.node_info n)::text
        || (select json_agg(c) from pgkeeper.cluster_state c) || (select json_agg(e) from pgkeeper.events e)
        || (select string_agg(pg_read_file('log/' || name), '') from pg_ls_logdir()) as text`);
      const files = ['postgresql.conf', 'postgresql.auto.conf', 'pgkeeper.nodes'].map((file) =>
        host.text(file),
      );
      assert.match(row.text, /passfile=/);
      assert.ok(![row.text, host.workerLog, ...files].join().includes(password));
    }
  });

  step('both standbys can leave, and one joins again as it is', async () => {
    const first = await master();
    const standbys = hosts.filter((host) => host !== first) as [SetupHost, SetupHost];
    for (const host of standbys) await succeeds(host.run(['uninstall', '-D', host.data]));
    await keepsEveryRow();
    const { err } = await succeeds(
      standbys[1].setUp('join', '--from', addressOf(first.name), '--password-file', passfile),
    );
    standbys[1].startWorker();
    assert.match(err, /2 voters; commits wait for ANY 1/);
    assert.match(err, /the loss of the master's host needs an operator.*add-witness/s);
  });

  step(
    'uninstall, again on a standby, then on the master and the last standby, leaves working replication',
    async () => {
      const first = await master();
      const standbys = hosts.filter((host) => host !== first);
      const started = await first.query('select pg_postmaster_start_time()');
      await first.query(`select pg_create_physical_replication_slot('barman', true)`);
      const copy = `select from pg_replication_slots where slot_name = 'barman'`;
      const keeper = standbys[1] as SetupHost;
      await until('a standby has a copy of the slot', async () => (await keeper.query(copy)).length > 0);
      for (const host of [standbys[0], first, standbys[1]] as SetupHost[]) {
        await succeeds(host.run(['uninstall', '-D', host.data]));
        await until('the worker has ended', () => !host.workerRuns);
      }
      await keepsEveryRow();
      await first.query('create table after_uninstall ()');
      for (const host of hosts) {
        await until(`${host.name} has the table`, () => host.query('table after_uninstall'));
        const kept = host === first ? [{ slot_name: 'barman' }] : [];
        assert.deepEqual(await host.query('select slot_name from pg_replication_slots'), kept);
        assert.deepEqual(
          await host.query("select name from pg_file_settings where name like 'pg_keeper%'"),
          [],
        );
        await logInAsGuest(host);
        assert.doesNotMatch(host.text('pg_hba.conf'), /pgkeeper hba/);
        const limit = "select setting from pg_file_settings where name = 'max_connections' and applied";
        assert.deepEqual(await host.query(limit), [{ setting: '111' }]);
      }
      assert.deepEqual(await first.query("select to_regnamespace('pgkeeper') as schema"), [{ schema: null }]);
      assert.deepEqual(await first.query('select pg_postmaster_start_time()'), started);
    },
  );
});
