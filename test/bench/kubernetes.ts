/**
 * `npm run containers -- --bench`: the time without writes when the master's container is killed. The versions take
 * turns on one kubelet, each with its own image and its chart's defaults. Arguments: RUNS VERSION...
 */
import assert from 'node:assert/strict';
import { cpus } from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';
import { until } from '../../src/testbed/until.js';
import { Kubernetes } from '../support/kubernetes.js';
import { describeWrites, recordWrites } from '../support/kubernetes-client.js';
import { namespace, Release } from '../support/kubernetes-release.js';
import { type Figure, figureTables, merged } from './figure.js';
import { decisionsBetween, stepsOf } from './kubernetes-timeline.js';

/** The client writes for this long before the kill. Up to a second more moves the kill against the periodic checks. */
const warmUpMs = 2000;

async function install(db: Release, version: string): Promise<void> {
  await db.kubernetes.addVolumes(3);
  // Without `resources`, the tests' smaller request would replace the chart's.
  if (version === 'tree') return db.helm('install', { resources: {} });
  await db.kubernetes.importReleasedImage(version);
  await db.installReleased(version, {});
  assert.equal(await db.sql('select pgkeeper.version()'), version);
}

async function measureKill(db: Release, master: string, version: string): Promise<Figure[]> {
  const container = await db.container(master);
  const record = await recordWrites(db, async (writes) => {
    await delay(warmUpMs + 1000 * Math.random());
    await db.kubernetes.ctr('tasks', 'kill', '--signal', 'SIGKILL', container);
    // The wait for a whole release runs kubectl, which would take CPU time from the failover.
    await writes.untilMasterChanged();
  });
  console.log(`\n${version}, ${master} killed: ${describeWrites(record)}`);
  const [change, ...further] = record.changes;
  if (change === undefined || further.length > 0)
    throw new Error(`the master changed ${record.changes.length} times after one kill:\n${await db.logs()}`);

  const decisions = await decisionsBetween(db, change.from, change.to);
  for (const { afterMs, node, text, reason } of decisions)
    console.log(`${afterMs.toFixed(0).padStart(7)} ms  ${node}: ${text} [${reason}]`);
  const steps = stepsOf(decisions, await db.master(), change.to - change.from);
  return [{ name: 'time without writes', ms: record.longestGapMs }, ...steps].map(({ name, ms }) => ({
    name: `${version}: ${name}`,
    unit: 'ms',
    values: [ms],
  }));
}

async function measureVersion(db: Release, version: string, runs: number): Promise<Figure[]> {
  await install(db, version);
  const figures: Figure[] = [];
  for (let run = 1; run <= runs; run++) {
    const master = await db.master();
    figures.push(...(await measureKill(db, master, version)));
    if (run === runs) break;
    // The kubelet delays a container's second restart. In a new pod, every kill is the first.
    await db.kubectl('delete', 'pod', master);
    await db.untilWhole();
  }
  return figures;
}

const [runs = '', ...versions] = process.argv.slice(2);
console.log(`Starting Kubernetes on ${cpus().length} x ${cpus()[0]?.model}`);
const kubernetes = await Kubernetes.start();
try {
  await kubernetes.addNamespace(namespace);
  const figures: Figure[] = [];
  for (const [turn, version] of versions.entries()) {
    const db = new Release(kubernetes, `db${turn}`);
    figures.push(...(await measureVersion(db, version, Number(runs))));
    if (turn === versions.length - 1) break;
    await db.uninstall();
    await until('the proxies are gone', async () => (await db.pods('proxy')).length === 0, 150_000, 1000);
  }
  console.log(`\n${figureTables(merged(figures)).join('\n\n')}`);
} finally {
  kubernetes.box.stop();
}
