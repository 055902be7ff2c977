// `npm test [-- PATTERN]`: installs what is missing, checks style and types, and runs the tests.
//
// Unit tests run two at a time. Tests with single servers or with tolerant clusters run three at a time, and
// timing-sensitive clusters run alone. They use the system's PostgreSQL. Tests that depend on the version
// also run on the oldest and the newest one, from conda-forge. The simulation runs in the background.
import { spawnSync } from 'node:child_process';
import { statSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { readArguments } from './arguments.mjs';
import { keepServersInMemory } from './memory-folder.mjs';
import { measurePace } from './pace.mjs';
import { filesIn, finish, minute, round, roundAside, total } from './rounds.mjs';
import {
  bareServer,
  build,
  compile,
  condaServer,
  installDependencies,
  root,
  systemServer,
  whyOutOfReach,
} from './setup.mjs';

const usage = `npm test [-- [PATTERN] [options]]
  PATTERN     run only the test files whose path contains it (default: all)
  --quick     no real servers, and few seeds in the simulation (about 3 minutes)
  --all       every test, also the longest, on every version of PostgreSQL
  --bin DIR   every test, only with the PostgreSQL programs in DIR`;
const { values, positionals } = readArguments({
  usage,
  options: { quick: { type: 'boolean' }, all: { type: 'boolean' }, bin: { type: 'string' } },
  positionals: 1,
});
const { quick = false, all = false } = values;
const [pattern = ''] = positionals;
const given = values.bin === undefined ? null : resolve(values.bin);
/** Tests that depend on the major version: SQL, views and functions, votes, and one failover. */
const dependsOnVersion =
  /(registry-(functions|install|upgrade|rights|defaults|conninfo|settings)|assumptions|half-rewound|poll|schema-drift|vote-sessions|resignation|master-again|five-nodes|servers\/gate)\.test\.js$/;
/** The folders of test/integration. `pace` stretches T, because parallel clusters slow each other down. */
const groups = [
  { folder: 'servers', title: 'real servers', concurrency: 3 },
  { folder: 'parallel', title: 'real clusters, three at a time', concurrency: 3, pace: 1.5 },
  { folder: 'serial', title: 'real clusters', concurrency: 1, pace: 1 },
];
/** Larger files tend to take longer, and a round ends soonest if they start first. */
const largestFirst = (a, b) => statSync(b).size - statSync(a).size;
/**
 * These run only with --all, --bin or a pattern. They are long, and seldom affected by a change or covered by
 * the fault suite.
 */
const rareFiles = [
  'advice',
  'archive',
  'archive-gap',
  'boot',
  'clone-command',
  'dashboard',
  'durability',
  'from-patroni',
  'gate-adoption',
  'gate-cluster',
  'gate-setup',
  'haproxy',
  'lags-and-history',
  'logical-leftovers',
  'logical-slots',
  'logical-stop',
  'long-history',
  'major-upgrade',
  'master-history',
  'missing-wal',
  'monitoring',
  'operator-mistakes',
  'partitions',
  'pgbackrest',
  'pgbouncer',
  'replica-commands',
  'replication-host',
  'replicas',
  'restart',
  'second-site',
  'service-manager',
  'session-defaults',
  'set',
  'tablespaces',
  'two-networks',
];
const isRare = (file) => rareFiles.includes(basename(file, '.test.js'));
/** Tests that also run without pg_rewind and pg_basebackup, where data is copied by other means. */
const isCopying = all ? /(copy-source|clone|rejoin|switchover)\.test\.js$/ : /copy-source\.test\.js$/;
/** The options of a round on real servers. The timeout applies to each file. */
const onServers = { timeoutMs: 10 * minute, secondTry: true };
/** In the usual run, some tests skip their longest steps and the second of two modes. */
const isUsual = !all && given === null && pattern === '';
const part = isUsual ? 'usual' : '';
/** With --quick, the simulation runs few seeds, unless --all or a pattern asks for the full depth. */
const simulationPart = quick && !all && pattern === '' ? 'quick' : part;

/** Finds the usable PostgreSQL installations. The first one runs all tests. */
async function findServers() {
  const system = await systemServer();
  const found = [["the system's PostgreSQL", system?.binDirectory ?? null]];
  for (const major of all ? [18, 17, 16, 14] : [18, 14])
    if (major !== system?.major) found.push([`PostgreSQL ${major} from conda-forge`, condaServer(major)]);
  const there = found.filter(([, folder]) => folder !== null);
  const reasons = await Promise.all(there.map(([, folder]) => whyOutOfReach(folder)));
  for (const reason of new Set(reasons)) if (reason !== null) console.log(`\n!! ${reason}`);
  const usable = there.filter((_, i) => reasons[i] === null);
  if (usable.length === 0) {
    console.log('\n!! No PostgreSQL found to test with. Install it (on Debian: apt-get install postgresql).');
    total.failed += 1;
  }
  return usable;
}

let styleFailed = false;
installDependencies();
if (pattern === '') {
  const lint = spawnSync(join(root, 'node_modules', '.bin', 'biome'), ['check', '--error-on-warnings', '.'], {
    cwd: root,
    stdio: 'inherit',
  });
  if (lint.status !== 0) styleFailed = true;
}
compile();
build();

await round('unit tests', filesIn('unit', pattern), {
  concurrency: 2,
  timeoutMs: 5 * minute,
});
const simulation = [
  'simulation',
  filesIn('simulation', pattern),
  { concurrency: 2, environment: { PGKEEPER_TEST_PART: simulationPart }, timeoutMs: 40 * minute },
];
if (quick) await round(...simulation);
else {
  const paceOf = measurePace();
  const simulationEnds = roundAside(...simulation);
  keepServersInMemory();
  const servers = given === null ? await findServers() : [[given, given]];
  for (const [i, [title, folder]] of servers.entries()) {
    const isChosen = (file) => !isUsual || (!isRare(file) && (i === 0 || dependsOnVersion.test(file)));
    for (const group of groups) {
      const files = filesIn(join('integration', group.folder), pattern).filter(isChosen).sort(largestFirst);
      await round(`${group.title}: ${title}`, files, {
        concurrency: group.concurrency,
        environment: {
          PGKEEPER_TEST_BIN: folder,
          PGKEEPER_TEST_PART: part,
          ...(group.pace === undefined ? {} : paceOf(group.pace)),
        },
        ...onServers,
      });
    }
  }
  const [first] = servers;
  if (first !== undefined) {
    await round(
      'without pg_rewind and pg_basebackup',
      filesIn('integration', pattern).filter((file) => isCopying.test(file)),
      {
        concurrency: 1,
        environment: { PGKEEPER_TEST_BIN: bareServer(first[1]), PGKEEPER_TEST_PART: part, ...paceOf(1) },
        ...onServers,
      },
    );
    await round('some faults on real hosts (npm run faults runs all)', filesIn('faults', pattern), {
      concurrency: 1,
      environment: { PGKEEPER_TEST_BIN: first[1], PGKEEPER_FAULTS: 'quick', ...paceOf(1) },
      ...onServers,
    });
    if (all || pattern !== '')
      await round('packages', filesIn('packages', pattern), {
        concurrency: 1,
        environment: { PGKEEPER_TEST_BIN: first[1] },
        ...onServers,
        timeoutMs: 20 * minute,
      });
  }
  await simulationEnds();
}
if (styleFailed) {
  console.log('\n!! biome reported problems; see the beginning of this output');
  total.failed += 1;
}
finish();
