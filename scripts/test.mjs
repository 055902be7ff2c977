// `npm test [-- PATTERN]`: installs what is missing, checks style and types, then runs every test: the quick ones two at a time, those
// with single servers and patient clusters three at a time, clusters whose times would suffer from neighbours one after the other. On the
// system's PostgreSQL, and what depends on the version on the oldest and the newest from conda-forge too. The simulation runs meanwhile.
import { spawnSync } from 'node:child_process';
import { statSync } from 'node:fs';
import { join, resolve } from 'node:path';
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
  --quick     no real servers, and few seeds in the simulation (about 3 minutes)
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
  /(registry-(functions|install|upgrade|rights|defaults|conninfo|settings)|assumptions|half-rewound|poll|schema-drift|vote-sessions|resignation|master-again|five-nodes)\.test\.js$/;
/** The folders of test/integration. `pace` stretches T, because clusters side by side slow each other down. */
const groups = [
  { folder: 'servers', title: 'real servers', concurrency: 3 },
  { folder: 'parallel', title: 'real clusters, three at a time', concurrency: 3, pace: 1.5 },
  { folder: 'serial', title: 'real clusters', concurrency: 1, pace: 1 },
];
/** Larger files tend to take longer, and a round ends soonest if they start first. */
const largestFirst = (a, b) => statSync(b).size - statSync(a).size;
/** Long, and seldom touched by a change, or cut as the faults below do it: with --all, or asked for. */
const isRare = /(long-history|tablespaces|partitions)\.test\.js$/;
/** Copies data by other means where pg_rewind and pg_basebackup are missing. */
const isCopying = all ? /(copy-source|clone|rejoin|switchover)\.test\.js$/ : /copy-source\.test\.js$/;
/** Of a file. */
const onServers = { timeoutMs: 10 * minute, secondTry: true };
/** Some tests leave out their longest steps, and the second of two modes. */
const isUsual = !all && given === null && pattern === '';
const part = isUsual ? 'usual' : '';
/** With --quick, the simulation runs few seeds, unless --all or a pattern asks for the full depth. */
const simulationPart = quick && !all && pattern === '' ? 'quick' : part;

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
  { concurrency: 2, environment: { PGKEEPER_TEST_PART: simulationPart }, timeoutMs: 40 * minute },
];
if (quick) await round(...simulation);
else {
  const paceOf = measurePace();
  const simulationEnds = roundAside(...simulation);
  keepServersInMemory();
  const servers = given === null ? await foundServers() : [[given, given]];
  for (const [i, [title, folder]] of servers.entries()) {
    const isChosen = (file) => !isUsual || (!isRare.test(file) && (i === 0 || dependsOnVersion.test(file)));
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
