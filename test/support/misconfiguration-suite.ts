/**
 * Applies one misconfiguration at a time, reads `health.can_fail_over` on every node, and kills the master. The value must
 * never be true beside a failover that fails. A false alarm is only reported.
 *
 * PGKEEPER_TEST_CASES=NAME,NAME selects cases.
 */
import assert from 'node:assert/strict';
import { after, describe, type TestContext, test } from 'node:test';
import type { TestNode } from '../../src/testbed/cluster.js';
import { messageOf } from '../../src/text/error-text.js';
import { ForecastCluster, promisesFailover } from './forecast-cluster.js';
import { control, type Misconfiguration, misconfigurations } from './misconfigurations.js';
import { Misconfigurator } from './misconfigurator.js';
import { withLogs } from './safety.js';

const table = [control, ...misconfigurations];
const named = (name: string) => table.find((one) => one.name === name) ?? assert.fail(`no case ${name}`);
const chosen = process.env['PGKEEPER_TEST_CASES']?.split(',').map(named) ?? table;

/** Whether the case is about logins: rules, passwords, certificates and rights. */
export const isAboutAccess = ({ name }: Misconfiguration): boolean =>
  /^(hba|pass|certificate|key)|-right$/.test(name);

const made: ForecastCluster[] = [];
/** Clusters whose last fault is undone. */
const idle: ForecastCluster[] = [];

async function takeCluster(context: TestContext): Promise<readonly [ForecastCluster, TestNode]> {
  const used = idle.pop();
  if (used !== undefined)
    try {
      used.reload();
      for (const { worker } of used.nodes) if (!worker.isRunning()) worker.start();
      return [used, await used.untilHealthy()];
    } catch (error) {
      context.diagnostic(`the cluster of an earlier case is replaced: ${messageOf(error)}\n${used.logs(30)}`);
      await used.remove();
    }
  const cluster = new ForecastCluster();
  made.push(cluster);
  try {
    await cluster.create();
    return [cluster, await cluster.untilHealthy()];
  } catch (error) {
    const logs = cluster.logs();
    await cluster.remove();
    throw withLogs(error, logs);
  }
}

function verdictOf(isPromised: boolean, works: boolean): string {
  if (isPromised === works) return 'right';
  return isPromised ? 'MISS' : 'false alarm';
}

async function compare(context: TestContext, one: Misconfiguration): Promise<void> {
  const [cluster, master] = await takeCluster(context);
  const [next] = await master.server.poll<{ name: string }>(
    'select next_master as name from pgkeeper.health',
  );
  const targets = cluster.nodes.filter(({ name }) =>
    one.onOneStandby ? name === next?.name : name !== master.name,
  );
  const fault = new Misconfigurator(
    cluster,
    master.server,
    targets.map(({ server }) => server),
  );
  try {
    assert.notEqual(targets.length, 0, 'health names no next master');
    await one.apply(fault);
    cluster.reload();
    // The fault must lie dormant. The write also gives the standbys something to replay.
    await cluster.write(master);
    const health = await cluster.forecast();
    assert.ok(
      health.some(({ value }) => value !== undefined),
      JSON.stringify(health),
    );
    const { works, text } = await cluster.failOver(master);
    const isPromised = promisesFailover(health);
    const values = health.map(({ node, value }) => `${node}=${value === undefined ? 'no answer' : value}`);
    const reasons = new Set(health.flatMap(({ reason }) => reason ?? []));
    context.diagnostic(
      [
        `${one.name}: ${verdictOf(isPromised, works)}`,
        `health ${values.join(' ')}`,
        `reason: ${[...reasons].join(' / ') || 'none'}`,
        `the failover from ${master.name} ${works ? 'works' : 'fails'}: ${text}`,
      ].join(' | '),
    );
    assert.ok(works || !isPromised, `can_fail_over was true, but ${text}`);
    if (one === control)
      assert.ok(
        health.every(({ value }) => value === true),
        'a healthy cluster must promise a failover',
      );
  } catch (error) {
    throw withLogs(error, cluster.logs());
  } finally {
    if (await fault.undo()) idle.push(cluster);
    else await cluster.remove();
  }
}

export function misconfigurationSuite(matches: (one: Misconfiguration) => boolean): void {
  // A case mostly waits, so two clusters share the table.
  describe('can_fail_over is never true beside a failover that fails', { concurrency: 2 }, () => {
    after(() => Promise.all(made.map((cluster) => cluster.remove())));
    for (const one of chosen.filter(matches))
      test(`${one.name} (${one.report})`, (context) => compare(context, one));
  });
}
