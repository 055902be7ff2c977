/** The chart's pools on a real kubelet: switched on in a release of 0.9.0, through planned changes, and switched off. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, type TestContext, test } from 'node:test';
import { until } from '../../src/testbed/until.js';
import { makeCertificates } from '../support/certificates.js';
import { imageName, Kubernetes } from '../support/kubernetes.js';
import { namespace, Release } from '../support/kubernetes-release.js';
import { type Application, applicationSql, errorsDuring } from '../support/pool-client.js';
import { withLogs } from '../support/safety.js';

let kubernetes: Kubernetes;
let db: Release;

before(async () => {
  kubernetes = await Kubernetes.start();
  await kubernetes.importReleasedImage('0.9.0');
  await kubernetes.addNamespace(namespace);
  await kubernetes.addVolumes(3);
  db = new Release(kubernetes, 'pgkeeper');
  makeCertificates(kubernetes.box.folder);
  const text = (name: string): string => readFileSync(join(kubernetes.box.folder, name), 'utf8');
  await db.storeSecret('tls', { 'tls.crt': text('server.crt'), 'tls.key': text('server.key') });
  await db.installReleased('0.9.0', {
    tls: { existingSecret: 'tls', required: true },
    // The pool's own role needs no line here.
    hba: ['host all app,postgres all scram-sha-256', 'host all all all reject'],
  });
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

const uids = async (component: string): Promise<readonly string[]> =>
  (await db.pods(component)).map(({ metadata }) => metadata.uid);

step('a release of 0.9.0 gets pools, which require TLS on both sides', async () => {
  const notes = await db.reuseValues('pooler.enabled=true', `pooler.image=${imageName()}`);
  assert.match(notes, /Pool: +pgkeeper-pool\.shop:5432/);
  await db.untilWhole();
  await db.untilPoolsAreListed(2);
  const pool = `host=${await db.address(`${db.name}-pool`)}`;
  const app = `${pool} user=app password=app`;
  assert.equal(await db.sql('select ssl from pg_stat_ssl where pid = pg_backend_pid()', app), 't');
  await assert.rejects(db.sql('select', `${app} sslmode=disable`), /SSL required/);
  await assert.rejects(db.sql('select', pool), /FATAL/);
});

step('three switchovers give no error', async (context) => {
  const errors = await errorsDuring(context, await application(), async () => {
    for (const _ of [1, 2, 3]) await db.switchOver();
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
  await db.untilPoolsAreListed(1);
  const status = () => db.exec(db.node(0), 'sh', '-c', 'pgkeeper status 2>&1 || true');
  await until(
    'status names it',
    async () => /PgBouncer \S+-pool-1:6432: /.test(await status()),
    90_000,
    2000,
  );
  assert.deepEqual(await errorsDuring(context, await application(), () => db.switchOver()), []);
});

step('the pools are switched off', async () => {
  await db.reuseValues('pooler.enabled=false');
  await db.untilWhole();
  assert.deepEqual(await uids('pool'), []);
  assert.doesNotMatch(await db.exec(db.node(0), 'pgkeeper', 'check'), /pool/i);
});
