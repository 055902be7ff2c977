/** One host name with the addresses of three pools, on real drivers: which of them get past a bad first address. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { after, afterEach, before, beforeEach, describe, type TestContext, test } from 'node:test';
import { promisify } from 'node:util';
import { findPostgres } from '../../src/process/find-postgres.js';
import { until } from '../../src/testbed/until.js';
import { Site } from '../bench/site.js';
import { type Application, type Driver, drivers, sourceOf } from '../support/applications/application.js';
import {
  PoolHosts,
  type PoolWorkload,
  untilAllWait,
  untilAllWrite,
} from '../support/applications/pool-hosts.js';
import { PoolName, poolName, withPoolName } from '../support/applications/pool-name.js';
import { role, whyNoApplications } from '../support/applications/scene.js';
import { environment } from '../support/command-line.js';
import { whyNoHosts } from '../support/hosts.js';
import { manualBlock } from '../support/manual.js';
import { withLogs } from '../support/safety.js';

const installation = findPostgres(process.env['PGKEEPER_TEST_BIN'] || null);
const site = new Site(installation);
let scene: PoolHosts;
let name: PoolName;
/** The forms of `uri --pools`, with the name in place of the list. */
const uris = new Map<Driver | 'libpq', string>();

/** The host of the first address. It is a standby's, so that no client waits for a new master. */
const first = 'n2';
/** By chance, that many connections all avoid one of three pools in one of 190,000 runs. */
const manyConnections = 30;

const addressOf = (node: string): string => scene.hosts.placeOf(node).host;
const uriOf = (driver: Driver | 'libpq'): string => uris.get(driver) ?? assert.fail(driver);
/** With this option, a connection might never try the first address. */
const inOrder = (uri: string): string => uri.replace('load_balance_hosts=random&', '');

function step(title: string, body: (context: TestContext) => Promise<void>): void {
  const skip = !title.includes(process.env['PGKEEPER_HOSTS_CASE'] ?? '');
  test(title, { skip }, (context) =>
    body(context).catch((error: unknown) => {
      throw withLogs(error, `${scene.proxyLog}\n${site.logs()}`);
    }),
  );
}

function start(driver: Driver, workload: PoolWorkload): Application {
  return scene.start(driver, { uri: uriOf(driver), launcher: name.launcher, ...workload });
}

async function run(...command: readonly string[]): Promise<string> {
  const [program = '', ...args] = [...name.launcher, ...command];
  const options = { env: environment({ PGPASSWORD: role }), timeout: 30_000 };
  return (await promisify(execFile)(program, args, options)).stdout.trim();
}

/** One client of each driver, which connects after `goOn`. */
async function startWaitingClients(): Promise<readonly Application[]> {
  const all = drivers.map((driver) =>
    start(driver, { uri: inOrder(uriOf(driver)), writers: 1, variables: { APP_WAIT_AFTER: '0' } }),
  );
  await untilAllWait(all);
  return all;
}

/** Returns the error of each driver's first transaction, or '' if the master has committed it. */
async function connectAll(all: readonly Application[], context: TestContext): Promise<Map<Driver, string>> {
  const since = Date.now();
  const errors = new Map<Driver, string>();
  for (const one of all) one.goOn();
  for (const one of all) {
    const { at, error } = await until(`${one.driver} commits or fails`, () => one.firstTransaction, 60_000);
    context.diagnostic(`${one.driver}: ${error || 'commit'} after ${at - since} ms`);
    errors.set(one.driver, error);
  }
  return errors;
}

function assertErrors(
  errors: ReadonlyMap<Driver, string>,
  expected: Readonly<Record<Driver, RegExp | null>>,
): void {
  for (const driver of drivers) {
    const error = errors.get(driver) ?? assert.fail(driver);
    assert.match(error, expected[driver] ?? /^$/, `${driver}: ${error || 'no error'}`);
  }
}

/** Fails unless psql, which tries the addresses in their order, reaches the master. */
async function connectPsql(context: TestContext): Promise<void> {
  const psql = join(installation.binDirectory, 'psql');
  const since = Date.now();
  assert.equal(await run(psql, '-XAt', '-c', 'select pg_is_in_recovery()', inOrder(uriOf('libpq'))), 'f');
  context.diagnostic(`libpq ${installation.major}: answer after ${Date.now() - since} ms`);
}

/** With `load_balance_hosts`, no connection of libpq or psycopg fails, and they spread over exactly these hosts. */
async function assertSpreadOver(...nodes: readonly string[]): Promise<void> {
  const expected = new Set(nodes.map(addressOf));
  const taken = await run(
    'python3-13',
    sourceOf('libpq_connect.py'),
    uriOf('libpq'),
    String(manyConnections),
  );
  assert.deepEqual(new Set(taken.split(' ')), expected);
  const psycopg = start('psycopg', { writers: manyConnections });
  const peers = await until(
    "psycopg's pool is full",
    () => {
      const good = psycopg.peers().filter((peer) => expected.has(peer));
      return good.length === manyConnections && good;
    },
    60_000,
  );
  assert.deepEqual(new Set(peers), expected);
  await untilAllWrite([psycopg], 0);
  assert.deepEqual(psycopg.errorsSince(0), []);
  // The pool repeats a failed connection, and only logs that.
  assert.equal(psycopg.log, '');
}

describe('one name for the pools, with real drivers', {
  concurrency: false,
  skip: whyNoHosts() ?? false,
}, () => {
  before(async () => {
    assert.equal(whyNoApplications(), null);
    name = new PoolName();
    scene = new PoolHosts();
    await scene.create(site);
    for (const driver of ['libpq', ...drivers] as const)
      uris.set(driver, withPoolName(await scene.printUri('--driver', driver)));
  });

  beforeEach(() => name.setAddresses([first, 'n3', 'n1'].map(addressOf)));

  afterEach(() => scene?.stopApplications());

  after(async () => {
    await site.clear();
    scene?.remove();
    name?.remove();
  });

  step('while all pools work, every driver takes the first address', async (context) => {
    const all = await startWaitingClients();
    const errors = await connectAll(all, context);
    for (const one of all) {
      assert.equal(errors.get(one.driver), '', one.driver);
      assert.deepEqual(one.peers(), [addressOf(first)], one.driver);
    }
  });

  step("the manual's URI spreads libpq and psycopg over the addresses", async () => {
    const example = manualBlock('drivers.md', '@db.example.com').replace('db.example.com', poolName);
    for (const driver of ['libpq', 'psycopg'] as const)
      assert.equal(uriOf(driver), example.replace('/shop', '/postgres'));
    await assertSpreadOver('n1', 'n2', 'n3');
  });

  step('a running psycopg takes an address that the name did not have at its start', async () => {
    name.setAddresses([addressOf(first)]);
    const psycopg = start('psycopg', { writers: 1 });
    await untilAllWrite([psycopg], 0);
    name.setAddresses([first, 'n3'].map(addressOf));
    await scene.withOnlyPool('n3', async () => {
      await until('psycopg takes the new address', () => psycopg.peers().includes(addressOf('n3')));
      await untilAllWrite([psycopg], Date.now());
    });
  });

  step('only libpq and psycopg get past a closed pool', async (context) => {
    const all = await startWaitingClients();
    await scene.withClosedPool(first, async () => {
      await connectPsql(context);
      const errors = await connectAll(all, context);
      scene.stopApplications();
      await assertSpreadOver('n1', 'n3');
      assertErrors(errors, {
        psycopg: null,
        asyncpg: /^TimeoutError/,
        jdbc: /The connection attempt failed/,
        'node-postgres': /connection timeout/,
        'postgres.js': /CONNECT_TIMEOUT/,
      });
    });
  });

  step('all but asyncpg and JDBC get past a silent host', async (context) => {
    const all = await startWaitingClients();
    await scene.withSilentHost(first, async () => {
      await connectPsql(context);
      const errors = await connectAll(all, context);
      scene.stopApplications();
      await assertSpreadOver('n1', 'n3');
      assertErrors(errors, {
        psycopg: null,
        asyncpg: /^TimeoutError/,
        jdbc: /The connection attempt failed/,
        'node-postgres': null,
        'postgres.js': null,
      });
    });
  });
});
