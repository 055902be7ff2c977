/** What `npm test`, `--full` and `--all` run, and that `--changed` knows every folder. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { newestMajor, oldestMajor } from '../../../src/core/formats/postgres-versions.js';
import { packageFolder } from '../../support/extension-files.js';

const script = (name: string) => import(pathToFileURL(join(packageFolder, 'scripts', 'tests', name)).href);
const { allRuns, fullList, mainPaths, runsBeyondMainPart } = await script('plan.mjs');
const { testsOf, testsOfFolders } = await script('changes.mjs');

const listed = (...args: readonly string[]) =>
  execFileSync(process.execPath, [join(packageFolder, 'scripts', 'test.mjs'), '--list', ...args], {
    encoding: 'utf8',
  })
    .trim()
    .split('\n');

const nameOf = (title: string) => title.split(' ')[0];

test('--full has npm test, what CI always runs, and the main test of each feature, each file once', async () => {
  const { alwaysInCi } = await script('ci-always.mjs');
  const full = listed('--full').map(nameOf);
  const features = readFileSync(join(packageFolder, 'CONTRIBUTING.md'), 'utf8').match(
    /(?<=`)(parallel|serial|servers)\/[\w/-]+(?=` \|)/gm,
  );
  assert.ok(features !== null && features.length >= 20);
  const wanted = [...listed(), ...alwaysInCi, ...features.map((name) => `integration/${name}`)];
  assert.deepEqual(
    wanted.filter((name) => !full.includes(name)),
    [],
  );
  assert.equal(new Set(full).size, full.length);
});

test('by the recorded times, --full takes less than an hour on two cores', async () => {
  const { estimateSeconds } = await script('estimate.mjs');
  const recorded = JSON.parse(readFileSync(join(packageFolder, 'test', 'durations.json'), 'utf8'));
  const runs = listed('--full')
    .map((title) => ({ title, name: nameOf(title) }))
    .filter(({ name = '' }) => name in recorded);
  // Lint, the build and the unit tests have no recorded times.
  const minutes = 4 + estimateSeconds(runs) / 60;
  assert.ok(minutes < 60, `${minutes} minutes: make a file cheaper, or shorten fullList in plan.mjs`);
});

test('with a pattern, --full runs any file once, also one that is not in its list', () => {
  assert.ok(!listed('--full').includes('integration/parallel/dumps'));
  assert.deepEqual(listed('--full', 'parallel/dumps,serial/failover,wal-room-logical'), [
    'integration/serial/failover',
    'integration/parallel/dumps',
    'integration/parallel/wal-room-logical on 16',
  ]);
});

test('npm test and the files from which CI chooses are every test file that needs no command of its own', () => {
  const files = readdirSync(join(packageFolder, 'test'), { recursive: true, encoding: 'utf8' })
    .filter((path) => path.endsWith('.test.ts') && !/^(packages|hosts|containers|regress)\//.test(path))
    .map((path) => path.replace('.test.ts', ''));
  const candidates = runsBeyondMainPart({ mainMajor: 18 }).map(({ name }: { name: string }) => name);
  assert.deepEqual([...listed(), ...candidates].sort(), files.sort());
  assert.match(
    readFileSync(join(packageFolder, '.ci', 'run'), 'utf8'),
    /^npm test -- "\$@"\nexec npm test -- --ci --no-build "\$@"$/m,
  );
});

test('a file runs on the versions that it depends on, and only where it has something to test', () => {
  const titles = (name: string, options: object) =>
    allRuns({ mainMajor: 15, ...options })
      .filter((job: { name: string }) => job.name === `integration/${name}`)
      .map((job: { title: string }) =>
        job.title.replace(`integration/${name}`, 'main').replace('main on ', ''),
      );
  const all = true;
  assert.deepEqual(titles('servers/poll', { all }), ['main', '19', '18', '17', '16', '14']);
  assert.deepEqual(titles('servers/gate', { all }), ['main', '19', '18', '17', '16', '14']);
  assert.deepEqual(titles('parallel/major-upgrade', { all }), ['main', '18', '17', '16', '14']);
  assert.deepEqual(titles('serial/failover', { all }), ['main', '19']);
  assert.deepEqual(titles('servers/copy-source', { all }), [
    'main',
    'main without pg_rewind and pg_basebackup',
  ]);
  assert.deepEqual(titles('servers/poll', {}), ['main']);
  assert.deepEqual(titles('parallel/logical-leftovers', {}), ['19']);
  assert.deepEqual(titles('parallel/logical-leftovers', { onlyMain: true }), ['main']);
  assert.deepEqual(titles('parallel/wal-room-logical', {}), ['16']);
  // Without the newest version, the one before takes its place, also as the target of the upgrade.
  assert.deepEqual(titles('parallel/logical-leftovers', { newest: 18 }), ['18']);
  assert.deepEqual(titles('servers/poll', { all, newest: 18 }), ['main', '18', '17', '16', '14']);
  assert.deepEqual(titles('parallel/major-upgrade', { all, newest: 18 }), ['main', '17', '16', '14']);
});

test('the tests run on the versions that the program supports', async () => {
  const tested = await script('versions.mjs');
  assert.deepEqual([tested.oldestMajor, tested.newestMajor], [oldestMajor, newestMajor]);
});

test('the lists of files and of folders name only what exists', () => {
  const names = [...Object.values(mainPaths), ...Object.values(testsOfFolders)].flat();
  const paths = [
    ...[...names, ...fullList].map((name) => `test/${name}${name.endsWith('/') ? '' : '.test.ts'}`),
    ...Object.keys(testsOfFolders),
  ];
  assert.deepEqual(
    paths.filter((path) => !existsSync(join(packageFolder, path))),
    [],
  );
  const folders = readdirSync(join(packageFolder, 'src'), { withFileTypes: true }).filter((one) =>
    one.isDirectory(),
  );
  assert.deepEqual(
    folders.filter(({ name }) => !(`src/${name}/` in testsOfFolders)),
    [],
  );
});

test('--changed takes the tests of the innermost folder, a changed test, and the users of a support file', () => {
  assert.deepEqual(testsOf('src/setup/set-address/arguments.ts'), ['integration/parallel/new-addresses']);
  assert.ok(testsOf('src/restore/copy/open.ts').includes('integration/parallel/restore/from-backup'));
  assert.deepEqual(testsOf('test/faults/cuts.test.ts'), ['faults/cuts']);
  assert.ok(testsOf('test/support/small-wal-disks.ts').includes('integration/parallel/wal-room'));
  assert.deepEqual(testsOf('src/core/SPEC.md'), []);
});

test('a missing newest version is reported, and is the one missing program that does not fail CI', async () => {
  const { Programs } = await script('programs.mjs');
  const offline = Object.assign(new Programs(), { fetchServer: async () => null });
  assert.equal(await offline.newestMajor(), newestMajor - 1);
  assert.match(
    offline.substitutes().join(),
    new RegExp(`PostgreSQL ${newestMajor}: .* ${newestMajor - 1} took its place`),
  );
  // Any advice fails a run with CI=true.
  assert.deepEqual(offline.advice(), []);
  await offline.server(oldestMajor);
  assert.match(offline.advice().join(), new RegExp(`Not tested on PostgreSQL ${oldestMajor}\\.`));
});
