/** Runs one of PostgreSQL's own suites against a server, from the source tree that scripts/regress.mjs has built. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { cpSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { freshFolder } from '../../src/testbed/owned-folder.js';
import type { TestServer } from '../../src/testbed/server.js';

const required = (name: string): string =>
  process.env[name] ?? assert.fail('run this with `npm run regress`');
const source = required('PGKEEPER_REGRESS_SOURCE');
/** The files in this folder outlast the run. */
export const resultsFolder: string = required('PGKEEPER_REGRESS_RESULTS');

export interface Suite {
  readonly name: string;
  readonly driver: string;
  readonly schedule: string;
  readonly database: string;
  /** Tests that a schedule may leave out, because they need max_prepared_transactions. */
  readonly extraTests: readonly string[];
  /** Whether a test can run without those before it. */
  readonly hasIndependentTests: boolean;
}

const allSuites: readonly Suite[] = [
  {
    name: 'regress',
    driver: 'pg_regress',
    schedule: 'parallel_schedule',
    database: 'regression',
    extraTests: [],
    hasIndependentTests: false,
  },
  {
    name: 'isolation',
    driver: 'pg_isolation_regress',
    schedule: 'isolation_schedule',
    database: 'isolation_regression',
    extraTests: ['prepared-transactions', 'prepared-transactions-cic'],
    hasIndependentTests: true,
  },
];

/** The suites of this run. */
export const suites: readonly Suite[] = allSuites.filter(({ name }) =>
  ['', name].includes(required('PGKEEPER_REGRESS_SUITE')),
);

export interface SuiteResult {
  readonly passed: readonly string[];
  /** The tests whose output is not the one that PostgreSQL expects. */
  readonly differing: readonly string[];
  /** It has `results/TEST.out`, and `regression.diffs` if a test differs. */
  readonly folder: string;
}

const inputOf = ({ name }: Suite): string => join(source, 'src', 'test', name);

function scheduledTests(suite: Suite): readonly string[] {
  const lines = readFileSync(join(inputOf(suite), suite.schedule), 'utf8').match(/(?<=^test:).*/gm) ?? [];
  return lines.flatMap((line) => line.trim().split(/\s+/));
}

/** The driver runs as the server's user, because the server writes files into the driver's output folder. */
async function runDriver(suite: Suite, server: TestServer, args: readonly string[]) {
  const output = freshFolder(server.folder, `${suite.name}-${randomUUID()}`);
  const { uid, gid } = statSync(output);
  const input = inputOf(suite);
  const options = [
    ...[`--host=${server.host}`, `--port=${server.port}`, '--user=postgres', `--dbname=${suite.database}`],
    ...[`--bindir=${server.installation.binDirectory}`, `--inputdir=${input}`, `--outputdir=${output}`],
    `--dlpath=${join(source, 'src', 'test', 'regress')}`,
  ];
  const env = { PATH: process.env['PATH'], HOME: output };
  const {
    code = 0,
    stdout,
    stderr,
  } = await promisify(execFile)(join(input, suite.driver), [...options, ...args], {
    cwd: output,
    env,
    uid,
    gid,
  }).catch((error) => error);
  const text = `${stdout}${stderr}`;
  writeFileSync(join(output, 'driver.log'), text);
  // 1 means that tests differ.
  assert.ok(code === 0 || code === 1, `${suite.driver} ended with ${code}:\n${text}`);
  return { output, text };
}

/** Without tests, the driver only creates its database. */
export async function createDatabase(suite: Suite, server: TestServer): Promise<void> {
  await runDriver(suite, server, ['--no-locale', '--encoding=UTF8']);
}

/** Runs all tests, or `only` those, in the database of `createDatabase`. The output is kept under `label`. */
export async function runSuite(
  suite: Suite,
  server: TestServer,
  label: string,
  only?: readonly string[],
): Promise<SuiteResult> {
  const scheduled = scheduledTests(suite);
  const extra = suite.extraTests.filter((test) => !scheduled.includes(test));
  const choice = only ?? [`--schedule=${join(inputOf(suite), suite.schedule)}`, ...extra];
  const { output, text } = await runDriver(suite, server, ['--use-existing', ...choice]);
  const folder = join(resultsFolder, `${label}-${suite.name}`);
  rmSync(folder, { recursive: true, force: true });
  cpSync(output, folder, { recursive: true });

  // PostgreSQL 16 and newer print TAP.
  const testsIn = (tap: RegExp, older: RegExp) => text.match(tap) ?? text.match(older) ?? [];
  const passed = testsIn(/(?<=^ok \d+ +[-+] )\S+/gm, /\S+(?= +\.\.\. ok )/g);
  const differing = testsIn(/(?<=^not ok \d+ +[-+] )\S+/gm, /\S+(?= +\.\.\. FAILED )/g);
  const wanted = only ?? [...scheduled, ...extra];
  assert.deepEqual([...passed, ...differing].sort(), wanted.toSorted(), `not every test has run:\n${text}`);
  return { passed, differing, folder };
}

export function outputOf({ folder }: SuiteResult, test: string): string {
  // Some tests print bytes that are not UTF-8.
  return readFileSync(join(folder, 'results', `${test}.out`), 'latin1');
}
