/** `npm run bench`: measures a whole cluster over repeated runs on this machine. --help shows the options. */
import { writeFileSync } from 'node:fs';
import { cpus, totalmem } from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';
import { readArguments, wrongUsage } from '#arguments';
import { findPostgres } from '../../src/process/find-postgres.js';
import { TestCluster } from '../../src/testbed/cluster.js';
import { type Failover, type Fault, failOver } from '../../src/testbed/failover.js';
import { costOf } from '../../src/testbed/process-cost.js';
import { until } from '../../src/testbed/until.js';
import { auditWrites, createWritesTable, Writer } from '../../src/testbed/writer.js';
import { atExit } from '../support/at-exit.js';
import { program } from '../support/command-line.js';
import { killGuards } from '../support/guards.js';
import { whyMissing } from '../support/shipped-config.js';
import type { Figure } from './figure.js';
import { measureHaproxy } from './haproxy.js';
import { measureRoleChecks } from './role-checks.js';

const usage = `npm run bench [-- options]
  --only CASES      only these, with commas: crash, freeze, switchover, idle, http, haproxy
  --runs N          failovers of each kind (default 20)
  --freezes N       with a frozen host (default 5)
  --switchovers N   (default 20)
  --idle SECONDS    how long the cost of an idle cluster is measured (default 60)
  --http SECONDS    how long role checks are sent (default 20)
  --bin DIR         PostgreSQL's programs in DIR
  --json FILE       writes the figures there too`;

const { values } = readArguments({
  usage,
  numbers: ['runs', 'freezes', 'switchovers', 'idle', 'http'],
  options: {
    runs: { type: 'string', default: '20' },
    freezes: { type: 'string', default: '5' },
    switchovers: { type: 'string', default: '20' },
    idle: { type: 'string', default: '60' },
    http: { type: 'string', default: '20' },
    only: { type: 'string' },
    bin: { type: 'string' },
    json: { type: 'string' },
  },
});

function quantiles(figure: Figure) {
  const sorted = [...figure.values].sort((a, b) => a - b);
  const at = (share: number) =>
    sorted[Math.min(sorted.length - 1, Math.floor(share * sorted.length))] ?? Number.NaN;
  return { min: at(0), median: at(0.5), max: at(1), runs: sorted.length };
}

const installation = findPostgres(values.bin ?? null);

async function withCluster<T>(
  keepaliveTime: string,
  run: (cluster: TestCluster, writer: Writer) => Promise<T>,
): Promise<T> {
  const cluster = new TestCluster({
    nodes: 3,
    installation,
    program,
    keepaliveTime,
    keepaliveCount: 3,
    syncNames: 'ANY 1 (n1, n2, n3)',
  });
  atExit(() => cluster.removeNow());
  try {
    await cluster.create();
    await createWritesTable(cluster.node('n1').server);
    const following = new Writer({
      servers: cluster.nodes.map(({ server }) => server),
      number: 1,
      pauseMs: 5,
    });
    try {
      return await run(cluster, following);
    } finally {
      await following.stop();
    }
  } finally {
    await cluster.remove();
  }
}

/**
 * Waits between faults until all servers can vote again. A server votes only once it has run for lease_ttl.
 */
async function repeatFaults(fault: Fault, times: number, figures: Figure[]): Promise<void> {
  if (times === 0) return;
  const outages: number[] = [];
  const steps = new Map<string, number[]>();
  let lost = 0;
  await withCluster('1s', async (cluster, writer) => {
    writer.start();
    await until('the client writes', () => writer.acknowledged.length > 20);
    for (let run = 0; run < times; run++) {
      await delay(3000);
      const failover = await failOver(cluster, writer, fault);
      outages.push(failover.outageMs);
      collect(failover, steps);
      process.stderr.write(`${fault} ${run + 1}/${times}: ${failover.outageMs.toFixed(0)} ms\n`);
      if (fault === 'freeze') {
        failover.oldMaster.worker.thaw();
        failover.oldMaster.server.thaw();
      }
      await cluster.untilSettled(failover.newMaster.name);
      lost += (await auditWrites([writer], failover.newMaster.server)).lost.length;
    }
  });
  const what = fault === 'kill' ? 'crash (SIGKILL)' : 'freeze (SIGSTOP), T = 3000 ms';
  figures.push({ name: `${what}: to the first acknowledged write`, unit: 'ms', values: outages });
  for (const [step, measured] of steps) figures.push({ name: `  ${step}`, unit: 'ms', values: measured });
  figures.push({ name: `${what}: acknowledged rows lost, all runs`, unit: 'rows', values: [lost] });
}

/**
 * Measures switchovers with synchronous replication on: from the old master's last write to the new master's
 * first.
 */
async function repeatSwitchovers(times: number, figures: Figure[]): Promise<void> {
  if (times === 0) return;
  const outages: number[] = [];
  let lost = 0;
  await withCluster('1s', async (cluster, writer) => {
    writer.start();
    await until('the client writes', () => writer.acknowledged.length > 20);
    for (let run = 0; run < times; run++) {
      await delay(3000);
      const old = await cluster.master();
      if (old === null) throw new Error('the cluster has no master');
      const at = performance.now();
      await old.server.query('select pgkeeper.switchover()');
      const first = await until(
        'another server acknowledges a write',
        () => writer.firstSince(at, old.name),
        60_000,
      );
      const last = writer.acknowledged.filter(({ server }) => server === old.name).at(-1);
      outages.push(first.at - (last?.at ?? at));
      process.stderr.write(`switchover ${run + 1}/${times}: ${outages.at(-1)?.toFixed(0)} ms\n`);
      await cluster.untilSettled(first.server);
      lost += (await auditWrites([writer], cluster.node(first.server).server)).lost.length;
    }
  });
  figures.push({
    name: 'switchover: last acknowledged write of the old master to the first of the new one',
    unit: 'ms',
    values: outages,
  });
  figures.push({ name: 'switchover: acknowledged rows lost, all runs', unit: 'rows', values: [lost] });
}

function collect(failover: Failover, steps: Map<string, number[]>): void {
  for (const { what, atMs } of failover.steps) steps.set(what, [...(steps.get(what) ?? []), atMs]);
}

/** Measures a settled cluster with default settings (keepalive 5 s x 3) and no writes. */
async function idle(seconds: number, figures: Figure[]): Promise<void> {
  await withCluster('5s', async (cluster) => {
    await delay(5000);
    const pids = cluster.nodes.map(({ worker }) => worker.pid ?? 0);
    const before = pids.map((pid) => costOf(pid).cpuSeconds);
    await delay(seconds * 1000);
    const after = pids.map((pid) => costOf(pid));
    const perMinute = after.map(({ cpuSeconds }, i) => ((cpuSeconds - (before[i] ?? 0)) * 60) / seconds);
    figures.push({
      name: 'worker of an idle cluster: CPU a minute (master, standby, standby)',
      unit: 's',
      values: perMinute,
    });
    figures.push({
      name: 'worker: resident memory',
      unit: 'MB',
      values: after.map(({ residentMb }) => residentMb),
    });
  });
}

/** Measures what the workers cost a client: single-row commits per second, with and without them. */
async function heartbeatCost(figures: Figure[]): Promise<void> {
  await withCluster('1s', async (cluster, writer) => {
    writer.start();
    const rate = async () => {
      const before = writer.acknowledged.length;
      await delay(5000);
      return (writer.acknowledged.length - before) / 5;
    };
    await delay(2000);
    const withWorkers = await rate();
    // Kill the guards too, or the master's guard would kill its server.
    await Promise.all(cluster.nodes.map(({ worker }) => worker.stop()));
    cluster.nodes.forEach(killGuards);
    const without = await rate();
    figures.push({
      name: 'commits a second of one client, workers running',
      unit: '1/s',
      values: [withWorkers],
    });
    figures.push({ name: 'the same, workers stopped', unit: '1/s', values: [without] });
  });
}

async function roleChecks(seconds: number, figures: Figure[]): Promise<void> {
  if (seconds === 0) return;
  await withCluster('1s', async (cluster, writer) => {
    writer.start();
    figures.push(...(await measureRoleChecks(cluster, seconds)));
  });
}

async function throughHaproxy(times: number, figures: Figure[]): Promise<void> {
  const why = whyMissing('haproxy');
  if (why !== null) process.stderr.write(`!! NOT MEASURED: ${why}\n`);
  if (times === 0 || why !== null) return;
  await withCluster('1s', async (cluster, writer) => {
    writer.start();
    figures.push(...(await measureHaproxy(cluster, writer, times)));
  });
}

const figures: Figure[] = [];
/** By the name that --only takes. */
const cases: Readonly<Record<string, () => Promise<void>>> = {
  crash: () => repeatFaults('kill', Number(values.runs), figures),
  freeze: () => repeatFaults('freeze', Number(values.freezes), figures),
  switchover: () => repeatSwitchovers(Number(values.switchovers), figures),
  idle: async () => {
    if (values.idle === '0') return;
    await idle(Number(values.idle), figures);
    await heartbeatCost(figures);
  },
  http: () => roleChecks(Number(values.http), figures),
  haproxy: () => throughHaproxy(Number(values.runs), figures),
};
const chosen = values.only?.split(',') ?? Object.keys(cases);
for (const name of chosen)
  if (!Object.hasOwn(cases, name))
    wrongUsage(`--only: there is no case "${name}". The cases are ${Object.keys(cases).join(', ')}`, usage);
for (const name of chosen) await cases[name]?.();

const machine = `${cpus().length} x ${cpus()[0]?.model.trim() ?? '?'}, ${Math.round(totalmem() / 2 ** 30)} GiB, PostgreSQL ${installation.version}, Node.js ${process.version}`;
console.log(`\n${machine}; three servers, workers and the client on this one machine\n`);
console.log('| figure | unit | min | median | max | runs |\n|---|---|---|---|---|---|');
for (const figure of figures) {
  const { min, median, max, runs } = quantiles(figure);
  const text = (value: number) => value.toFixed(figure.digits ?? (figure.unit === 's' ? 2 : 0));
  console.log(
    `| ${figure.name} | ${figure.unit} | ${text(min)} | ${text(median)} | ${text(max)} | ${runs} |`,
  );
}
if (values.json !== undefined) writeFileSync(values.json, JSON.stringify({ machine, figures }, null, 2));
process.exit(0);
