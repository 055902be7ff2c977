/** Nodes of `pgkeeper run` with the settings, rules and pgBackRest's file of the rendered chart. */
import assert from 'node:assert/strict';
import { chmodSync, existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { freshFolder } from '../../../../src/testbed/owned-folder.js';
import { until } from '../../../../src/testbed/until.js';
import { RenderedChart, whyNoHelm } from '../../../support/kubernetes-chart.js';
import { succeeds } from '../../../support/loopback-cluster.js';
import { whyNoPgBackRest } from '../../../support/pgbackrest.js';
import { RunCluster } from '../../../support/run-cluster.js';
import type { RunNode } from '../../../support/run-node.js';

describe('the backups of the chart', { concurrency: false, skip: whyNoHelm() || whyNoPgBackRest() }, () => {
  const cluster = new RunCluster();
  let rendered: RenderedChart;
  let repository = '';

  before(async () => {
    // The timeout would end pgBackRest's session, and the rule would refuse its usual login.
    rendered = new RenderedChart(`
      backup: {enabled: true, existingClaim: backups, every: 52w, fullEvery: 52w}
      settings: {idle_session_timeout: 700ms}
      hba: [local all all scram-sha-256]`);
    await cluster.prepare(() => ({
      PGKEEPER_SETTINGS_FILE: cluster.file('settings', rendered.file('postgresql.conf')),
      PGKEEPER_HBA_FILE: cluster.file('rules', rendered.file('pg_hba.conf')),
    }));
    repository = freshFolder(cluster.folder, 'backups');
  });

  after(() => cluster.remove());

  function start(node: RunNode, stanza: string, passphrase = 'in the safe'): void {
    const configuration = rendered
      .file('pgbackrest.conf')
      .replace('=/backups', `=${repository}`)
      .replaceAll('=/tmp/pgbackrest', `=${cluster.folder}/${node.name}-pgbackrest`)
      .replace('[db-pgkeeper]', `[${stanza}]`)
      .replace('/var/lib/pgkeeper/data', node.server.data)
      .replace('socket-path=/tmp', `socket-path=${cluster.folder}\npg1-port=${node.port}`);
    const settings = `${rendered.variables('postgres')['PGKEEPER_SET']?.replace('/tmp/pgkeeper', `${cluster.folder}/secret`)}\nunix_socket_directories=${cluster.folder}`;
    const variables = {
      PGBACKREST_CONFIG: cluster.file(`${node.name}.conf`, configuration),
      PGBACKREST_STANZA: stanza,
      PGBACKREST_REPO1_CIPHER_TYPE: 'aes-256-cbc',
      PGBACKREST_REPO1_CIPHER_PASS: passphrase,
    };
    void node.start(variables, ...settings.split('\n').flatMap((line) => ['--set', line]));
  }

  const labels = (stanza: string): readonly string[] =>
    existsSync(join(repository, 'backup', stanza, 'latest'))
      ? readdirSync(join(repository, 'backup', stanza)).filter((name) => /^\d/.test(name))
      : [];

  const master = (): Promise<RunNode> =>
    until('a node is master', async () => {
      for (const node of cluster.nodes) if ((await node.answers('/primary')) === 200) return node;
      return null;
    });

  cluster.step('no cluster is created with a passphrase in quotes', async () => {
    const [n1] = cluster.nodes;
    for (const node of cluster.nodes) start(node, 'first', '"in the safe"');
    await n1.shows(/PGBACKREST_REPO1_CIPHER_PASS has quotes/);
    for (const node of cluster.nodes) await node.stop();
    assert.ok(!existsSync(n1.server.data));
  });

  cluster.step('the master creates the stanza, and takes the first backup and a requested one', async () => {
    for (const node of cluster.nodes) start(node, 'first');
    await cluster.inService();
    await until('the first backup has ended', () => labels('first').length > 0, 60_000, 500);
    await succeeds(cluster.command(await master(), 'backup', 'now'));
    assert.match(labels('first').join(), /^[\d-]+F,[\d-]+F_[\d-]+I$/);
    assert.ok(existsSync(join(repository, 'backup/first', labels('first')[0] ?? '', 'bundle')));
  });

  async function replacePods(stanza: string, passphrase?: string): Promise<void> {
    for (const node of cluster.nodes.toReversed()) {
      await node.stop();
      start(node, stanza, passphrase);
      await cluster.inService();
    }
  }

  const untilStatus = (pattern: RegExp): Promise<unknown> =>
    until(
      `status has ${pattern}`,
      async () => pattern.test((await cluster.command(await master(), 'status')).out.replaceAll(/\s+/g, ' ')),
      60_000,
      1000,
    );

  cluster.step('no stanza is created with a line break in the passphrase', async () => {
    await replacePods('second', 'in the safe\n');
    await untilStatus(/the stanza was not created: PGBACKREST_REPO1_CIPHER_PASS begins or ends with/);
    assert.ok(!existsSync(join(repository, 'backup/second')));
  });

  cluster.step('a new stanza gets its backup at once, although none is due', async () => {
    await replacePods('second');
    await until('the new stanza has a backup', () => labels('second').length > 0, 60_000, 500);
  });

  cluster.step('a failure is a finding', async () => {
    const node = await master();
    await succeeds(cluster.command(node, 'backup', 'now'));
    chmodSync(join(repository, 'backup/second'), 0o500);
    assert.match((await cluster.command(node, 'backup', 'now')).err, /the backup failed/);
    await untilStatus(/the last backup failed:.*Permission denied/);
    chmodSync(join(repository, 'backup/second'), 0o750);
  });
});
