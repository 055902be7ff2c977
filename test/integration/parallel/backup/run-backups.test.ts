/** Nodes of `pgkeeper run` that have lost their volumes, beside a backup tool. */

import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { until } from '../../../../src/testbed/until.js';
import { succeeds } from '../../../support/loopback-cluster.js';
import { PgBackRest, whyNoPgBackRest } from '../../../support/pgbackrest.js';
import { RunCluster } from '../../../support/run-cluster.js';

describe('pgkeeper run beside backups', { concurrency: false }, () => {
  const cluster = new RunCluster();

  before(async () => {
    await cluster.prepare();
    for (const node of cluster.nodes) void node.start();
    await cluster.inService();
    await cluster.nodes[0].server.query('create table kept as select 1 as id');
  });

  after(() => cluster.remove());

  cluster.step('an empty node copies the master if clone_command fails', async () => {
    const [n1, , n3] = cluster.nodes;
    const command = 'touch %d/half; echo the repository is gone; exit 3';
    await succeeds(cluster.command(n1, 'set', `pg_keeper.clone_command=${command}`));
    await n3.stop();
    n3.emptyVolume();
    void n3.start();
    await n3.inService();
    assert.match(
      n3.lastLog,
      /warning: clone_command: exit code 3: the repository is gone; copying the master/,
    );
    assert.doesNotMatch(n3.lastLog, /--clone-command/);
    assert.deepEqual(await n3.server.query('table kept'), [{ id: 1 }]);
    assert.ok(!existsSync(join(n3.server.data, 'half')));
  });

  cluster.step(
    "no empty cluster is created beside the repository of pgBackRest's variables, unless they name a new stanza",
    async (context) => {
      const whyNot = whyNoPgBackRest();
      if (whyNot) return context.skip(whyNot);
      const [n1] = cluster.nodes;
      await new PgBackRest(cluster).on(n1.server, 'stanza-create');
      const variables = { PGBACKREST_CONFIG: join(cluster.folder, 'pgbackrest.conf') };
      for (const node of cluster.nodes) await node.kill();
      for (const node of cluster.nodes) node.emptyVolume();
      for (const node of cluster.nodes) void node.start(variables);
      for (const node of cluster.nodes)
        await node.shows(/the stanza main of the backup repository has a cluster/);
      assert.equal(await n1.stop(), 0);
      assert.ok(!existsSync(n1.server.data));
      cluster.forgetCreation();
      void n1.start({ ...variables, PGBACKREST_STANZA: 'second' });
      await until('n1 is master', async () => (await n1.answers('/primary')) === 200, 120_000, 200);
    },
  );
});
