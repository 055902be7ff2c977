/** The Helm chart on a real kubelet: upgrades, scaling, reinstallation, TLS, backups. */
import assert from 'node:assert/strict';
import { mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { until } from '../../src/testbed/until.js';
import { makeCertificates } from '../support/certificates.js';
import { Kubernetes } from '../support/kubernetes.js';
import { whileWriting } from '../support/kubernetes-client.js';
import { namespace, Release } from '../support/kubernetes-release.js';

let kubernetes: Kubernetes;
let db: Release;

const backup = { enabled: true, existingClaim: 'backups', every: '1m' };

before(async () => {
  kubernetes = await Kubernetes.start();
  await kubernetes.addNamespace(namespace);
  await kubernetes.addVolumes(8);
  db = new Release(kubernetes, 'db');
  await db.addSharedClaim('backups');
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
  // Its Secret has no password for postgres, which must not keep it from creating an empty cluster later.
  const { stdout } = await copy.tryHelm('upgrade', { restore: {} }, '--dry-run=server');
  assert.match(stdout, /The Secret has none for postgres/);
  assert.doesNotMatch(stdout, /POSTGRES_PASSWORD_FILE/);
  // The copy has an archive of its own.
  const master = await copy.master();
  await until(
    'the copy archives',
    () => copy.exec(master, 'pgbackrest', 'check').then(() => true),
    90_000,
    3000,
  );
});
