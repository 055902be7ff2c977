/** The Helm chart on a real kubelet: its installation, and faults under a client that counts acknowledged rows. */
import assert from 'node:assert/strict';
import { statfsSync } from 'node:fs';
import { after, before, test } from 'node:test';
import { until } from '../../src/testbed/until.js';
import { Kubernetes } from '../support/kubernetes.js';
import { whileWriting } from '../support/kubernetes-client.js';
import { namespace, Release } from '../support/kubernetes-release.js';
import { assertSafe } from '../support/safety.js';

let kubernetes: Kubernetes;
let db: Release;

before(async () => {
  kubernetes = await Kubernetes.start();
  await kubernetes.addNamespace(namespace);
  await kubernetes.asRoot(['-n', namespace, 'create', 'quota', 'memory', '--hard=limits.memory=20Gi']);
  const storageClass = {
    apiVersion: 'storage.k8s.io/v1',
    kind: 'StorageClass',
    metadata: { name: 'growing' },
    provisioner: 'kubernetes.io/no-provisioner',
    allowVolumeExpansion: true,
  };
  await kubernetes.asRoot(['create', '-f', '-'], { input: JSON.stringify(storageClass) });
  // Two of them replace deleted ones.
  await kubernetes.addVolumes(5, 'ReadWriteOnce', 'growing');
  db = new Release(kubernetes, 'db');
});
after(() => kubernetes?.box.stop());

const lastEpoch = async (): Promise<string> => db.sql('select coalesce(max(epoch), 0) from pgkeeper.history');
const reasonsAfter = (epoch: string): Promise<string> =>
  db.sql(`select string_agg(distinct reason, ' ') from pgkeeper.history where epoch > ${epoch}`);
const kill = (container: string): Promise<string> =>
  kubernetes.ctr('tasks', 'kill', '--signal', 'SIGKILL', container);

async function standby(): Promise<string> {
  return db.node((await db.master()) === db.node(1) ? 2 : 1);
}

test('an installation with a missing image is corrected by an upgrade, under a quota and with a new account', async () => {
  const resources = { limits: { memory: '1Gi' } };
  const values = {
    resources,
    proxy: { resources },
    persistence: { size: '1.5Gi', storageClass: 'growing' },
    // With this policy, every new pod finds its data directory group-writable.
    podSecurityContext: { fsGroupChangePolicy: 'Always' },
  };
  const { status, stderr } = await db.tryHelm('install', values, '--set', 'image.tag=missing');
  assert.equal(status, 0, stderr);
  const isStuck = async () =>
    (await db.kubectl('get', 'pods')).match(/Init:ErrImageNeverPull/g)?.length === 3;
  await until('no node can start', isStuck, 120_000, 1000);
  await db.helm('upgrade', { serviceAccount: { create: true } });
});

test('a new size is refused before anything changes, and the printed steps replace no pod', async () => {
  const state = async () => [
    await db.kubectl('get', 'configmap', db.name, '-o', 'json'),
    (await db.pods()).map(({ metadata }) => metadata.uid),
  ];
  const former = await state();
  for (const change of ['persistence.size=1Gi', 'persistence.storageClass=other'])
    await assert.rejects(db.reuseValues(change), /cannot shrink or change its class/);
  const refusal = await db.reuseValues('persistence.size=10Gi', 'settings.work_mem=9MB').catch(String);
  assert.match(refusal, /cannot resize the volumes from 1536Mi/);
  assert.deepEqual(await state(), former);
  await kubernetes.box.output('sh', ['-ec', refusal.match(/kubectl .*/g)?.join('\n') ?? '']);
  await db.helm('upgrade', { persistence: { size: '10Gi', storageClass: 'growing' } });
  assert.deepEqual(await state(), former);
  assert.equal(await db.kubectl('get', 'pvc', '-o', 'jsonpath={..requests.storage}'), '10Gi 10Gi 10Gi');
  // Every volume here is a folder of the same file system.
  const { blocks, bsize } = statfsSync(kubernetes.box.folder);
  const limit = Number(await db.sql("select pg_size_bytes(current_setting('max_slot_wal_keep_size'))"));
  assert.equal(Math.round((100 * limit) / (blocks * bsize)), 25);
});

test('the role admin of one namespace is enough, and the Services lead to the master and a standby', async () => {
  await assert.rejects(db.kubectl('get', 'nodes'), /Forbidden/);
  assert.equal(await db.sql('select pg_is_in_recovery()'), 'f');
  assert.equal(
    await db.sql('select pg_is_in_recovery()', `host=${await db.address(`${db.name}-read`)}`),
    't',
  );
  const allowed = async () =>
    (await db.kubectl('get', 'pdb', db.name, '-o', 'jsonpath={.status.disruptionsAllowed}')) === '1';
  await until('the budget allows one disruption', allowed);
});

test('kubectl port-forward reaches the master, the dashboard and the metrics', async () => {
  const forward = (service: string, ports: string) =>
    kubernetes.box.daemon(service, 'kubectl', ['-n', namespace, 'port-forward', `service/${service}`, ports]);
  const forwards = [forward(db.name, '15432:5432'), forward(`${db.name}-nodes`, '8008')];
  const get = (path: string, token = '') => kubernetes.get(`http://127.0.0.1:8008${path}`, token);
  const ask = () => db.sql('select pg_is_in_recovery()', 'host=127.0.0.1 port=15432');
  assert.equal(await until('the port is forwarded', ask), 'f');
  assert.equal(await ask(), 'f');
  assert.match(await until('the dashboard answers', () => get('/ui')), /<html/);
  assert.match(await get('/metrics'), /Bearer TOKEN/);
  assert.match(
    await get('/metrics', await db.httpToken()),
    /pgkeeper_is_master\{.*cluster_name="db-pgkeeper"/,
  );
  for (const one of forwards) await one.signal('SIGTERM');
});

test("case 14: kubectl logs has PostgreSQL's log", async () => {
  await db.sql("do $$ begin raise log 'seen by %', 'kubectl'; end $$");
  const master = await db.master();
  await until('the line is in the log', async () =>
    (await db.kubectl('logs', master)).includes('seen by kubectl'),
  );
});

test('cases 2 and 12: a rolling update of all pods moves the master only by switchover', async (context) => {
  await db.moveMasterTo(db.node(0));
  const epoch = await lastEpoch();
  const uids = async () =>
    [...(await db.pods()), ...(await db.pods('proxy'))].map(({ metadata }) => metadata.uid);
  const old = await uids();
  await whileWriting(context, db, () => db.helm('upgrade', { podAnnotations: { revision: '2' } }));
  assert.deepEqual(
    (await uids()).filter((uid) => old.includes(uid)),
    [],
  );
  assert.equal(await reasonsAfter(epoch), 'switchover');
});

test("case 3: the master's pod is deleted, hands over, and returns with another address", async (context) => {
  const [master, epoch] = [await db.master(), await lastEpoch()];
  const { podIP } = (await db.pod(master)).status;
  await whileWriting(context, db, () => db.kubectl('delete', 'pod', master));
  assert.notEqual((await db.pod(master)).status.podIP, podIP);
  assert.equal(await reasonsAfter(epoch), 'switchover');
});

test("the master's container is killed", async (context) => {
  const container = await db.container(await db.master());
  assert.equal(await whileWriting(context, db, () => kill(container)), 1);
});

test("the master's pod falls silent", async (context) => {
  const master = await db.master();
  await whileWriting(context, db, async (writes) => {
    const end = await db.silence(master);
    await writes.untilWritten().finally(end);
  });
  assert.notEqual(await db.master(), master);
});

test("a standby's pod is deleted", async (context) => {
  const node = await standby();
  assert.equal(await whileWriting(context, db, () => db.kubectl('delete', 'pod', node)), 0);
});

test("a standby's volume is deleted", async (context) => {
  const node = await standby();
  assert.equal(await whileWriting(context, db, () => db.deleteVolume(node)), 0);
});

test("case 1: the first pod's volume is deleted while it is master, and no second cluster is made", async (context) => {
  await db.moveMasterTo(db.node(0));
  const identifier = 'select system_identifier from pg_control_system()';
  const original = await db.sql(identifier);
  await whileWriting(context, db, () => db.deleteVolume(db.node(0)));
  const found = await db.sql(identifier, `host=${await db.address(db.node(0))}`);
  assertSafe(found === original, `${db.node(0)} has made a second cluster`);
});

test('case 11: all pods are deleted, and new proxies find the master', async (context) => {
  await db.moveMasterTo(db.node(1));
  await whileWriting(context, db, () => db.kubectl('delete', 'pods', '--all'));
  assert.equal(await db.master(), (await db.status()).master);
});

for (const [title, programs] of [
  ['case 4: a failover needs no DNS', ['coredns']],
  ['a failover needs no API server', ['kube-apiserver', 'coredns']],
] as const)
  test(title, async (context) => {
    const master = await db.master();
    const container = await db.container(master);
    await whileWriting(context, db, async (writes) => {
      for (const program of programs) await kubernetes.killProgram(program);
      try {
        await kill(container);
        await writes.untilWritten();
        assert.notEqual(await db.master(), master);
        const streams = async () =>
          (await db.sql("select count(*) from pg_stat_replication where sync_state = 'quorum'")) === '2';
        await until('the old master streams again', streams, 120_000, 1000);
      } finally {
        for (const program of programs) kubernetes.startProgram(program);
        await kubernetes.untilApiAnswers();
      }
    });
  });
