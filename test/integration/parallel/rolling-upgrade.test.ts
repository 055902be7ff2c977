/**
 * A rolling upgrade of a working cluster: old and new workers together, new workers on old objects, then
 * the upgrade of the objects. Every step includes a failover.
 */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, before, describe, test } from 'node:test';
import { grantsFor } from '../../../src/postgres/registry/grants.js';
import { migrateUp } from '../../../src/postgres/registry/migrations.js';
import { programVersion } from '../../../src/terminal/version.js';
import { keeperRole, type TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { type Outcome, pgkeeper, program } from '../../support/command-line.js';
import { FailoverCluster, stepsOn } from '../../support/failover-cluster.js';
import { lastRelease, ReleasedProgram, whyNoNodesOf } from '../../support/released-program.js';
import { skipLoudly } from '../../support/skip.js';

const version = lastRelease;
const skip = whyNoNodesOf(version);
const released = skip ? null : ReleasedProgram.build(version);

if (released === null) {
  test(`a rolling upgrade from ${version}`, { skip }, (context) =>
    skipLoudly(context, `the history of this repository is not here, so ${version} cannot be built`),
  );
} else {
  describe(`a rolling upgrade from ${version}`, { concurrency: false }, () => {
    let three: FailoverCluster;

    before(async () => {
      three = await FailoverCluster.create({
        nodes: 3,
        syncNames: 'ANY 1 (n1, n2, n3)',
        program: released.path,
        release: released,
        settings: { wal_retrieve_retry_interval: '500ms' },
      });
    });

    after(async () => {
      await three?.remove();
      released.end();
    });

    const step = stepsOn(() => three);
    const older = `the installed objects have version ${version}, this program is ${programVersion()}`;

    async function upgradeWorker(node: TestNode): Promise<void> {
      assert.equal(await node.worker.stop(), 0);
      node.worker.program = program;
      node.worker.start();
    }

    /** Repeats the check, because a node that has rejoined restarts its WAL receiver once to use its slot. */
    function passedCheck({ server }: TestNode, ...options: readonly string[]): Promise<Outcome> {
      return until('check passes', async () => {
        const check = await pgkeeper(['check', ...options, '-d', server.conninfo()]);
        assert.equal(check.code, 0, check.out);
        return check;
      });
    }

    async function failOver(): Promise<TestNode> {
      const old = await three.master();
      await three.untilAllVote(old.name);
      const since = performance.now();
      const next = await three.crash(old);
      await three.cluster.untilSettled(next.name);
      await three.assertNothingLost(next);
      three.assertNoOverlap(since);
      return next;
    }

    step(
      'with two new workers and old SQL objects, the master with the old worker is replaced and rejoined',
      async () => {
        const installed = await three.node('n1').server.query('select pgkeeper.version() as version');
        assert.deepEqual(installed, [{ version }]);
        await three.untilAllVote('n1');
        for (const name of ['n2', 'n3']) {
          await upgradeWorker(three.node(name));
          await three.cluster.untilSettled('n1');
        }
        const next = await failOver();
        assert.notEqual(next.name, 'n1');
      },
    );

    step('new workers and check report that the SQL objects are older, and how to upgrade them', async () => {
      const master = await three.master();
      for (const name of ['n2', 'n3']) {
        const { worker } = three.node(name);
        const text = `${older}; on the master: pgkeeper migrate; the worker continues to use them`;
        await until('the worker logs the version difference', () =>
          readFileSync(worker.logPath, 'utf8').includes(text),
        );
      }
      const check = await passedCheck(master);
      assert.match(check.out.replaceAll(/\s+/g, ' '), new RegExp(`${older}; automatic failover still works`));
      const own = master.server.conninfo();
      const refused = await pgkeeper(['add-witness', 'w', own, '-d', own]);
      assert.equal(refused.code, 4);
      assert.match(refused.err, /member of this cluster/);
    });

    step(
      'an old worker takes over among new ones when the master is lost and one worker is stopped',
      async () => {
        const old = await three.master();
        const [away] = three.cluster.nodes.filter(({ name }) => name !== old.name && name !== 'n1');
        assert.ok(away !== undefined && old.name !== 'n1');
        await three.untilAllVote(old.name);
        await away.worker.stop();
        const since = performance.now();
        old.worker.killNow();
        old.server.kill();
        const next = await three.untilTakenOver(old, since);
        assert.equal(next.name, 'n1', 'n1 is the only node with a running worker');
        for (const { worker } of [away, old]) worker.start();
        await three.cluster.untilSettled('n1');
        await three.assertNothingLost(next);
        three.assertNoOverlap(since);
      },
    );

    step(
      'the SQL objects are upgraded under old and new workers, and no lease or commit is lost',
      async () => {
        const master = await three.master();
        await three.untilAllVote(master.name);
        const wall = Date.now();
        const { host, port } = master.server;
        const connection = { host, port, user: 'postgres', database: 'postgres' };
        const outcomes = await Promise.all([1, 2].map(() => migrateUp({ connection })));
        assert.deepEqual(outcomes.map(({ kind }) => kind).sort(), ['done', 'nothing-to-do']);
        if (master.server.installation.major >= 15)
          await master.server.query(grantsFor(keeperRole, { withoutPassword: true }));
        await three.untilWriting();
        await three.untilAllVote(master.name);
        const bad = three.cluster.nodes.flatMap(({ worker }) =>
          worker.decisions(wall).filter(({ reason }) => /lapsed|lost|claim|suspected|removed/.test(reason)),
        );
        assert.deepEqual(bad, []);
        await failOver();
      },
    );

    step('the old program knows that the objects are newer, and leaves them alone', async () => {
      const { server } = await three.master();
      const newer = `the installed objects have version ${programVersion()}, this program is ${version}`;
      const text = `${newer}; install the newer pgkeeper on this host; the worker continues to use them`;
      await until('the old worker logs the version difference', () =>
        readFileSync(three.node('n1').worker.logPath, 'utf8').includes(text),
      );
      const conninfo = `host=${server.host} port=${server.port} user=postgres dbname=postgres`;
      const migrated = await pgkeeper(['migrate', '-d', conninfo], {}, released.path);
      assert.equal(migrated.code, 0, migrated.err);
      assert.deepEqual(await server.query('select pgkeeper.version()'), [{ version: programVersion() }]);
    });

    step('after the last worker is upgraded, failover works and check reports one version', async () => {
      await upgradeWorker(three.node('n1'));
      const next = await failOver();
      await three.untilAllVote(next.name);
      const check = await passedCheck(next, '--verbose');
      assert.match(check.out, new RegExp(`objects of version ${programVersion()}`));
      assert.doesNotMatch(check.out, /this program is/);
      const [row] = await next.server.query<{ seen: number }>(
        'select count(*)::int as seen from pgkeeper.repl_status',
        [],
        'pgkeeper',
      );
      assert.equal(row?.seen, 3, 'the workers’ role can read the new objects');
    });
  });
}
