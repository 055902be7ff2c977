/** `init` and `join` with bad input, after interruptions, and on servers that run already. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import {
  appendFileSync,
  chownSync,
  existsSync,
  mkdirSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { runProgram } from '../../../src/process/run-command.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { installation, SetupHost, setupFolder } from '../../support/setup-host.js';

describe('init and join', { concurrency: false }, () => {
  const folder = setupFolder();
  const [passfile, passwordFile] = [join(folder, 'pgpass'), join(folder, 'password')];
  const hosts = ['n1', 'n2', 'n3', 'n4', 'solo'].map((name) => new SetupHost(folder, name));
  const [n1, n2, n3, n4, solo] = hosts as [SetupHost, SetupHost, SetupHost, SetupHost, SetupHost];
  const ports = new Map<SetupHost, string>();
  const port = (host: SetupHost) => ports.get(host) ?? '';
  const init = (host: SetupHost, ...more: string[]) =>
    host.setUp('init', '--host', '127.0.0.1', '--passfile', `${passfile}-${host.name}`, ...more);
  const joinN1 = (host: SetupHost, ...more: string[]) =>
    host.setUp('join', '--from', `127.0.0.1:${port(n1)}`, '--password-file', passwordFile, ...more);

  async function ends(outcome: ReturnType<SetupHost['run']>, code: number, message = /./) {
    const { out, err, code: actual } = await outcome;
    assert.equal(actual, code, out + err);
    assert.match(err, message);
    return out;
  }

  async function postgres(program: string, ...args: string[]) {
    const result = await runProgram(join(installation.binDirectory, program), args, {
      timeoutMs: 60_000,
      asOwnerOf: folder,
    });
    assert.ok(result.ok, result.output);
  }

  function ownFile(path: string, text: string) {
    writeFileSync(path, text, { mode: 0o600 });
    chownSync(path, statSync(folder).uid, statSync(folder).gid);
  }

  const start = (host: SetupHost, at = host.data) =>
    postgres('pg_ctl', 'start', '-D', at, '-l', `${host.data}.server`);

  /** A server that listens on no address, with its configuration outside the data directory as on Debian. */
  async function splitServer(host: SetupHost): Promise<string> {
    const etc = `${host.data}-etc`;
    // As on hosts made from one image, these servers have the same system identifier.
    const image = join(folder, 'image');
    if (!existsSync(image)) await postgres('initdb', '-D', image, '-N', '--auth=peer');
    execFileSync('cp', ['-a', image, host.data]);
    mkdirSync(etc);
    chownSync(etc, statSync(folder).uid, statSync(folder).gid);
    for (const name of ['postgresql.conf', 'pg_hba.conf', 'pg_ident.conf'])
      renameSync(join(host.data, name), join(etc, name));
    appendFileSync(
      join(etc, 'postgresql.conf'),
      `data_directory = '${host.data}'\nport = ${port(host)}\nlisten_addresses = ''\nunix_socket_directories = '${folder}'\n`,
    );
    return etc;
  }

  before(async () => {
    for (const host of hosts) ports.set(host, String(await freePort('127.0.0.1')));
    writeFileSync(passwordFile, "it's: a \\ pässword\r\n");
  });

  after(async () => {
    for (const host of hosts) await host.remove();
    rmSync(folder, { recursive: true, force: true });
  });

  test('init refuses bad input, and a dry run changes nothing', async () => {
    const before = readdirSync(folder);
    const place = ['--port', port(solo)];
    const listener = createServer().listen(Number(port(solo)), '127.0.0.1');
    await ends(init(solo, ...place), 4, /is in use on this host\n[\s\S]*--port/).finally(() =>
      listener.close(),
    );
    await ends(init(solo, ...place, '--set', 'work_mem=lots'), 2, /not valid: invalid value .*work_mem/);
    await ends(init(solo, ...place, '--network', '10.0.0.0/24'), 2, /127\.0\.0\.1 is not in the network/);
    await ends(init(solo, ...place, '--host', '192.0.2.1'), 4, /not an address of this host/);
    await ends(solo.run(['init', '-D', folder, '--name', 'x', '--no-service']), 4, /not empty/);
    await ends(init(solo, ...place, '--dry-run'), 0, /1\. create the server[\s\S]*nothing was changed/);
    assert.deepEqual(readdirSync(folder), before);
  });

  test('init continues after an interrupted initdb, and after a stop', async () => {
    mkdirSync(join(solo.data, 'pgkeeper-initdb', 'base'), { recursive: true });
    const { uid, gid } = statSync(folder);
    for (const part of ['', 'pgkeeper-initdb', 'pgkeeper-initdb/base'])
      chownSync(join(solo.data, part), uid, gid);
    await ends(init(solo, '--port', port(solo), '--async', '--cluster', "it's"), 0);
    assert.match(solo.text('postgresql.conf'), /keepalive_time = '1s'\npg_keeper\.keepalive_count = '5'/);
    await postgres('pg_ctl', 'stop', '-D', solo.data);
    const configuration = solo.text('postgresql.conf') + solo.text('pg_hba.conf');
    await ends(init(solo), 0, /start the server/);
    assert.equal(solo.text('postgresql.conf') + solo.text('pg_hba.conf'), configuration);
    assert.deepEqual(
      await solo.query(
        "select name, current_setting('pg_keeper.cluster_name') as cluster from pgkeeper.node_info",
      ),
      [{ name: 'solo', cluster: "it's" }],
    );
    const file = join(solo.data, 'postgresql.conf');
    await ends(init(solo), 0);
    await postgres('pg_ctl', 'stop', '-D', solo.data);
    await ends(init(solo), 0);
    assert.equal(solo.text('postgresql.conf') + solo.text('pg_hba.conf'), configuration);
    const own = solo.text('postgresql.conf');
    writeFileSync(file, `${own}synchronous_standby_names = 'gone'\n`);
    await ends(solo.run(['uninstall', '-D', solo.data]), 4, /commits would hang/);
    writeFileSync(file, own);
    await ends(solo.run(['uninstall', '-D', solo.data]), 0);
    await postgres('pg_ctl', 'stop', '-D', solo.data);
  });

  test('init adopts a master with a certificate, and restarts it only with consent', async () => {
    const etc = await splitServer(n1);
    const [certificate, key] = ['crt', 'key'].map((ending) => join(folder, `tls.${ending}`)) as [
      string,
      string,
    ];
    ownFile(key, '');
    const request = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=test'.split(
      ' ',
    );
    execFileSync('openssl', [...request, '-keyout', key, '-out', certificate], { stdio: 'pipe' });
    appendFileSync(
      join(etc, 'postgresql.conf'),
      `ssl = on\nssl_cert_file = '${certificate}'\nssl_key_file = '${key}'\nmax_connections = 120\nwork_mem = '7MB'\n`,
    );
    appendFileSync(join(etc, 'pg_hba.conf'), 'host shop "a user",+staff 10.1.0.0/16 scram-sha-256\n');
    await start(n1, etc);
    await ends(init(n1, '--password-file', passwordFile), 4, /must be restarted, for listen_addresses/);
    assert.equal(readdirSync(etc).length, 3);
    await ends(init(n1, '--password-file', passwordFile, '--restart'), 0, /with TLS/);
    assert.ok(
      existsSync(join(etc, 'postgresql.conf.before-pgkeeper')) &&
        existsSync(join(etc, 'pg_hba.conf.before-pgkeeper')),
    );
    const rewindable =
      "select 'on' in (current_setting('wal_log_hints'), current_setting('data_checksums')) as yes";
    assert.deepEqual(await n1.query(rewindable), [{ yes: true }]);
  });

  test('init and join name the data directory of the server that has the port', async () => {
    for (const command of [init, joinN1]) {
      const { code, err } = await command(n2, '--port', port(n1));
      assert.equal(code, 4, err);
      assert.ok(err.includes(`is in use on this host, by the PostgreSQL server in ${n1.data}\n`), err);
      assert.ok(err.includes(`again with -D ${n1.data}\n`), err);
      assert.doesNotMatch(err, /--port/);
    }
    assert.ok(!existsSync(n2.data));
  });

  test('join refuses a wrong password, a name in use and a directory with other files', async () => {
    const from = ['--from', `127.0.0.1:${port(n1)}`, '--port', port(n2)];
    await ends(
      n2.run(['join', ...from, '-D', n2.data, '--name', 'n2'], { PGPASSWORD: 'wrong' }),
      3,
      /password/,
    );
    await ends(joinN1(n2, '--port', port(n2), '--name', 'n1'), 4, /name n1 belongs to the node at/);
    await ends(joinN1(n2, '--port', port(n2), '-D', `${n1.data}-etc/..`), 4, /not empty/);
    await start(solo);
    await ends(joinN1(n2, '--port', port(n2), '-D', solo.data, '--force'), 4, /another cluster/);
    await postgres('pg_ctl', 'stop', '-D', solo.data);
    await ends(joinN1(n2, '--password-file', join(folder, 'missing')), 2, /no such file[\s\S]*copy it/);
    assert.ok(!existsSync(n2.data));
  });

  const takenOver = `select current_setting('work_mem') as work_mem, current_setting('max_connections') as connections,
    (select user_name from pg_hba_file_rules where database = '{shop}' and address = '10.1.0.0') as users`;
  const asOnMaster = [{ work_mem: '7MB', connections: '120', users: ['a user', '+staff'] }];

  test("join gives an empty directory the master's settings and rules, and can be run again", async () => {
    await ends(joinN1(n2, '--port', port(n2)), 0, /n2 is registered/);
    assert.deepEqual(await n2.query(takenOver), asOnMaster);
    await postgres('pg_ctl', 'stop', '-D', n2.data);
    await ends(joinN1(n2), 0, /start the server/);
  });

  test('join on the master says that it is a member already, and changes no file', async () => {
    const state = () =>
      n1.query(`select pg_postmaster_start_time(), pg_read_file('postgresql.auto.conf') as auto,
        pg_read_file(current_setting('config_file')) as settings, pg_read_file(current_setting('hba_file')) as rules`);
    const earlier = await state();
    const { code, err } = await joinN1(n1, '-D', `${n1.data}-etc`, '--force');
    assert.equal(code, 0, err);
    assert.match(err, /n1 is a member already/);
    assert.doesNotMatch(err, /standby|stream from|has joined/);
    assert.deepEqual(await state(), earlier);
  });

  test('join replaces an unused server only with consent, and keeps its configuration folder', async () => {
    const etc = await splitServer(n3);
    await start(n3, etc);
    await ends(joinN1(n3, '-D', etc), 4, /unused server/);
    await n3.query('create table mine ()');
    await ends(joinN1(n3, '-D', etc, '--force'), 4, /of this cluster that is no standby/);
    await n3.query('drop table mine');
    await ends(joinN1(n3, '-D', etc, '--force'), 0, /the old data is in/);
    assert.deepEqual(await n3.query(takenOver), asOnMaster);
  });

  test('join adopts a streaming standby without a restart', async () => {
    const source = `host=127.0.0.1 port=${port(n2)} user=pgkeeper passfile=${passfile}-n1`;
    await postgres(
      'pg_basebackup',
      '-d',
      source,
      '-D',
      n4.data,
      '-R',
      '-C',
      '-S',
      'cascade',
      '-N',
      '-c',
      'fast',
    );
    const own = n4.text('postgresql.conf').replace(/^(pg_keeper\.|# (BEGIN|END)).*\n/gm, '');
    ownFile(join(n4.data, 'postgresql.conf'), `${own}port = ${port(n4)}\n`);
    await start(n4);
    const started = await n4.query('select pg_postmaster_start_time()');
    await ends(joinN1(n4), 0, /reload the server/);
    assert.deepEqual(await n4.query('select pg_postmaster_start_time()'), started);
    const streams =
      'select application_name as name, ssl from pg_stat_replication join pg_stat_ssl using (pid) order by 1';
    assert.deepEqual(
      await n1.query(streams),
      ['n2', 'n3', 'n4'].map((name) => ({ name, ssl: true })),
    );
  });
});
