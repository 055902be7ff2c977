/** A joined server admits and refuses the same clients as the master, and is as well protected. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import {
  appendFileSync,
  chownSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import pg from 'pg';
import { saveConfiguration } from '../../../src/process/copy/kept-files.js';
import { runProgram } from '../../../src/process/run-command.js';
import { testStart } from '../../../src/settings/cluster/test-start.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { installation, SetupHost, setupFolder } from '../../support/setup-host.js';

/** PostgreSQL 19 has no RADIUS. */
const ruleWithSecret =
  installation.major >= 19
    ? 'ldap ldapserver=127.0.0.1 ldapbasedn="dc=a,dc=b" ldapbinddn=reader ldapbindpasswd="hunter2,hunter2"'
    : 'radius radiusservers="127.0.0.1,127.0.0.2" radiussecrets="hunter2,hunter2"';

describe("join keeps the meaning of the master's configuration", { concurrency: false }, () => {
  const folder = setupFolder();
  const hosts = ['n1', 'empty', 'debian', 'adopted', 'late', 'named'].map(
    (name) => new SetupHost(folder, name),
  );
  const hostAt = (index: number): SetupHost => hosts[index] as SetupHost;
  const [n1, empty, debian, adopted, late, named] = [
    hostAt(0),
    hostAt(1),
    hostAt(2),
    hostAt(3),
    hostAt(4),
    hostAt(5),
  ];
  const [site, etc, passfile] = [join(folder, 'site'), join(folder, 'etc'), join(folder, 'pgpass')];
  const ports = new Map<SetupHost, number>();
  const port = (host: SetupHost) => String(ports.get(host));
  const { uid, gid } = statSync(folder);

  function write(path: string, text: string, mode = 0o600) {
    for (const one of [dirname(dirname(path)), dirname(path)].filter((one) => !existsSync(one))) {
      mkdirSync(one);
      chownSync(one, uid, gid);
    }
    writeFileSync(path, text, { mode });
    chownSync(path, uid, gid);
  }

  async function postgres(program: string, ...args: string[]) {
    const options = { timeoutMs: 60_000, asOwnerOf: folder };
    const result = await runProgram(join(installation.binDirectory, program), args, options);
    assert.ok(result.ok, result.output);
  }

  async function joins(host: SetupHost, code: number, ...more: string[]): Promise<string> {
    const from = `host=127.0.0.1 port=${port(n1)} passfile=${passfile}`;
    const outcome = await host.setUp('join', '--from', from, '--port', port(host), ...more);
    assert.equal(outcome.code, code, outcome.out + outcome.err);
    return outcome.err;
  }

  function makeCertificates() {
    const openssl = (words: string) =>
      execFileSync('openssl', words.split(' '), { cwd: site, stdio: 'pipe' });
    const request = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes';
    write(join(site, 'index'), '');
    write(
      join(site, 'ca.cnf'),
      '[ca]\ndefault_ca=c\n[c]\ndatabase=index\ndefault_md=sha256\ndefault_crl_days=9\n',
    );
    openssl(`${request} -subj /CN=ca -keyout ca.key -out ca.crt`);
    for (const name of ['server', 'alice', 'revoked'])
      openssl(
        `${request} -subj /O=shop/CN=${name} -CA ca.crt -CAkey ca.key -keyout ${name}.key -out ${name}.crt`,
      );
    for (const action of ['-revoke revoked.crt', '-gencrl -out ca.crl'])
      openssl(`ca -config ca.cnf -cert ca.crt -keyfile ca.key ${action}`);
    for (const name of readdirSync(site)) chownSync(join(site, name), uid, gid);
  }

  /** The role, the client's certificate, and whether the master admits it. */
  const clients: readonly (readonly [string, string | null, boolean])[] = [
    ['former', null, false],
    ['all', null, false],
    ['listed', null, true],
    ['nested', null, true],
    ['outside', null, true],
    ['continued', null, true],
    ['stranger', null, false],
    ['included', null, installation.major >= 16],
    ['mapped', 'alice', true],
    ['mapped', 'revoked', false],
    ['mapped', 'server', false],
  ];

  async function admits(host: SetupHost, user: string, certificate: string | null): Promise<boolean> {
    const file = (ending: string) => readFileSync(join(site, `${certificate}.${ending}`));
    const ssl = certificate !== null && { rejectUnauthorized: false, cert: file('crt'), key: file('key') };
    const client = new pg.Client({
      host: '127.0.0.1',
      port: Number(port(host)),
      database: 'postgres',
      user,
      ssl,
    });
    client.on('error', () => undefined);
    return client.connect().then(
      () => client.end().then(() => true),
      () => false,
    );
  }

  async function actsAsMaster(host: SetupHost, tried = clients) {
    const seen = [];
    for (const [user, certificate] of tried)
      seen.push([user, certificate, await admits(host, user, certificate)]);
    assert.deepEqual(seen, tried);
  }

  async function until(isTrue: () => Promise<boolean>) {
    for (let tries = 0; !(await isTrue()); tries++) {
      assert.ok(tries < 600, 'it never happened');
      await delay(100);
    }
  }

  before(async () => {
    for (const host of hosts) ports.set(host, await freePort('127.0.0.1'));
    const place = ['--host', '127.0.0.1', '--port', port(n1), '--passfile', passfile];
    const made = await n1.setUp('init', ...place, '--async', '--set', 'pg_keeper.http_token_file=token');
    assert.equal(made.code, 0, made.err);
    const roles = [...new Set(clients.map(([user]) => `create role "${user}" login;`))].join('');
    await n1.query(`${roles} create role "Former Staff" role former`);
    await n1.query("alter system set archive_command = 'true --cipher-pass=hunter2'");
    await n1.query("select pg_create_physical_replication_slot('keeps_wal', true)");
    const source = `host=127.0.0.1 port=${port(n1)} user=pgkeeper passfile=${passfile}`;
    await postgres('pg_basebackup', '-d', source, '-D', adopted.data, '-R', '-N', '-c', 'fast');
    await postgres('pg_ctl', 'stop', '-D', n1.data);

    // The master's files are links, or lie outside its data directory. A copy has none of them.
    makeCertificates();
    write(join(n1.data, 'token'), 'a-token-that-is-long-enough\n');
    for (const name of ['postgresql.conf', 'pg_hba.conf']) renameSync(join(n1.data, name), join(site, name));
    for (const name of ['postgresql.conf', 'server.crt', 'server.key', 'ca.crl'])
      symlinkSync(join(site, name), join(n1.data, name));
    appendFileSync(
      join(site, 'postgresql.conf'),
      `hba_file = '${site}/pg_hba.conf'\nident_file = '${site}/pg_ident.conf'\nwork_mem = '7MB'
      ssl = on\nssl_ca_file = '${site}/ca.crt'\nssl_crl_file = 'ca.crl'\nssl_min_protocol_version = 'TLSv1.3'
      app.key = 'hunter2'\npg_keeper.priority = 7\npg_keeper.http_listen = '*:1'\n`,
    );
    const workers = readFileSync(join(site, 'pg_hba.conf'), 'utf8').replace(/^host all all .*\n/gm, '');
    write(
      join(site, 'pg_hba.conf'),
      `${workers}host all +"Former Staff" all reject
host all "all" all reject
host all former,@lists/admins,@../outside all trust
host all \\\n  continued all trust
${installation.major >= 16 ? 'include_dir hba.d\ninclude_if_exists local.conf' : ''}
hostssl all mapped all cert clientname=DN map=people
host all nobody all ${ruleWithSecret}\n`,
    );
    write(join(site, 'lists/admins'), 'listed\n@more\n');
    write(join(site, 'lists/more'), 'nested\n');
    write(join(folder, 'outside'), 'outside\n');
    write(join(site, 'hba.d/a.conf'), 'host all included all trust\n');
    write(
      join(site, 'pg_ident.conf'),
      'people "CN=alice,O=shop" mapped\npeople "CN=revoked,O=shop" mapped\n',
    );
    await postgres('pg_ctl', 'start', '-D', n1.data, '-l', `${n1.data}.server`);
    await actsAsMaster(n1);
  });

  after(async () => {
    for (const host of hosts) await host.remove();
    rmSync(folder, { recursive: true, force: true });
  });

  const settings = `select current_setting('work_mem') as work_mem, current_setting('app.key') as key,
    current_setting('pg_keeper.keepalive_time') as keepalive`;

  test('an empty directory, although the copy leaves out links', async () => {
    assert.match(await joins(empty, 0), /not taken over: .*pg_keeper\.priority/);
    await actsAsMaster(empty);
    assert.deepEqual(await empty.query(settings), await n1.query(settings));
    const withPassword = readdirSync(empty.data).filter(
      (name) => name.includes('.auto.conf') && /password=/.test(readFileSync(join(empty.data, name), 'utf8')),
    );
    assert.deepEqual(withPassword, [], 'a backup would take these files');
    const kept = [...saveConfiguration(empty.data).keys()];
    for (const name of ['lists/admins', 'lists/more', 'token']) assert.ok(kept.includes(name), name);
    appendFileSync(join(empty.data, 'lists/more'), 'stranger\n');
    await empty.query('select pg_reload_conf()');
    await until(() => admits(empty, 'stranger', null));
  });

  test("a replica with Debian's layout, which had rules of its own", async () => {
    const config = `data_directory = '${debian.data}'\nunix_socket_directories = '${folder}'\n`;
    const open = 'local all all peer\nhost all all all trust\n';
    write(join(etc, 'main/postgresql.conf'), config, 0o644);
    for (const name of ['pg_hba.conf', 'local.conf', 'hba.d/own.conf'])
      write(join(etc, 'main', name), open, 0o644);
    const http = `127.0.0.1:${await freePort('127.0.0.1')}`;
    const own = ['--set', `pg_keeper.http_listen=${http}`, '--set', 'restore_command=false hunter2'];
    assert.match(await joins(debian, 0, '-D', join(etc, 'main'), '--replica', ...own), /lack 1 of its lines/);
    await actsAsMaster(debian);
    assert.deepEqual(await debian.query(settings), await n1.query(settings));
    assert.equal(readFileSync(join(etc, 'main/pg_hba.conf.before-pgkeeper'), 'utf8'), open);
    const readable = readdirSync(etc, { recursive: true, encoding: 'utf8' })
      .map((name) => join(etc, name))
      .filter((path) => statSync(path).isFile() && (statSync(path).mode & 0o077) !== 0);
    assert.ok(readable.includes(join(etc, 'main/postgresql.conf')));
    for (const path of readable) assert.doesNotMatch(readFileSync(path, 'utf8'), /hunter2/, path);
    debian.startWorker();
    const status = () =>
      fetch(`http://${http}/status`).then(
        ({ status }) => status,
        () => null,
      );
    await until(async () => (await status()) !== null);
    assert.equal(await status(), 401);
    await debian.remove();
  });

  test('an adopted standby, which was copied before the master had its rules', async () => {
    appendFileSync(
      join(adopted.data, 'postgresql.conf'),
      `port = ${port(adopted)}\npg_keeper.node_name = 'adopted'\n`,
    );
    write(join(adopted.data, 'pg_hba.conf'), `host all all all trust\n${adopted.text('pg_hba.conf')}`);
    await postgres('pg_ctl', 'start', '-D', adopted.data, '-l', `${adopted.data}.server`);
    assert.ok(await admits(adopted, 'stranger', null));
    assert.match(await joins(adopted, 0), /not taken over: .*work_mem/);
    await actsAsMaster(adopted);
    assert.deepEqual(await adopted.query('show ssl_min_protocol_version'), [
      { ssl_min_protocol_version: 'TLSv1.3' },
    ]);
    assert.equal(adopted.text('token'), n1.text('token'));
  });

  test('check names a rule that a standby lacks, without its password', async () => {
    write(join(empty.data, 'pg_hba.conf'), empty.text('pg_hba.conf').replace('hunter2', 'another'));
    const { out, err } = await n1.run([
      'check',
      '-d',
      `host=127.0.0.1 port=${port(n1)} user=pgkeeper dbname=postgres passfile=${passfile}`,
    ]);
    assert.match(out, /(radiussecrets|ldapbindpasswd)=\*{8}/, err);
    assert.doesNotMatch(out + err, /hunter2/);
  });

  test('join refuses rules that it cannot keep, and names a missing token', async () => {
    const dry = (code: number) => joins(late, code, '--dry-run');
    const rules = readFileSync(join(site, 'pg_hba.conf'), 'utf8');
    write(join(site, 'pg_hba.conf'), `${rules}nonsense\n`);
    assert.match(await dry(4), /has an error in line \d+/);
    write(join(site, 'pg_hba.conf'), rules);
    renameSync(join(site, 'ca.crt'), join(site, 'gone.crt'));
    assert.match(await dry(4), /checks the certificates of clients, and this host lacks \S+ca\.crt/);
    renameSync(join(site, 'gone.crt'), join(site, 'ca.crt'));
    rmSync(join(n1.data, 'token'));
    assert.match(await dry(0), /lacks token, so the HTTP listener stays closed/);
  });

  test('pg_hosts.conf comes along with its files, which are kept and tried', {
    skip: installation.major < 19,
  }, async () => {
    for (const ending of ['crt', 'key']) {
      rmSync(join(n1.data, `server.${ending}`));
      write(join(n1.data, `tls/by-name-${ending}`), readFileSync(join(site, `server.${ending}`), 'utf8'));
    }
    const entry = (roots: string): string => `* tls/by-name-crt "${n1.data}/tls/by-name-key" "${roots}"\n`;
    write(join(n1.data, 'pg_hosts.conf'), `include "${site}/hosts"\n`);
    write(join(site, 'hosts'), entry(join(site, 'gone.crt')));
    await n1.query('alter system set ssl_sni = on');
    assert.match(await joins(named, 4), /lacks \S+gone\.crt, which the master's pg_hosts\.conf names/);
    write(join(site, 'hosts'), entry(join(site, 'ca.crt')));
    await joins(named, 0);
    await actsAsMaster(named);
    assert.doesNotMatch(named.text('pg_hosts.conf'), new RegExp(n1.data));
    const kept = [...saveConfiguration(named.data).keys()];
    for (const name of ['pg_hosts.conf', 'tls/by-name-crt', 'tls/by-name-key'])
      assert.ok(kept.includes(name), name);

    const trial = {
      postgres: join(installation.binDirectory, 'postgres'),
      major: installation.major,
      dataDirectory: named.data,
      values: new Map(Object.entries({ ssl: 'on', ssl_sni: 'on' })),
      changed: ['ssl_sni'],
    };
    assert.deepEqual(await testStart(trial), []);
    rmSync(join(named.data, 'tls/by-name-key'));
    assert.match((await testStart(trial)).join(), /would not start.*by-name-key/);
    await n1.query('alter system reset ssl_sni');
    for (const name of ['server.crt', 'server.key']) symlinkSync(join(site, name), join(n1.data, name));
  });

  if (installation.major >= 15)
    test('a role that may not read the files takes only the rules that the view shows in full', async () => {
      await n1.query('revoke pg_read_server_files from pgkeeper; drop role "all"');
      assert.match(await joins(late, 4), /GRANT pg_read_server_files TO "pgkeeper"/);
      const rules = readFileSync(join(site, 'pg_hba.conf'), 'utf8');
      write(join(site, 'pg_hba.conf'), rules.replace(/^.*( cert | radius | ldap |"all").*\n/gm, ''));
      // This time the copy has postgresql.conf, but not the link that it includes.
      rmSync(join(n1.data, 'postgresql.conf'));
      symlinkSync(join(site, 'postgresql.conf'), join(n1.data, 'site.conf'));
      write(join(n1.data, 'postgresql.conf'), `hba_file = '${site}/pg_hba.conf'\ninclude 'site.conf'\n`);
      assert.match(await joins(late, 0), /come from pg_hba_file_rules[\s\S]*lacks site\.conf/);
      await actsAsMaster(
        late,
        clients.filter(([user]) => user !== 'mapped' && user !== 'all'),
      );
      assert.deepEqual(await late.query(settings), await n1.query(settings));
      assert.deepEqual(await late.query('show hba_file'), [{ hba_file: join(late.data, 'pg_hba.conf') }]);
    });
});
