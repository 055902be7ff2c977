/** `npm run bench`: measures whole clusters over repeated runs on this machine. --help shows the options. */

import { randomInt } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { cpus, totalmem } from 'node:os';
import { readArguments, wrongUsage } from '#arguments';
import { findPostgres } from '../../src/process/find-postgres.js';
import { messageOf } from '../../src/text/error-text.js';
import { whyNoApplications } from '../support/applications/scene.js';
import { whyNoQuota } from '../support/cpu-quota.js';
import { gateFolder, whyNoGate } from '../support/gate-module.js';
import { whyNoHosts } from '../support/hosts.js';
import { whyNoEviction } from '../support/page-cache.js';
import { hasPatroni } from '../support/patroni.js';
import { whyNoPgBackRest } from '../support/pgbackrest.js';
import { whyNoPooledServer } from '../support/pooled-server.js';
import { whyMissing } from '../support/shipped-config.js';
import { whyNoSlowLinks } from '../support/slow-link.js';
import { whyNoUpgrade } from '../support/upgrade-scene.js';
import { measureApplications } from './applications.js';
import { measureLostHosts, measureRestoreTest } from './backups.js';
import { measureClientPath } from './client-path.js';
import { measureConnect } from './connect.js';
import { type Figure, figureTables, merged, type Results, ratioTable } from './figure.js';
import { measureGate } from './gate.js';
import { measureCommits, measureIdle } from './idle.js';
import { measureLoads, measureMaxLoads } from './load.js';
import {
  measureAfterRest,
  measureManyNodes,
  measureSlowLinks,
  measureThreeNodes,
  measureUnderPgbench,
} from './outages.js';
import { measureAtRest } from './peers/at-rest.js';
import { Comparison } from './peers/comparison.js';
import { measurePeers, peerParts } from './peers/schedule.js';
import { measurePooledSessions } from './pooled-sessions.js';
import { measureRandomFaults } from './random-faults.js';
import { measureDetection, measureRelease } from './release.js';
import { measureRestore } from './restore.js';
import { measureRoleChecks } from './role-checks.js';
import { measureSecondFaults } from './second-faults.js';
import { measureSessions, sessionCases } from './sessions.js';
import { Site } from './site.js';
import { measureBackup, measureSizes } from './size.js';
import { measureStarved } from './starved.js';
import { measureStatements } from './statements.js';
import { measureSubscription } from './subscription.js';
import { measureManyTables, measureUpgrade } from './upgrade.js';
import { measureWarming } from './warm.js';

/** By the name that --only takes. */
const cases = {
  crash: { runs: 7, what: 'SIGKILL for the master, against a failover by hand' },
  rested: { runs: 15, what: 'the same in a cluster from init whose workers rest' },
  switchover: { runs: 5, what: 'a planned switchover, against a failover by hand' },
  freeze: {
    runs: 15,
    what: 'a master silent from a random moment: the time beyond T, against a failover by hand',
  },
  freeze1s: { runs: 9, what: 'the same at T = 1 s' },
  nodes5: { runs: 3, what: 'a crash with 5 nodes, against 3 nodes' },
  nodes9: { runs: 5, what: 'a crash with 9 nodes, against 3 nodes' },
  statements: { runs: 3, what: 'the statements of a crash with 3 and with 9 nodes' },
  replicas: { runs: 3, what: 'a crash with 3 nodes and 8 replicas, against 3 nodes alone' },
  pgbench: { runs: 5, what: 'a crash under pgbench, against the same by hand' },
  slow: {
    runs: 3,
    what: 'a crash with round trips of 20 and 60 ms, against the same by hand; counts them; needs root',
  },
  second: { runs: 2, what: 'the master is lost while another node needs a rewind or a copy; needs root' },
  random: { runs: 1, what: 'a random fault or repair every 1 to 6 s for 3 minutes; needs root' },
  starved: { runs: 3, what: 'a crash with 4 % of a core for each of three hosts; needs root' },
  gate: { runs: 8, what: 'a crash and pgbench with the commit gate, against the same without it' },
  subscription: { runs: 5, what: "a subscription's small transactions with the commit gate, against none" },
  release: { runs: 8, what: 'a crash and pgbench with the commit gate, against the last release' },
  detection: { runs: 5, what: 'a crash, a frozen host and a stopped postmaster, against the last release' },
  load: { runs: 3, what: 'whether the master stays under queries, logins and ending sessions; needs root' },
  maxload: {
    runs: 1,
    what: 'the same loads, doubled until the master is killed, against the last release; needs root',
  },
  sessions: {
    runs: 5,
    what: 'a crash and a switchover with 100 and 1,000 sessions, against the same by hand',
  },
  postmaster: {
    runs: 5,
    what: 'a dead postmaster with 1,000 sessions, against the same by hand; needs root',
  },
  standbys: { runs: 5, what: 'a crash with 1,000 sessions on each standby, against the same by hand' },
  rest: { runs: 1, what: 'CPU, memory and logins of idle clusters beside Patroni, without and with proxies' },
  idle: { runs: 1, what: 'CPU and memory of worker and guard with default settings' },
  commits: { runs: 1, what: 'commits a second with and without workers' },
  http: { runs: 1, what: 'the latency of GET /primary' },
  upgrade: { runs: 3, what: 'a major upgrade to 18 at two sizes, against pg_upgrade --link alone' },
  tables: { runs: 1, what: "a major upgrade of many tables: pgkeeper's own time, and the workers' memory" },
  restore: { runs: 3, what: 'restore open of 100 MB and 1 GB, against the same restore by hand' },
  restoretest: {
    runs: 3,
    what: "what a restore test of 1 GB costs the master's commits, with 3 and 2 nodes",
  },
  archive: {
    runs: 10,
    what: "whether a later commit can be restored after the master's host is lost under bulk writes",
  },
  size: { runs: 3, what: 'commands, a failover and the workers with up to 300 databases and 50,000 tables' },
  backup: { runs: 1, what: "a full backup of 3 GB on one core, against 0.9.0's options" },
  warm: { runs: 3, what: 'reads of 750 MB after a switchover to a cold and to a warmed standby' },
  pooled: { runs: 7, what: "the CPU time that it costs to keep a pool's clients apart" },
  path: {
    runs: 7,
    what: 'three proxies with pools: the wait in a crash and a switchover, and pgbench, against none',
  },
  applications: {
    runs: 3,
    what: "five drivers' pools in a switchover, a rolling restart, a crash and a freeze",
  },
  connect: { runs: 3, what: 'five drivers behind pgkeeper connect while a host goes silent; needs root' },
  peers: { runs: 5, what: 'faults, beside Patroni; its CPU limit needs root' },
} as const;
type CaseName = keyof typeof cases;

const usage = `npm run bench [-- options]
  --only CASES      only these cases, with commas
  --runs N          runs of each case
  --freezes N       runs of freeze alone
  --switchovers N   runs of switchover alone
  --seed N          the faults of random (default: a new seed, which is printed)
  --idle SECONDS    the length of a run of idle (default 45)
  --minutes N       the length of rest (default 10)
  --http SECONDS    the length of a run of http (default 10)
  --tables N        the tables of tables (default 10000)
  --megabytes N     only this size in restore, restoretest and backup
  --share N         only this share of the full size in size (default: 0, 0.1 and 1)
  --rows KIND       only the frozen or only the new rows of warm
  --gate on|off     the cases from load to standbys only with or only without the commit gate
  --peers PARTS     only these parts of peers: ${peerParts.join()}
  --bin DIR         PostgreSQL's programs in DIR
  --json FILE       writes every measured value there too

Cases, with their default number of runs:
${Object.entries(cases)
  .map(([name, { runs, what }]) => `  ${name.padEnd(14)}${runs}  ${what}`)
  .join('\n')}`;

const { values } = readArguments({
  usage,
  numbers: [
    'runs',
    'freezes',
    'switchovers',
    'seed',
    'idle',
    'minutes',
    'http',
    'tables',
    'megabytes',
    'share',
  ],
  options: {
    runs: { type: 'string' },
    freezes: { type: 'string' },
    switchovers: { type: 'string' },
    seed: { type: 'string' },
    idle: { type: 'string', default: '45' },
    minutes: { type: 'string', default: '10' },
    http: { type: 'string', default: '10' },
    tables: { type: 'string', default: '10000' },
    megabytes: { type: 'string' },
    share: { type: 'string' },
    rows: { type: 'string' },
    gate: { type: 'string' },
    peers: { type: 'string' },
    only: { type: 'string' },
    bin: { type: 'string' },
    json: { type: 'string' },
  },
});

const chosen = values.only?.split(',') ?? Object.keys(cases);
for (const name of chosen)
  if (!Object.hasOwn(cases, name)) wrongUsage(`--only: there is no case "${name}"`, usage);
for (const name of ['runs', 'freezes', 'switchovers', 'seed', 'tables'] as const)
  if (values[name]?.includes('.')) wrongUsage(`--${name} takes a whole number, not "${values[name]}"`, usage);

const rowKinds = (['frozen', 'new'] as const).filter((kind) => kind === (values.rows ?? kind));
if (rowKinds.length === 0) wrongUsage(`--rows takes frozen or new, not "${values.rows}"`, usage);

const gates = ['off', 'on'].filter((one) => one === (values.gate ?? one));
if (gates.length === 0) wrongUsage(`--gate takes on or off, not "${values.gate}"`, usage);

const chosenPeerParts = (values.peers?.split(',') ?? peerParts).map(
  (name) =>
    peerParts.find((part) => part === name) ?? wrongUsage(`--peers: there is no part "${name}"`, usage),
);

/** 0 for a case that is left out. */
function runsOf(name: CaseName): number {
  if (!chosen.includes(name)) return 0;
  if ((name === 'idle' || name === 'http') && Number(values[name]) === 0) return 0;
  const own = name === 'freeze' ? values.freezes : name === 'switchover' ? values.switchovers : undefined;
  return Number(own ?? values.runs ?? cases[name].runs);
}

const installation = findPostgres(values.bin ?? null);
const site = new Site(installation);
const results: Results = { ratios: [], figures: [] };
const failures: string[] = [];

/** A case that fails is reported, and the others still run. `whyNot` names what this machine lacks. */
async function run(
  names: readonly CaseName[],
  measure: (runs: number) => Promise<Results | readonly Figure[]>,
  whyNot: () => string | null = () => null,
): Promise<void> {
  const runs = Math.max(...names.map(runsOf));
  if (runs === 0) return;
  const why = whyNot();
  if (why !== null) return void process.stderr.write(`!! NOT MEASURED: ${names.join(', ')}: ${why}\n`);
  try {
    const measured = await measure(runs);
    if ('ratios' in measured) results.ratios.push(...measured.ratios);
    results.figures.push(...('ratios' in measured ? measured.figures : measured));
  } catch (error) {
    failures.push(`!! FAILED: ${names.join(', ')}: ${messageOf(error)}`);
    process.stderr.write(`${failures.at(-1)}\n${site.logs()}\n`);
  } finally {
    await site.clear();
  }
}

async function roleChecks(runs: number): Promise<readonly Figure[]> {
  const cluster = await site.managed();
  site.startWriter(cluster);
  const all: Figure[] = [];
  for (let done = 0; done < runs; done++)
    all.push(...(await measureRoleChecks(cluster, Number(values.http))));
  return merged(all);
}

await run(['crash', 'switchover', 'freeze', 'freeze1s'], () =>
  measureThreeNodes(site, {
    crash: runsOf('crash'),
    switchover: runsOf('switchover'),
    freeze: runsOf('freeze'),
    freeze1s: runsOf('freeze1s'),
  }),
);
await run(
  ['rested'],
  (runs) => measureAfterRest(site, runs),
  () => (gateFolder(installation) === null ? whyNoGate : null),
);
await run(['nodes5'], (runs) => measureManyNodes(site, { nodes: 5 }, 1.5, runs));
await run(['nodes9'], (runs) => measureManyNodes(site, { nodes: 9 }, 3, runs));
await run(['statements'], (runs) => measureStatements(site, runs));
await run(['replicas'], (runs) => measureManyNodes(site, { nodes: 3, replicas: 8 }, 2, runs));
await run(['pgbench'], (runs) => measureUnderPgbench(site, runs));
await run(
  ['slow'],
  (runs) => measureSlowLinks(site, runs),
  () => whyNoHosts() ?? whyNoSlowLinks(),
);
await run(['second'], (runs) => measureSecondFaults(site, runs), whyNoHosts);
await run(
  ['starved'],
  (runs) => measureStarved(site, runs),
  () => whyNoQuota() ?? (gateFolder(installation) === null ? whyNoGate : null),
);
const seed = Number(values.seed ?? randomInt(1, 1_000_000));
await run(['random'], (runs) => measureRandomFaults(site, seed, runs), whyNoHosts);
await run(
  ['subscription'],
  (runs) => measureSubscription(site, runs),
  () => (gateFolder(installation) === null ? whyNoGate : null),
);
await run(
  ['gate'],
  (runs) => measureGate(site, runs),
  () => (gateFolder(installation) === null ? whyNoGate : null),
);
await run(
  ['release'],
  (runs) => measureRelease(site, runs),
  () => (gateFolder(installation) === null ? whyNoGate : null),
);
await run(['detection'], (runs) => measureDetection(site, runs));
for (const hasGate of gates.map((one) => one === 'on')) {
  const whyNot = () => (hasGate && gateFolder(installation) === null ? whyNoGate : null);
  const whyNoLoad = () => (process.getuid?.() === 0 ? whyNot() : 'only root can favour a worker');
  await run(['load'], (runs) => measureLoads(site, hasGate, runs), whyNoLoad);
  await run(['maxload'], () => measureMaxLoads(site, hasGate), whyNoLoad);
  for (const name of ['sessions', 'postmaster', 'standbys'] as const)
    await run(
      [name],
      (runs) => measureSessions(site, sessionCases[name], hasGate, runs),
      name === 'postmaster' ? whyNoLoad : whyNot,
    );
}
await run(['idle'], (runs) => measureIdle(site, Number(values.idle), runs));
await run(['commits'], (runs) => measureCommits(site, runs));
await run(['http'], roleChecks);
await run(['upgrade'], measureUpgrade, () => whyNoUpgrade || null);
await run(
  ['tables'],
  (runs) => measureManyTables(Number(values.tables), runs),
  () => whyNoUpgrade || null,
);
for (const megabytes of values.megabytes === undefined ? [100, 1024] : [Number(values.megabytes)])
  await run(
    ['restore'],
    (runs) => measureRestore(megabytes, runs),
    () => whyNoPgBackRest() || null,
  );
for (const nodes of [3, 2])
  await run(
    ['restoretest'],
    (runs) => measureRestoreTest(nodes, Number(values.megabytes ?? 1024), runs),
    () => whyNoPgBackRest() || null,
  );
await run(['archive'], measureLostHosts, () => whyNoPgBackRest() || null);
const shares = values.share === undefined ? [0, 0.1, 1] : [Number(values.share)];
await run(
  ['size'],
  (runs) => measureSizes(shares, runs),
  () => whyNoPgBackRest() || null,
);
await run(
  ['backup'],
  (runs) => measureBackup(Number(values.megabytes ?? 3072), runs),
  () => whyNoPgBackRest() || null,
);
await run(['warm'], (runs) => measureWarming(site, rowKinds, runs), whyNoEviction);
await run(['pooled'], measurePooledSessions, () => whyNoPooledServer || null);
await run(
  ['path'],
  (runs) => measureClientPath(site, runs),
  () => whyMissing('haproxy-13', 'pgbouncer-13'),
);
await run(['applications'], (runs) => measureApplications(site, runs), whyNoApplications);
await run(
  ['connect'],
  (runs) => measureConnect(site, runs),
  () => whyNoHosts() ?? whyNoApplications(),
);
const whyNoPatroni = () => (hasPatroni() ? null : 'patroni-13 or etcd is missing');
await run(
  ['rest'],
  () => measureAtRest(site, installation, Number(values.minutes)),
  () => whyNoPatroni() ?? whyMissing('haproxy-13', 'pgbouncer-13'),
);
const peers = new Comparison();
await run(
  ['peers'],
  (runs) => measurePeers(site, installation, peers, chosenPeerParts, runs).then(() => []),
  whyNoPatroni,
);

const machine = `${cpus().length} x ${cpus()[0]?.model.trim() ?? '?'}, ${Math.round(totalmem() / 2 ** 30)} GiB, PostgreSQL ${installation.version}, Node.js ${process.version}`;
console.log(`\nMeasured on ${machine}. All servers, workers and clients share this machine.`);
if (results.ratios.length > 0) console.log(`\n${ratioTable(results.ratios)}`);
for (const table of figureTables(results.figures)) console.log(`\n${table}`);
if (peers.notes.length > 0) console.log(`\n${peers.table()}`);
for (const failure of failures) console.log(`\n${failure}`);
if (values.json !== undefined)
  writeFileSync(values.json, JSON.stringify({ machine, ...results, peers }, null, 2));
process.exit(failures.length === 0 ? 0 : 1);
