/** Shared rules on one server whose pg_hba.conf lies outside its data directory, as on Debian. */
import assert from 'node:assert/strict';
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import pg from 'pg';
import { readRules } from '../../../src/host/machine/hba-rules.js';
import { reloadServer } from '../../../src/postgres/registry/cluster-settings.js';
import { readHbaServer, storeRules } from '../../../src/postgres/registry/hba.js';
import { overridingLocation, readHbaFile, replaceHbaFile } from '../../../src/settings/hba/hba-file.js';
import type { HbaVerdict } from '../../../src/settings/hba/report.js';
import { withSharedBlock } from '../../../src/settings/hba/shared-block.js';
import { validateRules } from '../../../src/settings/hba/validate.js';
import { installation, RegistryServers } from '../../support/registry-servers.js';

const servers = new RegistryServers();
let client: pg.Client;
let path = '';

before(async () => {
  await servers.create(['n1']);
  const { master } = servers;
  path = join(master.folder, 'pg_hba.conf');
  await master.changeSettings({ hba_file: path });
  await master.stop();
  renameSync(join(master.dataDirectory, 'pg_hba.conf'), path);
  await master.start();
  await servers.add('n1', master.conninfo());
  client = await master.connect();
});
after(async () => {
  await client.end();
  await servers.remove();
});

async function verdictOn(text: string, hasTls = false): Promise<HbaVerdict> {
  const server = { ...(await readHbaServer(client)), hasTls };
  const file = await readHbaFile(client, server.hbaFile);
  const postgres = join(installation.binDirectory, 'postgres');
  return validateRules(text, {
    name: 'n1',
    client,
    server,
    file,
    postgres,
    dataDirectory: servers.master.dataDirectory,
  });
}

async function write(text: string): Promise<void> {
  const file = await readHbaFile(client, path);
  const setAt = await storeRules(client, 'current', Buffer.from(text));
  await replaceHbaFile(client, file, withSharedBlock(file.text, { text, setAt }));
  await reloadServer(client);
}

test("the server's program names each bad line", async () => {
  const { problems } = await verdictOn(
    'local all \\\n app trust\nhost all app 10.0.0.0/33 md5\nlocal all app md5 map=a\nhost all',
  );
  assert.deepEqual(
    problems.map((text) => text.split(':')[0]),
    ['line 3', 'line 4', 'line 5'],
    problems.join('\n'),
  );
  const tls = 'hostssl all app all cert';
  assert.match((await verdictOn(tls)).problems.join(), /^line 1: hostssl record cannot match/);
  assert.deepEqual(await verdictOn(tls, true), { problems: [], lockouts: [], warnings: [] });
});

test('no message about a bad line has its password', async () => {
  const ldap = 'host all app all ldap ldapserver=localhost ldapbasedn=x';
  const lines = [
    `${ldap} ldapbindpasswd=my hunter2`,
    `${ldap} ldapbindpasswd=my,hunter2=x`,
    'host all app all ldapbindpasswd=hunter2',
    'host all app all radius radiusservers=127.0.0.1 radiussecrets="hunter2,,"',
  ];
  const { problems } = await verdictOn(lines.join('\n'));
  assert.equal(problems.length, lines.length, problems.join('\n'));
  assert.doesNotMatch(problems.join(), /hunter2/);
});

test("a rule for a group or for this host can be a lockout, and one for the superuser's socket is a warning", async () => {
  await client.query('create role staff; create role inner_staff in role staff');
  const rule = 'host all +staff samehost reject';
  assert.deepEqual((await verdictOn(rule)).lockouts, []);
  await client.query('grant inner_staff to postgres');
  assert.match(
    (await verdictOn(rule)).lockouts.join(),
    /would reject the login of postgres to the database postgres/,
  );
  assert.match(
    (await verdictOn('local all all md5')).warnings.join(),
    /postgres by the Unix socket from trust to md5/,
  );
});

test('every connected role that the rules lock out is named, also beyond the list of logins', async () => {
  const roles = [...'abcdefghijkl'].map((letter) => `app_${letter}`);
  await client.query([...roles, 'kept'].map((role) => `create role ${role} login`).join('; '));
  const sessions = [...roles, 'kept'].map(
    (user) => new pg.Client({ host: client.host, port: client.port, user, database: 'postgres' }),
  );
  try {
    await Promise.all(sessions.map((session) => session.connect()));
    const { lockouts, warnings } = await verdictOn(`host all ${roles.join(',')} all reject`);
    assert.deepEqual(lockouts, []);
    assert.equal(warnings[0], `these rules lock out roles that are connected now: ${roles.join(', ')}`);
    assert.equal(warnings.at(-1), 'and 2 more');
  } finally {
    await Promise.all(sessions.map((session) => session.end()));
  }
});

test('written rules decide a login, and a node that joins does not take them for own lines', async () => {
  const { own } = await readRules(client);
  await write('host all stranger 127.0.0.1 255.0.0.0 reject\nlocal "a b",c stranger ident');
  await assert.rejects(servers.master.query('select', [], 'stranger'), /pg_hba.conf rejects connection/);
  assert.equal(overridingLocation(await readHbaFile(client, path)), null);
  const withoutLines = (rules: readonly object[]): readonly object[] =>
    rules.map((rule) => ({ ...rule, line: 0 }));
  assert.deepEqual(withoutLines((await readRules(client)).own), withoutLines(own));
});

test('a file in which pg_hba_file_rules finds an error is restored', async () => {
  const text = readFileSync(path, 'utf8');
  await assert.rejects(write('nonsense'), /the server would not load line 2 of its pg_hba.conf/);
  assert.equal(readFileSync(path, 'utf8'), text);
});

if (installation.major >= 16)
  test("the node's own lines may be in an included file", async () => {
    const included = join(servers.master.folder, 'more.conf');
    writeFileSync(included, '\n\n\n\nhost all stranger all trust\n');
    writeFileSync(path, `include more.conf\n${readFileSync(path, 'utf8')}`);
    assert.equal(overridingLocation(await readHbaFile(client, path)), `line 5 of ${included}`);
  });
