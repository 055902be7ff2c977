/** `pgkeeper upgrade` keeps the certificates that the cluster's CA has given the servers. */
import assert from 'node:assert/strict';
import { after, describe } from 'node:test';
import { withClient } from '../../../src/postgres/client/connect.js';
import { installAuthority } from '../../../src/postgres/upkeep/authority.js';
import { newAuthority } from '../../../src/process/certificates.js';
import { succeeds } from '../../support/loopback-cluster.js';
import {
  makeThrowAwayCertificate,
  setOwnCertificate,
  untilVerified,
} from '../../support/server-certificate.js';
import { target, UpgradeScene, whyNoUpgrade } from '../../support/upgrade-scene.js';

describe("a major upgrade with pgkeeper's certificates", { concurrency: false, skip: whyNoUpgrade }, () => {
  const scene = new UpgradeScene();
  const { n1, hosts } = scene;
  after(() => scene.remove());

  scene.step('every server has its certificate afterwards', async () => {
    await scene.begin(
      ...Object.entries(makeThrowAwayCertificate(scene.folder)).flatMap((one) => ['--set', one.join('=')]),
    );
    await scene.complete();
    const { certificate, key } = newAuthority();
    const superuser = `host=127.0.0.1 port=${scene.portOf(n1)} user=postgres dbname=postgres`;
    // These servers may lack the module, without which installAuthority stores no key.
    await withClient(superuser, { applicationName: 'test', connectTimeoutMs: 10_000 }, (client) =>
      installAuthority(client, null, false),
    );
    await n1.query('insert into pgkeeper_tls.authority (certificate, key) values ($1, $2)', [
      certificate,
      key,
    ]);
    await succeeds(scene.run(n1, ...setOwnCertificate));
    const files = () => hosts.map((host) => host.text('pgkeeper.server.pem'));
    const before = files();

    await succeeds(scene.upgrade(n1, '--yes'));
    await scene.untilSettled();
    assert.deepEqual(
      await scene.majors(),
      hosts.map(() => target.major),
    );
    assert.deepEqual(files(), before);
    for (const host of hosts) await untilVerified(scene, host, certificate);
  });
});
