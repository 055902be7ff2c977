/** A cluster of `pgkeeper run` from 0.9.0 keeps its clients in an upgrade, and is closed one node at a time. */

import assert from 'node:assert/strict';
import { after, before, describe } from 'node:test';
import { withClient } from '../../../src/postgres/client/connect.js';
import { until } from '../../../src/testbed/until.js';
import { writesTable } from '../../../src/testbed/writer.js';
import { program } from '../../support/command-line.js';
import { ReleasedProgram, whyNoNodesOf } from '../../support/released-program.js';
import { RunCluster } from '../../support/run-cluster.js';
import type { RunNode } from '../../support/run-node.js';
import { SourceAddress } from '../../support/source-address.js';

const released = ReleasedProgram.build('0.9.0');
after(() => released?.end());

describe('access to a cluster of 0.9.0', {
  concurrency: false,
  skip: released === null ? 'the history of this repository is not here' : whyNoNodesOf('0.9.0'),
}, () => {
  const cluster = new RunCluster();

  const logIn = async (node: RunNode, login: string): Promise<void> => {
    const source = await SourceAddress.toward(node);
    const options = { applicationName: 'test', connectTimeoutMs: 10_000 };
    const conninfo = `host=${node.host} port=${source.port} dbname=postgres ${login}`;
    await withClient(conninfo, options, (client) => client.query('select')).finally(() => source.close());
  };
  const [superuser, worker] = ['user=postgres password=super', "user=pgkeeper password='a secret'"];
  const restartEach = async (variables: Record<string, string>): Promise<void> => {
    for (const node of cluster.nodes.toReversed()) {
      assert.equal(await node.stop(), 0);
      node.program = program;
      void node.start(variables);
      await cluster.whole();
    }
  };
  const advice = /PGKEEPER_ACCESS=restricted/;

  before(() =>
    cluster.prepare(() => ({
      POSTGRES_PASSWORD: 'super',
      PGKEEPER_HBA_FILE: cluster.file('rules', 'host all postgres 127.0.0.1/32 trust\n'),
    })),
  );

  after(() => cluster.remove());

  cluster.step('an upgrade changes nothing, and check names the value', async () => {
    const [n1] = cluster.nodes;
    for (const node of cluster.nodes) {
      node.program = released?.path ?? '';
      void node.start();
    }
    await cluster.inService();
    await n1.server.query(`create table ${writesTable} (id bigint primary key)`);
    await n1.server.query(`create role app login password 'app'`);
    cluster.writer.start();
    await restartEach({});
    for (const node of cluster.nodes) {
      for (const login of [superuser, worker]) await logIn(node, `${login} sslmode=disable`);
      assert.deepEqual(await node.sql('show ssl'), [{ ssl: 'off' }]);
    }
    assert.match((await cluster.command(n1, 'check')).out, advice);
  });

  cluster.step('that value closes it under load', async () => {
    await restartEach({ PGKEEPER_ACCESS: 'restricted' });
    for (const node of cluster.nodes) {
      await logIn(node, 'user=app password=app');
      for (const login of [superuser, worker, 'user=app password=app sslmode=disable'])
        await assert.rejects(logIn(node, login), /pg_hba.conf rejects/, login);
    }
    const master = await cluster.whole();
    const sql = 'select from pg_stat_replication join pg_stat_ssl using (pid) where ssl';
    await until('both standbys stream with TLS', async () => (await master.sql(sql)).length === 2);
    assert.doesNotMatch((await cluster.command(master, 'check')).out, advice);
  });
});
