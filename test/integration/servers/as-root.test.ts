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
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { changeConfiguration, createFile } from '../../../src/process/configuration-change.js';
import { ownerOfServers } from '../../../src/process/default-owner.js';
import { runHook } from '../../../src/process/hook.js';
import { loadSettings } from '../../../src/settings/load.js';
import type { SettingEntry } from '../../../src/settings/sources.js';
import { succeedsAs } from '../../../src/setup/host/owner.js';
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
    assert.throws(() => changeConfiguration(join(data, 'postgresql.auto.conf'), {}), { code: 'EACCES' });
    createFile(join(data, 'standby.signal'));
    assertUntouched(file);
  });

  test("no link and no data_directory of the owner leads root into a folder of root's", async () => {
    const file = ofRoot('system');
    const from = ['--from', `host=127.0.0.1 port=${port}`];
    ofOwner('half', null);
    ofOwner('half/pgkeeper-initdb-done', { linkTo: dirname(file) });
    for (const data of [join(folder, 'half'), ofOwner('away', { linkTo: dirname(file) })])
      for (const args of [init(data), ['clone', '-D', data, '--name', 'n2', ...from]])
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
