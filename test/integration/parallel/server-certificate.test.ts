/** On hosts with Debian's layout, each way to make or repair a node leaves it with a certificate from the cluster's CA. */

import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { appendFileSync, existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { after, describe } from 'node:test';
import { ownerFor } from '../../../src/host/machine/owner.js';
import { runStepsAs } from '../../../src/host/machine/plan.js';
import { isSignedBy } from '../../../src/process/certificates.js';
import { certificateSteps } from '../../../src/setup/host-setup/first-certificate.js';
import { freshFolder } from '../../../src/testbed/owned-folder.js';
import { until } from '../../../src/testbed/until.js';
import { createServer, etc, fails, installPackages, startWorker, write } from '../../support/backup-hosts.js';
import { makeCertificates } from '../../support/certificates.js';
import { LoopbackCluster, succeeds } from '../../support/loopback-cluster.js';
import { whyNoPgBackRest } from '../../support/pgbackrest.js';
import {
  makeThrowAwayCertificate,
  setOwnCertificate,
  untilVerified,
} from '../../support/server-certificate.js';
import { SetupHost } from '../../support/setup-host.js';

describe("the servers' certificates", { concurrency: false, skip: whyNoPgBackRest() }, () => {
  const cluster = new LoopbackCluster();
  const { n1, n2, n3, folder } = cluster;
  const [replica, staging] = [new SetupHost(folder, 'r1'), new SetupHost(folder, 's1')];
  const [repository, tls] = [freshFolder(folder, 'backups'), freshFolder(folder, 'tls')];
  const fileOf = (host: SetupHost): string => join(host.data, 'pgkeeper.server.pem');
  const show = async (host: SetupHost): Promise<string> =>
    (await host.query('show ssl_cert_file'))[0].ssl_cert_file;
  const configure = (host: SetupHost, settings: Record<string, string>): void =>
    appendFileSync(
      join(etc(host), 'postgresql.conf'),
      Object.entries(settings)
        .map(([name, value]) => `${name} = '${value}'\n`)
        .join(''),
    );
  const install = async (host: SetupHost) => {
    await installPackages(cluster, host);
    const settings = makeThrowAwayCertificate(etc(host));
    configure(host, settings);
    return settings;
  };
  const joins = (host: SetupHost, ...more: string[]) => cluster.join(host, '-D', etc(host), ...more);
  let authority = '';
  const isSigned = (host: SetupHost): boolean =>
    isSignedBy(new X509Certificate(readFileSync(fileOf(host))), authority);
  const verified = (host: SetupHost): Promise<void> => untilVerified(cluster, host, authority);

  after(async () => {
    for (const host of [...cluster.hosts, replica]) await host.killWorker();
    for (const host of [replica, staging]) await host.remove();
    await cluster.remove();
  });

  cluster.step("init's step replaces Debian's certificate, and none of the operator's", async () => {
    makeCertificates(tls);
    const debian = await install(n1);
    await createServer(cluster, n1);
    await succeeds(cluster.init('-D', etc(n1), '--repository', repository, '--restart'));
    startWorker(n1);
    // This backup lacks the certificate.
    await until(
      'the first backup has ended',
      async () => (await n1.query("select from pgkeeper.backups where state = 'done'")).length > 0,
      120_000,
    );
    await fails(cluster.run(n1, ...setOwnCertificate), 2, /has no certificate authority.*proxy-config/s);

    const owner = ownerFor(n1.data);
    const node = {
      server: { dataDirectory: etc(n1) },
      login: { owner, username: undefined, dbname: 'postgres' },
    };
    const stepsFor = (files: Record<string, string>, settings = {}) =>
      certificateSteps({ ...node, settings }, files, '30s');
    assert.deepEqual(stepsFor({ ...debian, ssl_cert_file: join(tls, 'server.crt') }), []);
    assert.deepEqual(stepsFor({ ...debian, ssl: 'off' }), []);
    assert.deepEqual(stepsFor(debian, { ssl_cert_file: debian.ssl_cert_file }), []);
    const selfSigned = readFileSync(debian.ssl_cert_file, 'utf8');
    write(debian.ssl_cert_file, readFileSync(join(tls, 'server.crt'), 'utf8'));
    await runStepsAs(owner, stepsFor(debian));
    assert.deepEqual([await show(n1), existsSync(fileOf(n1))], [debian.ssl_cert_file, false]);

    write(debian.ssl_cert_file, selfSigned);
    await runStepsAs(owner, stepsFor(debian));
    authority = (await succeeds(cluster.run(n1, 'uri', '--ca'))).out;
    await verified(n1);
    const first = readFileSync(fileOf(n1), 'utf8');
    await runStepsAs(owner, stepsFor(debian));
    assert.equal(readFileSync(fileOf(n1), 'utf8'), first);
  });

  cluster.step("join does not replace a host's own certificate", async () => {
    const debian = await install(n2);
    const own = { ssl_cert_file: join(tls, 'server.crt'), ssl_key_file: join(tls, 'server.key') };
    await fails(joins(n2, '--set', `ssl_cert_file=${own.ssl_cert_file}`), 4, /would lose its certificate/);
    configure(n2, own);
    await fails(joins(n2), 4, /would lose its certificate/);
    assert.ok(!existsSync(n2.data));
    configure(n2, debian);
  });

  cluster.step('a node from the older backup, a copy of the master and a read replica have it', async () => {
    assert.match((await succeeds(joins(n2))).err, /clone_command/);
    for (const host of [n3, replica]) await install(host);
    await succeeds(joins(n3, '--clone-command', ''));
    await succeeds(joins(replica, '--replica', '--clone-command', ''));
    for (const host of [n2, n3, replica]) {
      await verified(host);
      startWorker(host);
    }
    await cluster.untilWhole();
  });

  cluster.step('a worker replaces a lost file, and keeps a certificate of the operator in it', async () => {
    const own = ['crt', 'key'].map((one) => readFileSync(join(tls, `server.${one}`), 'utf8')).join('');
    write(fileOf(n2), own);
    for (const round of ['first', 'second']) {
      for (const host of [n3, replica]) rmSync(fileOf(host));
      await until(
        `the files are back for the ${round} time`,
        () => [n3, replica].every((host) => existsSync(fileOf(host))),
        60_000,
      );
    }
    assert.equal(readFileSync(fileOf(n2), 'utf8'), own);
    rmSync(fileOf(n2));
    await until('the file is back', () => existsSync(fileOf(n2)), 60_000);
    await verified(n3);
  });

  cluster.step('a master that crashes comes back with it', async () => {
    const before = readFileSync(fileOf(n1), 'utf8');
    await n1.crash();
    await cluster.untilWhole(n1);
    await verified(n1);
    assert.equal(readFileSync(fileOf(n1), 'utf8'), before);
  });

  cluster.step('a node that has lost its file starts from the older backup', async () => {
    await n1.switchOff();
    rmSync(fileOf(n1));
    const { err } = await succeeds(n1.run(['rejoin', '-D', etc(n1), '--copy']));
    assert.equal(isSigned(n1), false, err);
    startWorker(n1);
    await cluster.untilWhole();
    await verified(n1);
  });

  cluster.step('a standby is adopted without a copy', async () => {
    const master = await cluster.untilWhole();
    await succeeds(n1.run(['uninstall', '-D', etc(n1), '--yes']));
    await n1.killWorker();
    await n1.pgCtl('restart', '-l', `${n1.data}.server`);
    await verified(n1);
    rmSync(fileOf(n1));
    await succeeds(joins(n1, '--from', `127.0.0.1:${cluster.portOf(master)}`, '--restart'));
    assert.ok(existsSync(fileOf(n1)));
    await verified(n1);
    startWorker(n1);
  });

  cluster.step('a staging copy starts, with a certificate that the pools would not trust', async () => {
    const master = await cluster.untilWhole();
    await succeeds(cluster.run(master, 'backup', 'now'));
    await install(staging);
    await succeeds(
      staging.setUp(
        'init',
        ...['-D', etc(staging), '--host', '127.0.0.1', '--passfile', join(folder, 'secret', 'staging')],
        ...['--from-backup', '--repository', repository],
      ),
    );
    assert.equal(await show(staging), 'pgkeeper.server.pem');
    assert.equal(isSigned(staging), false);
  });
});
