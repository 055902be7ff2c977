/**
 * PostgreSQL's own suites on a master whose cluster has no worker. A test may differ from PostgreSQL's expected output
 * only if it has a refusal, and if the reference prints exactly the same. That covers the consequences of a refusal too.
 */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { permitOf, untilPermit, untilSpared } from '../support/permit.js';
import { installation } from '../support/setup-host.js';
import { createTablespace, runOnReference } from './reference.js';
import { outputOf, type SuiteResult, suites } from './suite.js';
import { SuiteCluster } from './suite-cluster.js';

const refusal = 'ERROR:  cannot run this statement while the pgkeeper worker has no lease';

const refusalsIn = (text: string): number => text.split(refusal).length - 1;

/** The reference gives no advice. */
const withoutAdvice = (output: string): string =>
  output.replace(new RegExp(`(${refusal}\n)DETAIL: .*\nHINT: .*\n`, 'g'), '$1');

function assertSameOutput(name: string, onPermit: SuiteResult, reference: SuiteResult): void {
  const lines = withoutAdvice(outputOf(onPermit, name)).split('\n');
  const expected = outputOf(reference, name).split('\n');
  const at = [...lines, undefined].findIndex((line, index) => line !== expected[index]);
  if (at === -1) return;
  const near = (all: readonly string[]) => all.slice(Math.max(0, at - 5), at + 5).join('\n');
  assert.fail(
    `${name} differs by more than the listed refusals.\nOn the permit:\n${near(lines)}\nOn the reference:\n${near(expected)}`,
  );
}

describe(`PostgreSQL ${installation.version} with assertions, on the permit`, () => {
  // Each refusal takes T, so T is short. The standbys of a busy machine may need longer for a confirmation.
  const cluster = new SuiteCluster('permit', {
    'pg_keeper.keepalive_time': '1s',
    'pg_keeper.keepalive_count': '2',
    'pg_keeper.hold_time': '30s',
  });
  let inUseAt: number;

  before(async () => {
    await cluster.create();
    await createTablespace(cluster.masterServer);
    await untilSpared(cluster.masterServer);
    await Promise.all(cluster.nodes.map(({ worker }) => worker.stop()));
    await untilPermit(cluster.masterServer, 'in-use');
    inUseAt = performance.now();
  });

  after(() => cluster.remove());

  for (const suite of suites)
    test(`${suite.name}: only the listed refusals differ, and no server is harmed`, async (context) => {
      const result = await cluster.runSuite(suite);
      const { passed, differing, folder } = result;
      const counts = differing.map((name) => ({ name, refusals: refusalsIn(outputOf(result, name)) }));
      context.diagnostic(`${passed.length} of ${passed.length + differing.length} tests pass`);
      for (const { name, refusals } of counts) context.diagnostic(`refusals in ${name}: ${refusals}`);
      const others = counts.flatMap(({ name, refusals }) => (refusals === 0 ? [name] : [])).join(', ');
      assert.equal(others, '', `${others}: no refusal explains the difference in ${folder}/regression.diffs`);
      if (differing.length === 0) return;

      const reference = await runOnReference(suite, differing);
      for (const name of differing) assertSameOutput(name, result, reference);
      const notRefused = reference.differing.filter(
        (name) => !differing.includes(name) && refusalsIn(outputOf(reference, name)) > 0,
      );
      assert.deepEqual(notRefused, [], 'the gate has let a listed statement pass');
    });

  cluster.step('the permit was in use throughout, and each refusal had SQLSTATE 25006', async () => {
    const elapsedMs = performance.now() - inUseAt;
    const { state, withoutLeaseMs } = await permitOf(cluster.masterServer);
    assert.equal(state, 'in-use');
    assert.ok(withoutLeaseMs >= Math.floor(elapsedMs), `only for ${withoutLeaseMs} of ${elapsedMs} ms`);
    const log = cluster.masterServer.log();
    assert.equal(refusalsIn(log.replaceAll(` 25006 ${refusal}`, '')), 0);
    assert.equal(log.match(/^.*cannot commit because the commit gate.*/gm), null);
  });
});
