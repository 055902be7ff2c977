/** Each release leaves a stopped cluster, and this one opens it: its registry, its files and its rows. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { grantsFor } from '../../../src/postgres/registry/grants.js';
import { compareMinor } from '../../../src/postgres/registry/schema-version.js';
import { programVersion } from '../../../src/terminal/version.js';
import { keeperRole } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper, program } from '../../support/command-line.js';
import { FailoverCluster } from '../../support/failover-cluster.js';
import { succeeds } from '../../support/loopback-cluster.js';
import { ReleasedProgram, releases, whyNoNodesOf } from '../../support/released-program.js';
import { skipLoudly } from '../../support/skip.js';

async function stopAndOpen(three: FailoverCluster, version: string, released: string): Promise<void> {
  const { nodes } = three.cluster;
  const { server } = three.node('n1');
  const isFrom = (first: string): boolean => compareMinor(version, first) >= 0;
  const login = ['-d', server.conninfo(keeperRole)];
  await three.untilAllVote('n1');
  assert.deepEqual(await server.query('select pgkeeper.version()'), [{ version }]);
  if (isFrom('0.3.0')) await succeeds(pgkeeper(['set', 'work_mem=7MB', ...login], {}, released));

  if (isFrom('0.4.0')) await succeeds(pgkeeper(['stop', '--yes', ...login], {}, released));
  // The standbys come first, so that none takes over.
  for (const { worker } of nodes.toReversed()) await worker.stop();
  if (!isFrom('0.4.0')) for (const node of nodes) if (node.server.isRunning()) await node.server.stop();

  for (const node of nodes) {
    if (!isFrom('0.4.0')) await node.server.start();
    node.worker.program = program;
    node.worker.start();
  }
  if (isFrom('0.4.0')) await succeeds(pgkeeper(['start', '-D', server.dataDirectory, ...login]));
  // Servers that have just started may not vote yet. So a primary that was started by hand may be replaced first.
  const withLease = async () => {
    for (const node of nodes)
      if ((await pgkeeper(['role', '--is', 'master', '-d', node.server.conninfo()])).code === 0) return node;
    return null;
  };
  const master = await until('a master has its lease', withLease, 60_000, 500);
  await three.untilWriting();

  await succeeds(pgkeeper(['migrate', '-d', master.server.conninfo()]));
  if (server.installation.major >= 15)
    await master.server.query(grantsFor(keeperRole, { withoutPassword: true }));
  assert.deepEqual(await master.server.query('select pgkeeper.version()'), [{ version: programVersion() }]);

  await three.untilAllVote(master.name);
  const next = await three.crash(master);
  await three.cluster.untilSettled(next.name);
  await three.assertNothingLost(next);
  if (isFrom('0.3.0')) assert.deepEqual(await next.server.query('show work_mem'), [{ work_mem: '7MB' }]);
  // A node that has rejoined restarts its WAL receiver once, to use its slot.
  await until('check passes', () => succeeds(pgkeeper(['check', '-d', next.server.conninfo()])));
}

describe('a stopped cluster', { concurrency: false }, () => {
  for (const version of Object.keys(releases))
    test(`of ${version} starts, migrates and fails over`, {
      skip: whyNoNodesOf(version),
    }, async (context) => {
      const release = ReleasedProgram.build(version);
      if (release === null) return skipLoudly(context, 'the history of this repository is not here');
      const three = await FailoverCluster.create({
        nodes: 3,
        syncNames: 'ANY 1 (n1, n2, n3)',
        program: release.path,
        release,
        settings: { wal_retrieve_retry_interval: '500ms' },
      });
      context.after(() => three.remove().finally(() => release.end()));
      await stopAndOpen(three, version, release.path).catch((error: unknown) => {
        throw three.explain(error);
      });
    });
});
