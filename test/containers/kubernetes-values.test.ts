/** The Helm chart on a real kubelet: upgrades, scaling, reinstallation, TLS, backups, a user's Secret, lost volumes. */
import assert from 'node:assert/strict';
import { mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { until } from '../../src/testbed/until.js';
import { makeCertificates } from '../support/certificates.js';
import { Kubernetes } from '../support/kubernetes.js';
import { whileWriting } from '../support/kubernetes-client.js';
import { namespace, Release } from '../support/kubernetes-release.js';

let kubernetes: Kubernetes;
let db: Release;
/** The release with the user's own Secret. */
let own: Release;

const backup = { enabled: true, existingClaim: 'backups', every: '1m' };

before(async () => {
  kubernetes = await Kubernetes.start();
  await kubernetes.addNamespace(namespace);
  await kubernetes.addVolumes(8);
  await kubernetes.addVolumes(1, 'ReadWriteMany');
  db = new Release(kubernetes, 'db');
  own = new Release(kubernetes, 'own');
  const spec = { accessModes: ['ReadWriteMany'], resources: { requests: { storage: '10Gi' } } };
  await db.apply({ apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata: { name: 'backups' }, spec });
  await db.helm('install', {
    auth: { database: 'orders' },
    initScripts: { 'first.sql': 'create table notes as select 1 as id' },
    settings: { work_mem: '7MB' },
    // The image has no such user, as on OpenShift.
    podSecurityContext: { runAsUser: 100_123, runAsGroup: 0, fsGroup: 100_123 },
  });
});
after(() => kubernetes?.box.stop());

const uids = async (): Promise<readonly string[]> => (await db.pods()).map(({ metadata }) => metadata.uid);
const notes = (release: Release): Promise<string> =>
  release.sql("select string_agg(id::text, ' ' order by id) from notes", 'dbname=orders');

test('wrong values are refused, with the reason', async () => {
  for (const [values, reason] of [
    [{ replicas: 2 }, /replicas/],
    [{ replica: 5 }, /replica/],
    [{ settings: { work_mem: '1MB\nfsync = off' } }, /work_mem/],
    [{ settings: { port: 5433 } }, /The chart sets port itself/],
    [{ tls: { required: true } }, /Set tls.existingSecret/],
    [{ backup: { enabled: true } }, /need a repository/],
    [{ backup, restore: { stanza: db.name } }, /would archive into the stanza that it restores from/],
    [{ backup: { options: { 'repo1-cipher-pass': 'x' } } }, /PGBACKREST_REPO1_CIPHER_PASS/],
    [{ settings: { 'pg_keeper.http_cert_file': 'x' } }, /The chart sets pg_keeper.http_cert_file itself/],
  ] as const) {
    const { status, stderr } = await db.tryHelm('upgrade', values);
    assert.equal(status, 1);
    assert.match(stderr, reason);
  }
});

test('settings and client rules change without a new pod, and the passwords stay', async () => {
  assert.equal(await notes(db), '1');
  assert.equal(await db.sql('show work_mem'), '7MB');
  const [pods, password] = [await uids(), db.password];
  const settings = { work_mem: '9MB', vacuum_freeze_min_age: 40_000_000, 'shop.motto': "it's a \\" };
  await db.helm('upgrade', { settings, hba: ['host template1 all all reject'] });
  assert.equal(db.password, password);
  for (const ordinal of [0, 1, 2]) {
    const host = `host=${await db.address(db.node(ordinal))}`;
    await until(
      'the setting has arrived',
      async () => (await db.sql('show work_mem', host)) === '9MB',
      90_000,
      1000,
    );
    const isRejected = () =>
      db.sql('select', `${host} dbname=template1`).then(
        () => false,
        (error) => /rejects connection/.test(String(error)),
      );
    await until('the rule has arrived', isRejected);
  }
  assert.equal(await db.sql('show shop.motto'), "it's a \\");
  assert.equal(await db.sql('show vacuum_freeze_min_age'), '40000000');
  assert.deepEqual(await uids(), pods);
});

test('with the first pod down, an upgrade is refused unless it is forced', async () => {
  await db.moveMasterTo(db.node(1));
  const pods = await uids();
  const end = await db.silence(db.node(0));
  try {
    const refuse = async (): Promise<string> => {
      const { status, stderr } = await db.tryHelm('upgrade', { podAnnotations: { revision: '2' } });
      assert.equal(status, 1);
      assert.match(stderr, /refused: out of service: db-pgkeeper-0\. /);
      assert.deepEqual(await uids(), pods);
      return stderr;
    };
    const force = Number(/--set force=(\d+)/.exec(await refuse())?.[1]);
    const forced = await db.tryHelm('upgrade', { force });
    assert.equal(forced.status, 0, forced.stderr);
    // The value is still there, and has no effect on the next revision.
    await refuse();
  } finally {
    await end();
  }
  await db.untilWhole();
});

test('an upgrade to a missing image stops at the last pod, and is rolled back', async (context) => {
  await whileWriting(context, db, async () => {
    // The hook has the new image too, so it would stop this upgrade.
    const broken = await db.tryHelm('upgrade', {}, '--set', 'image.tag=missing', '--no-hooks');
    assert.equal(broken.status, 0, broken.stderr);
    const isStuck = async () => /ErrImageNeverPull/.test(await db.kubectl('get', 'pod', db.node(2)));
    await until('the last pod cannot start', isStuck, 60_000, 1000);
    await kubernetes.box.output('helm', ['-n', namespace, 'rollback', 'db']);
  });
});

test('scaling from 3 to 5, 3 and 5 nodes over kept volumes loses no row', async (context) => {
  const scale = async (replicas: number): Promise<void> => {
    await whileWriting(context, db, () => db.helm('upgrade', { replicas }));
    const names = Array.from({ length: replicas }, (_, ordinal) => db.node(ordinal));
    assert.deepEqual((await db.status()).nodes.map(({ name }) => name).sort(), names);
  };
  const volume = () => db.kubectl('get', 'pvc', `data-${db.node(4)}`, '-o', 'jsonpath={.spec.volumeName}');
  await scale(5);
  const kept = await volume();
  await db.moveMasterTo(db.node(4));
  await scale(3);
  await scale(5);
  assert.equal(await volume(), kept);
  await scale(3);
});

test('a reinstallation over kept volumes has the same data and passwords, at new addresses', async () => {
  const password = db.password;
  await db.uninstall();
  await db.helm('install');
  assert.equal(db.password, password);
  assert.equal(await notes(db), '1');
});

test('TLS is turned on and required in a running cluster, and a renewed certificate is loaded', async () => {
  const folder = join(kubernetes.box.folder, 'certificates');
  mkdirSync(folder, { recursive: true });
  makeCertificates(folder);
  const store = (name: string): Promise<void> => {
    const [crt, key] = ['crt', 'key'].map((ending) =>
      readFileSync(join(folder, `${name}.${ending}`), 'utf8'),
    );
    const stringData = { 'tls.crt': crt, 'tls.key': key };
    return db.apply({
      apiVersion: 'v1',
      kind: 'Secret',
      type: 'kubernetes.io/tls',
      metadata: { name: 'tls' },
      stringData,
    });
  };
  const verified = async (host: string): Promise<string> =>
    db.sql(
      'select 1',
      `host=${host} hostaddr=${await db.address()} sslmode=verify-full sslrootcert=${folder}/ca.crt`,
    );
  await store('server');
  await db.helm('upgrade', { tls: { existingSecret: 'tls', required: true } });
  assert.equal(await verified('127.0.0.1'), '1');
  await assert.rejects(db.sql('select', 'sslmode=disable'), /rejects connection/);
  assert.equal(
    await db.sql('select bool_and(ssl) from pg_stat_replication join pg_stat_ssl using (pid)'),
    't',
  );
  await store('named');
  await until('the new certificate is served', () => verified('db.invalid'), 90_000, 1000);
});

test('backups follow the master, and a new release is restored to a point in time', async () => {
  const backups = async (): Promise<readonly { type: string; timestamp: { start: number } }[]> =>
    JSON.parse(await db.exec(db.node(0), 'pgbackrest', 'info', '--output=json'))[0].backup;
  const untilBackedUp = async (): Promise<void> => {
    const since = Date.now() / 1000;
    const isDone = async () => (await backups()).some(({ timestamp }) => timestamp.start > since);
    await until('a backup is complete', isDone, 180_000, 3000);
  };
  await db.helm('upgrade', { backup });
  await untilBackedUp();
  await db.exec(db.node(0), 'pgkeeper', 'switchover');
  await untilBackedUp();
  assert.deepEqual(
    (await backups()).slice(0, 2).map(({ type }) => type),
    ['full', 'incr'],
  );

  await db.sql('insert into notes values (2)', 'dbname=orders');
  const targetTime = await db.sql('select now()');
  await db.sql('insert into notes values (3)', 'dbname=orders');
  await db.exec(await db.master(), 'pgbackrest', 'check');

  const copy = new Release(kubernetes, 'copy');
  copy.password = db.password;
  await copy.helm('install', {
    backup,
    restore: { stanza: db.name, targetTime },
    podSecurityContext: { runAsUser: 100_123, runAsGroup: 0, fsGroup: 100_123 },
  });
  assert.equal(await notes(copy), '1 2');
  assert.equal(await notes(db), '1 2 3');
  // The copy has an archive of its own.
  const master = await copy.master();
  await until(
    'the copy archives',
    () => copy.exec(master, 'pgbackrest', 'check').then(() => true),
    90_000,
    3000,
  );
});

const auth = { existingSecret: 'passwords' };
const passwords = { postgres: "it's $ecret", pgkeeper: 'a:b\\c d' };

/** Each value ends with a line break, as it does after `kubectl create secret --from-file`. */
function storePasswords(...roles: readonly (keyof typeof passwords)[]): Promise<void> {
  const encoded = (text: string): string => Buffer.from(`${text}\n`).toString('base64');
  const data = Object.fromEntries(roles.map((role) => [`${role}-password`, encoded(passwords[role])]));
  return own.apply({ apiVersion: 'v1', kind: 'Secret', metadata: { name: auth.existingSecret }, data });
}

test('auth.existingSecret: a Secret that lacks a key is refused, and nothing is installed', async () => {
  for (const [present, missing] of [
    ['postgres', 'pgkeeper'],
    ['pgkeeper', 'postgres'],
  ] as const) {
    await storePasswords(present);
    const { status, stderr } = await own.tryHelm('install', { auth });
    assert.equal(status, 1);
    assert.match(stderr, new RegExp(`The Secret passwords .* has no key ${missing}-password`));
  }
  assert.equal(await own.kubectl('get', 'statefulset', own.name, '--ignore-not-found'), '');
  // A restore takes the password of postgres from the backup.
  const values = { auth, backup, restore: { stanza: db.name } };
  const { status, stderr } = await new Release(kubernetes, 'trial').tryHelm(
    'install',
    values,
    '--dry-run=server',
  );
  assert.equal(status, 0, stderr);
});

test('auth.existingSecret: the roles have its passwords, and the chart makes no Secret', async () => {
  // A third cluster would overload a host with two cores.
  await db.uninstall();
  await kubernetes.addVolumes(3);
  await storePasswords('postgres', 'pgkeeper');
  own.password = passwords.postgres;
  await own.helm('install', { auth });
  assert.equal(await own.kubectl('get', 'secrets', '-l', 'app.kubernetes.io/instance=own', '-o', 'name'), '');
  assert.equal(await own.sql('select current_user'), 'postgres');
  const password = `password='${passwords.pgkeeper.replaceAll('\\', '\\\\')}'`;
  assert.equal(await own.sql('select current_user', `user=pgkeeper ${password}`), 'pgkeeper');
  await assert.rejects(own.sql('select', 'user=pgkeeper'), /password authentication failed/);
  // The hook of an upgrade logs in too.
  await own.helm('upgrade');
});

test('createCluster false: a running cluster loses no row, and a node without data still joins', async (context) => {
  await whileWriting(context, own, () => own.helm('upgrade', { createCluster: false }));
  await whileWriting(context, own, () => own.deleteVolume(own.node(0)));
});

test('createCluster false: after the loss of all volumes the nodes wait, until it is true again', async () => {
  const nodes = [0, 1, 2].map((ordinal) => own.node(ordinal));
  await own.deleteAllVolumes();
  const reason = /--no-create forbids a new cluster.*createCluster=true/;
  for (const node of nodes)
    await until(
      `${node} says why it waits`,
      async () => reason.test(await own.kubectl('logs', node)),
      120_000,
      1000,
    );
  // A node asks its peers twice a second.
  await delay(10_000);
  for (const node of nodes) {
    await assert.rejects(own.sql('select', `host=${await own.address(node)}`), /has no data/);
    assert.equal(await own.exec(node, 'find', '/var/lib/pgkeeper', '-name', 'PG_VERSION'), '');
  }

  const { status, stderr } = await own.tryHelm('upgrade', { createCluster: true });
  assert.equal(status, 1);
  assert.match(stderr, /refused: no node answers/);
  const force = Number(/--set force=(\d+)/.exec(stderr)?.[1]);
  const forced = await own.tryHelm('upgrade', { createCluster: true, force });
  assert.equal(forced.status, 0, forced.stderr);
  // Kubernetes replaces only the last pod, because that one does not become ready alone.
  await own.kubectl('delete', 'pod', ...nodes, '--ignore-not-found');
  await own.untilWhole();
  assert.equal(await own.sql("select count(*) from pg_tables where schemaname = 'public'"), '0');
});
