/** The chart's pools on a real kubelet: switched on in a release of 0.4.0, through planned changes, and switched off. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, type TestContext, test } from 'node:test';
import { until } from '../../src/testbed/until.js';
import { makeCertificates } from '../support/certificates.js';
import { imageName, Kubernetes } from '../support/kubernetes.js';
import { releasedChart } from '../support/kubernetes-chart.js';
import { namespace, Release } from '../support/kubernetes-release.js';
import { type Application, applicationSql, errorsDuring } from '../support/pool-client.js';
import { withLogs } from '../support/safety.js';

let kubernetes: Kubernetes;
let db: Release;

before(async () => {
  kubernetes = await Kubernetes.start();
  await kubernetes.importReleasedImage('0.4.0');
  await kubernetes.addNamespace(namespace);
  await kubernetes.addVolumes(3);
  db = new Release(kubernetes, 'pgkeeper');
  makeCertificates(kubernetes.box.folder);
  const text = (name: string): string => readFileSync(join(kubernetes.box.folder, name), 'utf8');
  await db.storeSecret('tls', { 'tls.crt': text('server.crt'), 'tls.key': text('server.key') });
  const input = JSON.stringify({
    image: { pullPolicy: 'Never' },
    tls: { existingSecret: 'tls', required: true },
    // The pool's own role needs no line here.
    hba: ['host all app,postgres all scram-sha-256', 'host all all all reject'],
  });
  const released = releasedChart('0.4.0') ?? assert.fail('the git history is missing');
  await kubernetes.box.output('helm', ['-n', namespace, 'install', db.name, released, '-f', '-'], { input });
  db.password = atob(await db.kubectl('get', 'secret', db.name, '-o', 'jsonpath={.data.postgres-password}'));
  await db.untilWhole();
  await db.sql(applicationSql);
});
after(() => kubernetes?.box.stop());

function step(title: string, body: (context: TestContext) => Promise<void>): void {
  test(title, (context) =>
    body(context).catch(async (error: unknown) => {
      throw withLogs(error, (await db.logs()) + (await db.logs('pool')));
    }),
  );
}

async function application(): Promise<Application> {
  const uri = `postgresql://app:app@${await db.address(`${db.name}-pool`)}/postgres?sslmode=no-verify`;
  return { box: kubernetes.box, uri, sql: (query) => db.sql(query) };
}

async function untilListed(count: number): Promise<void> {
  for (const ordinal of [0, 1, 2]) {
    const host = `host=${await db.address(db.node(ordinal))}`;
    const listed = async () => (await db.sql('show pg_keeper.pgbouncer', host)).match(/host=/g) ?? [];
    await until(`${count} pools are listed`, async () => (await listed()).length === count, 60_000, 1000);
  }
}

const switchOver = async (): Promise<void> =>
  db.moveMasterTo(db.node((await db.master()) === db.node(0) ? 1 : 0));
const uids = async (component: string): Promise<readonly string[]> =>
  (await db.pods(component)).map(({ metadata }) => metadata.uid);

step('a release of 0.4.0 gets pools, which require TLS on both sides', async () => {
  const notes = await db.reuseValues('pooler.enabled=true', `pooler.image=${imageName()}`);
  assert.match(notes, /Pool: +pgkeeper-pool\.shop:5432/);
  await db.untilWhole();
  await untilListed(2);
  const pool = `host=${await db.address(`${db.name}-pool`)}`;
  const app = `${pool} user=app password=app`;
  assert.equal(await db.sql('select ssl from pg_stat_ssl where pid = pg_backend_pid()', app), 't');
  await assert.rejects(db.sql('select', `${app} sslmode=disable`), /SSL required/);
  await assert.rejects(db.sql('select', pool), /FATAL/);
});

step('three switchovers give no error', async (context) => {
  const errors = await errorsDuring(context, await application(), async () => {
    for (const _ of [1, 2, 3]) await switchOver();
  });
  assert.deepEqual(errors, []);
});

step(
  'a new image replaces every node and proxy without an error, and leaves the pools running',
  async (context) => {
    const [pools, others] = [await uids('pool'), [...(await uids('node')), ...(await uids('proxy'))]];
    await kubernetes.ctr('images', 'tag', imageName(), 'localhost/pgkeeper:next');
    const errors = await errorsDuring(context, await application(), async () => {
      await db.reuseValues('image.tag=next');
      await db.untilWhole();
    });
    assert.deepEqual(errors, []);
    assert.deepEqual(await uids('pool'), pools);
    for (const uid of [...(await uids('node')), ...(await uids('proxy'))]) assert.ok(!others.includes(uid));
  },
);

step('the clients write again while the former master is silent', async (context) => {
  await errorsDuring(context, await application(), async (untilWritten) => {
    const end = await db.silence(await db.master());
    await untilWritten().finally(end);
    await db.untilWhole();
  });
});

step('a pool that cannot start fails no switchover, and the other one is paused', async (context) => {
  await db.reuseValues('pooler.image=localhost/pgkeeper:typo');
  await untilListed(1);
  assert.deepEqual(await errorsDuring(context, await application(), switchOver), []);
});

step('the pools are switched off', async () => {
  await db.reuseValues('pooler.enabled=false');
  await db.untilWhole();
  assert.deepEqual(await uids('pool'), []);
  assert.doesNotMatch(await db.exec(db.node(0), 'pgkeeper', 'check'), /pool/i);
});
