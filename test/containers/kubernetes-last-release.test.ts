/** A release of the last chart takes this version, while an application writes through its pools. */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { until } from '../../src/testbed/until.js';
import { imageName, Kubernetes } from '../support/kubernetes.js';
import { namespace, Release } from '../support/kubernetes-release.js';
import { type Application, applicationSql, errorsDuring } from '../support/pool-client.js';
import { lastRelease } from '../support/released-program.js';
import { withLogs } from '../support/safety.js';

const release = lastRelease;

test('a running release of 0.8.0 is refused, and no pod is replaced', async (context) => {
  const kubernetes = await Kubernetes.start();
  context.after(() => kubernetes.box.stop());
  await kubernetes.importReleasedImage('0.8.0');
  await kubernetes.addNamespace(namespace);
  await kubernetes.addVolumes(3);
  const db = new Release(kubernetes, 'pgkeeper');
  await db.installReleased('0.8.0', {});
  const uids = async () => (await db.pods('node')).map(({ metadata }) => metadata.uid);
  const before = await uids();
  await assert.rejects(db.reuseValues(), /the cluster runs pgkeeper 0\.8\.0.*image of 0\.9\.0 first/s);
  assert.deepEqual(await uids(), before);
});

describe(`the chart of ${release}`, { concurrency: false }, () => {
  let kubernetes: Kubernetes;
  let db: Release;
  let application: Application;

  const version = (): Promise<string> => db.sql('select pgkeeper.version()');

  async function failWithLogs(error: unknown): Promise<never> {
    throw withLogs(error, (await db.logs()) + (await db.logs('pool')));
  }

  before(async () => {
    kubernetes = await Kubernetes.start();
    await kubernetes.importReleasedImage(release);
    await kubernetes.addNamespace(namespace);
    await kubernetes.addVolumes(3);
    db = new Release(kubernetes, 'pgkeeper');
    await db.installReleased(release, {
      pooler: { enabled: true, image: `localhost/pgkeeper:${release}` },
    });
    await db.untilPoolsAreListed(2);
    await db.sql(applicationSql);
    const uri = `postgresql://app:app@${await db.address(`${db.name}-pool`)}/postgres`;
    application = { box: kubernetes.box, uri, sql: (query) => db.sql(query) };
  });
  after(() => kubernetes?.box.stop());

  test('the nodes and pools are replaced without a lost row, and the pools get their limit', async (context) => {
    assert.equal(await version(), release);
    await errorsDuring(context, application, async () => {
      await db.reuseValues(`pooler.image=${imageName()}`);
      await db.kubectl('rollout', 'status', `statefulset/${db.name}-pool`, '--timeout=200s');
      await db.untilWhole();
      await until(
        'the objects are new',
        async () => imageName().endsWith(`:${await version()}`),
        60_000,
        1000,
      );
    }).catch(failWithLogs);
    const pools = JSON.stringify(await db.pods('pool'));
    assert.ok(pools.includes(imageName()));
    assert.ok(pools.includes('POOL_SESSIONS'));
  });

  test('the new pools hide a switchover, and check passes', async (context) => {
    await db.untilPoolsAreListed(2);
    assert.deepEqual(await errorsDuring(context, application, () => db.switchOver()).catch(failWithLogs), []);
    await until(
      'check passes',
      () => db.exec(db.node(0), 'pgkeeper', 'check').then(() => true),
      60_000,
      1000,
    );
  });
});
