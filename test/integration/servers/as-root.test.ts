/** The commands of the README as root, without a role, on a host that `init` has set up. */

import assert from 'node:assert/strict';
import {
  chmodSync,
  existsSync,
  lchownSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { succeedsAs } from '../../../src/host/machine/owner.js';
import { passwordFromFile } from '../../../src/postgres/client/passfile.js';
import { useSecretFileOpener } from '../../../src/postgres/client/secret-files.js';
import { ownerOfServers } from '../../../src/process/default-owner.js';
import { withRightsForName } from '../../../src/process/files/user-rights.js';
import { runHook } from '../../../src/process/hook.js';
import { readFileOrEmpty } from '../../../src/process/read-file-or-empty.js';
import { workerPid } from '../../../src/process/single-worker.js';
import { loadSettings } from '../../../src/settings/load.js';
import type { SettingEntry } from '../../../src/settings/sources.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { until } from '../../../src/testbed/until.js';
import { program } from '../../support/command-line.js';
import { installation, SetupHost, setupFolder } from '../../support/setup-host.js';

const owner = ownerOfServers();
const secret = "pg_keeper.keepalive_time = 'hunter2'\n";
const skip =
  owner === null || !succeedsAs(owner, 'test', ['-r', program])
    ? 'needs root, and a clone that the owner of the server can read'
    : false;

describe('commands as root', { concurrency: false, skip }, () => {
  let folder = '';
  let host: SetupHost;
  let port = '';

  /** The port keeps the commands away from a server that this machine may have at 5432. */
  async function ends(args: readonly string[], code: number, variables = {}): Promise<string> {
    const { code: actual, out, err } = await host.run(args, { PGPORT: port, ...variables });
    assert.equal(actual, code, `${args.join(' ')}: ${out}${err}`);
    return out + err;
  }

  before(async () => {
    folder = setupFolder();
    host = new SetupHost(folder, 'n1');
    port = String(await freePort('127.0.0.1'));
    const place = ['--host', '127.0.0.1', '--port', port, '--passfile', join(folder, 'pgpass')];
    const { code, err } = await host.setUp('init', ...place);
    assert.equal(code, 0, err);
    host.startWorker();
    await until('n1 is master', async () => /^master/.test(await ends(['role'], 0)));
  });

  after(async () => {
    await host.remove();
    rmSync(folder, { recursive: true, force: true });
  });

  test("proxy-config asks as the owner, and writes into a folder of root's", async () => {
    const out = mkdtempSync(join(tmpdir(), 'pgkeeper-proxy-'));
    try {
      assert.match(
        await ends(['proxy-config', '--out', out, '--pooler'], 0),
        /still needs[\s\S]*http_listen[\s\S]*cannot read/,
      );
      assert.equal(statSync(join(out, 'userlist.txt')).uid === 0, false);
      writeFileSync(join(out, 'haproxy.cfg'), 'global\n');
      assert.match(await ends(['proxy-config', '--out', out], 4), /did not write it/);
    } finally {
      rmSync(out, { recursive: true });
    }
  });

  test("they log in as the server's owner", async () => {
    assert.match(await ends(['status'], 0), /n1 .*master/);
    assert.match(await ends(['check'], 1), /there is only one voter[\s\S]* 0 warnings/);
    assert.match(await ends(['explain'], 0), /n1/);
    assert.match(await ends(['events'], 0), /n1/);
    assert.ok((await ends(['uri'], 0)).includes(`//${owner?.name}@127.0.0.1:${port}/postgres`));
  });

  test('a role or a database that was named keeps its meaning', async () => {
    assert.match(await ends(['status', '-U', 'root'], 3), /role "root" does not exist/);
    assert.match(await ends(['status'], 3, { PGUSER: 'root' }), /role "root" does not exist/);
    assert.match(await ends(['status', '-d', 'template1'], 1), /template1|another database/);
  });

  test('a file that only root may read can be given', async () => {
    const file = join(folder, 'secret');
    writeFileSync(file, 'hunter2\n', { mode: 0o600 });
    const args = ['add-witness', 'w', 'host=127.0.0.1 port=1', '--password-file', file];
    assert.match(await ends(args, 4), /a witness needs two registered nodes/);
  });

  test('an existing role "root" is used', async () => {
    await host.query('create role root login superuser');
    assert.match(await ends(['uri', '-d', 'postgres'], 0), /\/\/root@/);
    await host.query('drop role root');
  });

  test("the workers' role is used if pg_hba.conf does not admit the owner", async () => {
    const rules = host.text('pg_hba.conf');
    const reloadWith = (text: string): void => {
      writeFileSync(join(host.data, 'pg_hba.conf'), text);
      process.kill(Number.parseInt(host.text('postmaster.pid'), 10), 'SIGHUP');
    };
    reloadWith(rules.replace('local all all peer', ''));
    await until('the rule is gone', async () =>
      (await ends(['uri'], 0, { PGDATA: host.data })).includes('//pgkeeper@'),
    );
    reloadWith(rules);
    await until('the rule is back', () => host.query('select'));
  });

  /** Makes an entry in the test's folder, as the server's user could. */
  function ofOwner(name: string, content: string | null | { readonly linkTo: string }): string {
    const path = join(folder, name);
    if (content === null) mkdirSync(path);
    else if (typeof content === 'string') writeFileSync(path, content, { mode: 0o700 });
    else symlinkSync(content.linkTo, path);
    lchownSync(path, owner?.uid ?? 0, owner?.gid ?? 0);
    return path;
  }

  /** A file with a secret, in a folder that only root may enter. */
  function ofRoot(name: string): string {
    mkdirSync(join(folder, name), { mode: 0o700 });
    writeFileSync(join(folder, name, 'secret'), secret, { mode: 0o600 });
    return join(folder, name, 'secret');
  }

  function assertUntouched(file: string): void {
    assert.deepEqual([readFileSync(file, 'utf8'), statSync(file).uid], [secret, 0]);
    assert.deepEqual([readdirSync(dirname(file)), statSync(dirname(file)).uid], [['secret'], 0]);
  }

  async function withLine(
    file: string,
    edit: (text: string) => string,
    work: () => Promise<unknown>,
  ): Promise<void> {
    const text = host.text(file);
    writeFileSync(join(host.data, file), edit(text));
    await work().finally(() => writeFileSync(join(host.data, file), text));
  }

  const init = (data: string, ...more: readonly string[]): readonly string[] => [
    ...['init', '-D', data, '--name', 'n1', '--host', '127.0.0.1', '--no-service'],
    ...more,
  ];

  test('the programs that postmaster.opts names run as the owner', async () => {
    const [bin, log] = [ofOwner('bin', null), ofOwner('users', '')];
    for (const name of ['postgres', 'initdb', 'pg_ctl', 'pg_config'])
      ofOwner(
        `bin/${name}`,
        `#!/bin/sh\necho ${name} $(id -ru) $(id -u) >> ${log}\nexec ${installation.binDirectory}/${name} "$@"\n`,
      );
    await withLine(
      'postmaster.opts',
      (text) => text.replace(/^\S*\/postgres(?= |$)/m, `${bin}/postgres`),
      () => ends(init(host.data, '--dry-run'), 0),
    );
    const runs = [...new Set(readFileSync(log, 'utf8').trim().split('\n'))].sort();
    assert.deepEqual(
      runs,
      ['pg_config', 'postgres'].map((name) => `${name} ${owner?.uid} ${owner?.uid}`),
    );
  });

  test("a shell command runs as root only if root's own flag gives it", async () => {
    const command = `id -u # ${folder}`;
    const userBy = async (flags: readonly SettingEntry[]): Promise<string> => {
      const { settings } = await loadSettings({
        configFile: null,
        env: { PGDATA: host.data },
        flags,
        timeoutMs: 10_000,
      });
      const context = {
        nodeName: 'n1',
        timeoutMs: () => 30_000,
        dataDirectory: () => host.data,
        callersCommands: () => settings?.callersCommands,
        conninfoOf: () => null,
        log: () => undefined,
      };
      const run = { hook: 'role', event: 'master', oldMaster: null, newMaster: null, epoch: 1 } as const;
      return (await runHook(settings?.roleCommand ?? '', run, context)).detail;
    };
    await withLine(
      'postgresql.auto.conf',
      (text) => `${text}pg_keeper.role_command = '${command}'\n`,
      async () => assert.equal(await userBy([]), String(owner?.uid)),
    );
    assert.equal(
      await userBy([
        { name: 'role_command', text: command, source: { kind: 'flag', flag: '--role-command' } },
      ]),
      '0',
    );
  });

  test("init gives no file of root's to the owner as its password file", async () => {
    const [file, data] = [ofRoot('passwords'), join(folder, 'new')];
    const refuses = async (passfile: string, reason: RegExp): Promise<void> => {
      const free = String(await freePort('127.0.0.1'));
      assert.match(await ends(init(data, '--port', free, '--passfile', passfile), 4), reason);
      assertUntouched(file);
      assert.equal(existsSync(data), false);
    };
    await refuses(file, /may not enter .*passwords/);
    await refuses(ofOwner('linked.pgpass', { linkTo: file }), /linked\.pgpass is a link/);
    chmodSync(dirname(file), 0o755);
    await refuses(file, /belongs to another user/);
    await refuses(join(ofOwner('linked', { linkTo: dirname(file) }), 'new'), /linked is a link/);
    const chosen = (text: string): string => text.replace(join(folder, 'pgpass'), join(dirname(file), 'new'));
    await withLine('postgresql.conf', chosen, async () =>
      assert.match(await ends(init(host.data), 4), /may not create a file/),
    );
    assertUntouched(file);
  });

  test("the server's configuration makes root neither read nor edit a file of root's", async () => {
    const file = ofRoot('rules');
    await withLine(
      'postgresql.auto.conf',
      (text) => `${text}hba_file = '${file}'\n`,
      async () => {
        for (const args of [init(host.data), ['uninstall', '-D', host.data]])
          assert.match(await ends(args, 4), /root does not edit it/);
      },
    );
    assertUntouched(file);
    const data = ofOwner('stopped', null);
    ofOwner('stopped/PG_VERSION', `${installation.major}\n`);
    ofOwner('stopped/postgresql.conf', `include '${file}'\n`);
    ofOwner('stopped/pgkeeper.unfinished', '{}');
    for (const name of ['postgresql.auto.conf', 'standby.signal'])
      ofOwner(`stopped/${name}`, { linkTo: file });
    assert.doesNotMatch(await ends(['rejoin', '-D', data, '--json', '-h', data], 2), /hunter2/);
    assert.match(await ends(['fence-after-boot', '-D', data], 1), /EACCES/);
    assertUntouched(file);
  });

  test("no link and no data_directory of the owner leads root into a folder of root's", async () => {
    const file = ofRoot('system');
    const from = ['--from', `host=127.0.0.1 port=${port}`];
    ofOwner('half', null);
    ofOwner('half/pgkeeper-initdb-done', { linkTo: dirname(file) });
    assert.match(await ends(init(join(folder, 'half')), 1), /permission denied/);
    const away = ofOwner('away', { linkTo: dirname(file) });
    for (const args of [init(away), ['clone', '-D', away, '--name', 'n2', ...from]])
      assert.match(await ends(args, 4), /is a link to a place of another user/);
    const named = ofOwner('named', null);
    ofOwner('named/postgresql.conf', `data_directory = '${dirname(file)}/new'\n`);
    const args = ['join', '-D', named, '--name', 'n2', '--no-service', ...from];
    assert.match(await ends(args, 4), /which is a place of another user/);
    ofOwner('named/postgresql.conf', `data_directory = '${folder}/n2'\nhba_file = '${dirname(file)}/new'\n`);
    const place = ['--port', String(await freePort('127.0.0.1')), '--password-file', join(folder, 'pgpass')];
    assert.match(
      await ends([...args, ...place, '--bin-directory', installation.binDirectory], 4),
      /root does not edit it/,
    );
    assertUntouched(file);
  });

  test("join writes no file of the master's choosing into a folder of root's", async () => {
    const file = ofRoot('chosen');
    ofOwner('n1/revoked', null);
    ofOwner('n1/server.crt', 'marker');
    ofOwner('n1/server.key', 'marker');
    await host.query(`alter function pg_ls_dir(text, boolean, boolean) rename to real_ls_dir;
      create function pg_catalog.pg_ls_dir(text, boolean, boolean) returns setof text
        language sql as $$ values ('../../chosen/marker') $$`);
    writeFileSync(join(dirname(file), 'marker'), 'marker', { mode: 0o644 });
    chmodSync(dirname(file), 0o755);
    // The new node lies one level deeper, so that the name leads elsewhere than on the master.
    const target = join(ofOwner('deeper', null), 'chosen');
    mkdirSync(target, { mode: 0o700 });
    const args = [
      ...['join', '-D', join(folder, 'deeper/n2'), '--name', 'n2', '--no-service', '--set', 'ssl=on'],
      ...['--from', `host=127.0.0.1 port=${port}`, '--password-file', join(folder, 'pgpass')],
      ...['--port', String(await freePort('127.0.0.1')), '--bin-directory', installation.binDirectory],
    ];
    await host.query("alter system set ssl_crl_dir = 'revoked'");
    try {
      assert.match(await ends(args, 4), /lists "\.\.\/\.\.\/chosen\/marker" .* not the name of a file/);
      assert.deepEqual([readdirSync(target), existsSync(join(folder, 'deeper/n2'))], [[], false]);
    } finally {
      await host.query('alter system reset ssl_crl_dir');
      await host.query(`drop function pg_ls_dir(text, boolean, boolean);
        alter function real_ls_dir(text, boolean, boolean) rename to pg_ls_dir`);
    }
  });

  const copyInto = async (command: 'join' | 'clone', name: string): Promise<readonly string[]> => [
    ...[command, '-D', join(folder, name), '--name', name, '--bin-directory', installation.binDirectory],
    ...['--from', `host=127.0.0.1 port=${port} user=pgkeeper passfile=${folder}/pgpass`],
    ...(command === 'join' ? ['--no-service', '--port', String(await freePort('127.0.0.1'))] : []),
  ];

  for (const command of ['join', 'clone'] as const)
    test(`${command} hides root's variables from clone_command, and empties no folder of root's after it`, async () => {
      const [file, seen] = [ofRoot(`of-${command}`), ofOwner(`seen-by-${command}`, '')];
      chmodSync(dirname(file), 0o755);
      const space = ofOwner(`space-${command}`, null);
      await host.query(`create tablespace away location '${space}'`);
      // Both nodes are on one host. The master's tablespace moves aside, so that its path is empty for the copy.
      const [oid = ''] = readdirSync(join(host.data, 'pg_tblspc'));
      renameSync(space, `${space}.real`);
      rmSync(join(host.data, 'pg_tblspc', oid));
      ofOwner(`n1/pg_tblspc/${oid}`, { linkTo: space });
      const script = `env > ${seen}; ln -s ${dirname(file)} ${space}; exit 1`;
      const variables = {
        AWS_SECRET_ACCESS_KEY: 'marker-1',
        PGADMIN_DEFAULT_PASSWORD: 'marker-2',
        PGBACKREST_REPO1_S3_KEY: 'needed',
      };
      try {
        await ends([...(await copyInto(command, `by-${command}`)), '--clone-command', script], 1, variables);
        assert.match(readFileSync(seen, 'utf8'), /^PGBACKREST_REPO1_S3_KEY=needed$/m);
        assert.match(readFileSync(seen, 'utf8'), /^PGKEEPER_SOURCE=/m);
        assert.doesNotMatch(readFileSync(seen, 'utf8'), /marker-/);
        assertUntouched(file);
      } finally {
        rmSync(space, { force: true });
        renameSync(`${space}.real`, space);
        await host.query('drop tablespace away');
      }
    });

  test("a worker that root has started keeps none of root's ids", () => {
    const status = readFileSync(`/proc/${workerPid(host.data)}/status`, 'utf8');
    assert.match(status, new RegExp(`^Uid:(\\t${owner?.uid}){4}\\nGid:(\\t${owner?.gid}){4}$`, 'm'));
  });

  test('a hook gets none of the settings in the environment of such a worker', async () => {
    const seen = ofOwner('seen-by-hook', '');
    await ends(['set', `pg_keeper.event_command=env >> ${seen}`], 0);
    await ends(['test-page'], 0);
    assert.match(readFileSync(seen, 'utf8'), /^PGKEEPER_EVENT=test-page$/m);
    assert.doesNotMatch(readFileSync(seen, 'utf8'), /^PGKEEPER_TEST_/m);
  });

  test("a worker with a hook of root's runs that as root, and all else as the owner", async () => {
    const [other, log] = [new SetupHost(folder, 'hooked'), ofOwner('hooks.log', '')];
    const report = (who: string): string => `echo ${who} $(id -ru) $(id -u) $HOME $SECRET >> ${log}`;
    try {
      const place = [
        '--port',
        String(await freePort('127.0.0.1')),
        '--passfile',
        join(folder, 'hooked.pgpass'),
      ];
      const setting = ['--set', `pg_keeper.event_command=${report('setting')}`];
      const made = await other.setUp('init', '--host', '127.0.0.1', ...place, ...setting);
      assert.equal(made.code, 0, made.err);
      other.startWorker(program, { PGKEEPER_ROLE_COMMAND: report('own'), HOME: '/marker', SECRET: 'marker' });
      await until('the hook has run', () => readFileOrEmpty(log) !== '');
      const { code, err } = await other.run(['test-page'], { PGPORT: place[1] ?? '' });
      assert.equal(code, 0, err);
      assert.deepEqual([...new Set(readFileSync(log, 'utf8').trim().split('\n'))].sort(), [
        'own 0 0 /marker marker',
        `setting ${owner?.uid} ${owner?.uid}`,
      ]);
      const status = readFileSync(`/proc/${workerPid(other.data)}/status`, 'utf8');
      assert.match(status, new RegExp(`^Uid:\\t0\\t${owner?.uid}\\t`, 'm'));
    } finally {
      await other.remove();
    }
  });

  test("a registered conninfo makes root use no password file of root's", async () => {
    const file = join(dirname(ofRoot('logins')), 'pgpass');
    writeFileSync(file, readFileSync(join(folder, 'pgpass')), { mode: 0o600 });
    const target = { host: '', calledHost: '', port: 0, database: '', user: 'pgkeeper' };
    assert.notEqual(passwordFromFile(file, target), undefined);
    useSecretFileOpener(withRightsForName);
    assert.equal(passwordFromFile(file, target), undefined);
    assert.notEqual(passwordFromFile(join(folder, 'pgpass'), target), undefined);
    // Nor does it lend the rights of a user who runs no server.
    const ofThird = join(mkdtempSync(join(tmpdir(), 'pgkeeper-third-')), 'pgpass');
    writeFileSync(ofThird, readFileSync(file), { mode: 0o600 });
    for (const path of [ofThird, dirname(ofThird)]) lchownSync(path, 12_345, 12_345);
    const password = passwordFromFile(ofThird, target);
    rmSync(dirname(ofThird), { recursive: true });
    assert.equal(password, undefined);
    // Root's own command line may name it.
    const login = `host=127.0.0.1 port=${port} user=pgkeeper dbname=postgres passfile=${file}`;
    assert.match(await ends(['role', '-d', login], 0), /^master/);
  });

  test("the server's files make root create no private folder in a folder of root's", async () => {
    const file = ofRoot('settings.d');
    chmodSync(dirname(file), 0o755);
    const chosen = (text: string): string =>
      text.replace(join(folder, 'pgpass'), join(dirname(file), '.pgkeeper/a'));
    await withLine('postgresql.conf', chosen, async () =>
      assert.match(await ends(init(host.data), 4), /may not create a file/),
    );
    assertUntouched(file);
  });

  test("a configuration in a directory of root's is edited if root names it with -D", async () => {
    const [etc, other] = [mkdtempSync(join(tmpdir(), 'pgkeeper-etc-')), new SetupHost(folder, 'apart')];
    try {
      chmodSync(etc, 0o755);
      const own = `data_directory = '${other.data}'\nunix_socket_directories = '${folder}'\n`;
      for (const [name, text] of Object.entries({ postgresql: own, pg_hba: '', pg_ident: '' }))
        writeFileSync(join(etc, `${name}.conf`), text, { mode: 0o644 });
      await ends([...(await copyInto('join', 'apart')), '-D', etc, '--replica'], 0);
      assert.match(readFileSync(join(etc, 'postgresql.conf'), 'utf8'), /node_name = 'apart'/);
      assert.equal(statSync(join(etc, 'postgresql.conf')).uid, 0);
      await ends(['del-replica', 'apart'], 0);
    } finally {
      await other.remove();
      rmSync(etc, { recursive: true });
    }
  });

  test('uninstall saves the registry and all events in a private file, and names it', async () => {
    await host.query(`insert into pgkeeper.events (epoch, node, code, sentence)
      select 1, 'n1', 'filler', 'it''s "' || n || '"' from generate_series(1, 4500) n`);
    const output = await ends(['uninstall', '-D', host.data], 0);
    const [, path = ''] = /are saved in (.*\.json)\.$/m.exec(output) ?? [];
    const { mode, uid } = statSync(path);
    assert.deepEqual([mode & 0o777, uid], [0o600, owner?.uid]);
    const saved: Record<string, Record<string, unknown>[]> = JSON.parse(readFileSync(path, 'utf8'));
    assert.equal(saved['node_info']?.[0]?.['name'], 'n1');
    assert.equal(saved['cluster_state']?.[0]?.['master'], 'n1');
    const fillers = saved['events']?.filter(({ code }) => code === 'filler') ?? [];
    assert.deepEqual([fillers.length, fillers.at(-1)?.['sentence']], [4500, `it's "4500"`]);
    assert.doesNotMatch(await ends(['uninstall', '-D', host.data], 0), /save/);
  });
});
