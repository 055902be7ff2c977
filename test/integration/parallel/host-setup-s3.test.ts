/** `init --repository s3://` and `join` with the secrets, on a real S3 server. */
import assert from 'node:assert/strict';
import { appendFileSync, existsSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { until } from '../../../src/testbed/until.js';
import {
  createServer,
  etc,
  fails,
  fileOf,
  installPackages,
  packageFile,
  startWorker,
  textOf,
} from '../../support/backup-hosts.js';
import type { Outcome } from '../../support/command-line.js';
import { LoopbackCluster, succeeds } from '../../support/loopback-cluster.js';
import { whyNoPgBackRest } from '../../support/pgbackrest.js';
import { S3Server, whyNoS3Server } from '../../support/s3-server.js';

describe('one command for each host, on S3', {
  concurrency: false,
  skip: whyNoPgBackRest() || whyNoS3Server(),
}, () => {
  const cluster = new LoopbackCluster();
  const { n1, n2, folder } = cluster;
  const s3 = new S3Server(folder);
  const url = `s3://${s3.bucket}/shop`;
  const passphrase = `it's a $ecret#1`;
  const joins = (...more: string[]): Promise<Outcome> =>
    cluster.join(n2, '-D', etc(n2), '--s3-ca-file', s3.caFile, ...more);

  before(() => s3.start());
  after(async () => {
    for (const host of cluster.hosts) await host.killWorker();
    await s3.stop();
    await cluster.remove();
  });

  function secrets(changes: Readonly<Record<string, string>> = {}): string[] {
    const options = { 's3-key': s3.key, 's3-key-secret': s3.secret, 'cipher-pass': passphrase, ...changes };
    const path = join(folder, 'secrets');
    writeFileSync(
      path,
      Object.entries(options)
        .map(([name, value]) => `repo1-${name}=${value}\n`)
        .join(''),
    );
    return ['--secrets-file', path];
  }

  cluster.step('init sets up the bucket, and the first backup starts by itself', async () => {
    for (const host of cluster.hosts) await installPackages(cluster, host);
    await createServer(cluster, n1);
    const place = [
      '--repository',
      url,
      '--s3-endpoint',
      s3.endpoint,
      '--s3-region',
      s3.region,
      '--s3-ca-file',
      s3.caFile,
    ];
    const init = (...more: string[]): Promise<Outcome> =>
      cluster.init('-D', etc(n1), '--restart', ...place, ...more);
    await fails(init(), 2, /no terminal to ask on/);
    await fails(init(...secrets({ 'cipher-pass': 'PASSPHRASE' })), 2, /the manual's placeholder/);
    assert.equal(textOf(n1), packageFile);
    assert.match(
      (await succeeds(init(...secrets({ 'bundle-size': '8MiB', 'storage-upload-chunk-size': '8MiB' })))).err,
      /Each join asks for the keys/,
    );
    await succeeds(init());
    startWorker(n1);
    await until(
      'the first backup has ended',
      async () => (await n1.query("select from pgkeeper.backups where state = 'done'")).length > 0,
      120_000,
    );
  });

  cluster.step('join refuses missing and wrong secrets before any change', async () => {
    await fails(joins(), 2, /go to s3:.*shop at .*in the region.*no terminal to ask on/s);
    await fails(joins(...secrets({ 'cipher-pass': 'other' })), 4, /the passphrase differs from that of n1/);
    assert.deepEqual([textOf(n2), existsSync(n2.data)], [packageFile, false]);
  });

  cluster.step("join takes the place and the master's options for speed, and names the others", async () => {
    appendFileSync(fileOf(n1), 'process-max=3\nexclude=junk/\n\n[global:archive-push]\ncompress-level=1\n');
    const { out, err } = await succeeds(joins(...secrets()));
    assert.match(
      err,
      /not taken over; .*: repo1-storage-upload-chunk-size\n.*: exclude\n.*with clone_command/s,
    );
    for (const secret of [s3.key, s3.secret, passphrase]) assert.ok(!(out + err).includes(secret));
    const lines = (text: string): string[] =>
      text.split('\n').filter((line) => /^(repo1-(?!storage-up)|compress|process|\[)/.test(line));
    assert.deepEqual(lines(textOf(n2)), lines(textOf(n1)));
    assert.doesNotMatch(textOf(n2), /chunk|exclude/);
    assert.equal(statSync(fileOf(n2)).mode & 0o777, 0o600);
    startWorker(n2);
    await succeeds(cluster.join(n2, '-D', etc(n2)));
    assert.match(
      (await succeeds(n2.run(['backup', 'setup', '-D', etc(n2)]))).out,
      /Archiving and backups are on/,
    );
  });
});
