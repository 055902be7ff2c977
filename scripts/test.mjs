// `npm test [-- PATTERN]`: installs what is missing, checks style and types, then runs every test: the quick ones two at a time, those
// with single servers and patient clusters three at a time, clusters whose times would suffer from neighbours one after the other. On the
// system's PostgreSQL, and what depends on the version on the oldest and the newest from conda-forge too. The simulation runs meanwhile.
import { spawnSync } from 'node:child_process';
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
  PATTERN     the test files whose path contains it (default: all, and style)
  --quick     without real servers
  --all       every test, also the longest, on every version of PostgreSQL
  --bin DIR   every file on PostgreSQL's programs in DIR alone`;
const { values, positionals } = readArguments({
  usage,
  options: { quick: { type: 'boolean' }, all: { type: 'boolean' }, bin: { type: 'string' } },
  positionals: 1,
});
const { quick = false, all = false } = values;
const [pattern = ''] = positionals;
const given = values.bin === undefined ? null : resolve(values.bin);
/** What differs from one major version to the next: SQL, views and functions, votes, and one failover. */
const dependsOnVersion =
  /(registry-(functions|install|upgrade|rights|defaults|conninfo|settings)|assumptions|half-rewound|look|schema-drift|vote-sessions|resignation|master-again|five-nodes)\.test\.js$/;
/** Single servers, in folders and on ports of their own: no times of a cluster are looked at. */
const isLight =
  /(registry-.*|assumptions|half-rewound|look|schema-drift|vote-sessions|resignation|master-again|commands-refused|older-source|copy-inside|copy-source|former-master|libpq)\.test\.js$/;
/** Clusters in which little hangs on when things happen: several at a time, with a longer T. In this order, the longest first. */
const patient =
  `two-nodes rejoin archive-gap slots planned-work pgbouncer witness clone commands behind-its-back rolling-upgrade
  standbys advice operator-mistakes session-defaults boot adopt failover-by-hand missing-wal archive service-manager tls demo lags-and-history namesake tablespaces long-history`.split(
    /\s+/,
  );
const placeOf = (file) => patient.indexOf(basename(file, '.test.js'));
/** Long, and seldom touched by a change, or cut as the faults below do it: with --all, or asked for. */
const isRare = /(long-history|tablespaces|partitions)\.test\.js$/;
/** Copies data by other means where pg_rewind and pg_basebackup are missing. */
const isCopying = all ? /(copy-source|clone|rejoin|switchover)\.test\.js$/ : /copy-source\.test\.js$/;
/** Of a file. */
const onServers = { timeoutMs: 10 * minute, secondTry: true };
/** Some tests leave out their longest steps, and the second of two modes. */
const isUsual = !all && given === null && pattern === '';
const part = isUsual ? 'usual' : '';

/** The first of them is tested with everything. */
async function foundServers() {
  const system = await systemServer();
  const found = [["the system's PostgreSQL", system?.binDirectory ?? null]];
  for (const major of all ? [18, 17, 16, 14] : [18, 14])
    if (major !== system?.major) found.push([`PostgreSQL ${major} from conda-forge`, condaServer(major)]);
  const there = found.filter(([, folder]) => folder !== null);
  const reasons = await Promise.all(there.map(([, folder]) => whyOutOfReach(folder)));
  for (const reason of new Set(reasons)) if (reason !== null) console.log(`\n!! ${reason}`);
  const usable = there.filter((_, i) => reasons[i] === null);
  if (usable.length === 0) {
    console.log(
      "\n!! No PostgreSQL to test with: install the system's (Debian: apt-get install postgresql).",
    );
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

await round('core, settings, command line', filesIn('unit', pattern), {
  concurrency: 2,
  timeoutMs: 5 * minute,
});
const simulation = [
  'a whole cluster in virtual time',
  filesIn('simulation', pattern),
  { concurrency: 2, environment: { PGKEEPER_TEST_PART: part }, timeoutMs: 40 * minute },
];
if (quick) await round(...simulation);
else {
  const paceOf = measurePace();
  const simulationEnds = roundAside(...simulation);
  keepServersInMemory();
  const servers = given === null ? await foundServers() : [[given, given]];
  for (const [i, [title, folder]] of servers.entries()) {
    const files = filesIn('integration', pattern);
    const chosen = isUsual
      ? files.filter((file) => !isRare.test(file) && (i === 0 || dependsOnVersion.test(file)))
      : files;
    const environment = { PGKEEPER_TEST_BIN: folder, PGKEEPER_TEST_PART: part };
    const clusters = chosen.filter((file) => !isLight.test(file));
    await round(
      `real servers: ${title}`,
      chosen.filter((file) => isLight.test(file)),
      { concurrency: 3, environment, ...onServers },
    );
    await round(
      `real clusters, three at a time: ${title}`,
      clusters.filter((file) => placeOf(file) >= 0).sort((a, b) => placeOf(a) - placeOf(b)),
      {
        concurrency: 3,
        environment: { ...environment, ...paceOf(1.5) },
        ...onServers,
      },
    );
    await round(
      `real clusters: ${title}`,
      clusters.filter((file) => placeOf(file) < 0),
      {
        concurrency: 1,
        environment: { ...environment, ...paceOf(1) },
        ...onServers,
      },
    );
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
    await round('faults on real hosts, a part (all of them: npm run faults)', filesIn('faults', pattern), {
      concurrency: 1,
      environment: { PGKEEPER_TEST_BIN: first[1], PGKEEPER_FAULTS: 'quick', ...paceOf(1) },
      ...onServers,
    });
  }
  await simulationEnds();
}
if (styleFailed) {
  console.log('\n!! biome found something, see the beginning of this output');
  total.failed += 1;
}
finish();
