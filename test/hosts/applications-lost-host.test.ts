/** Real drivers behind `pgkeeper connect`, and libpq with the URI of `uri --pools`, with three pools on hosts that go silent. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { after, afterEach, before, describe, type TestContext, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';
import { findPostgres } from '../../src/process/find-postgres.js';
import { until } from '../../src/testbed/until.js';
import { Site } from '../bench/site.js';
import { type Application, drivers } from '../support/applications/application.js';
import { loseHost } from '../support/applications/lost-host.js';
import { bulkTable, PoolHosts, slowTable, untilAllWrite } from '../support/applications/pool-hosts.js';
import { role, whyNoApplications } from '../support/applications/scene.js';
import { environment, pgkeeper } from '../support/command-line.js';
import { whyNoHosts } from '../support/hosts.js';
import { withLogs } from '../support/safety.js';

const installation = findPostgres(process.env['PGKEEPER_TEST_BIN'] || null);
const site = new Site(installation);
let scene: PoolHosts;

function step(title: string, body: (context: TestContext) => Promise<void>): void {
  const skip = !title.includes(process.env['PGKEEPER_HOSTS_CASE'] ?? '');
  test(title, { skip }, (context) =>
    body(context).catch((error: unknown) => {
      throw withLogs(error, `${scene.proxyLog}\n${site.logs()}`);
    }),
  );
}

/** The address of the pool that psql has taken. */
async function poolOfPsql(uri: string): Promise<string> {
  const args = ['-XAt', '-c', 'select', '-c', '\\echo :HOST', uri];
  const options = { env: environment({ PGPASSWORD: role }), timeout: 30_000 };
  return (await promisify(execFile)(join(installation.binDirectory, 'psql'), args, options)).stdout.trim();
}

const addressOf = (name: string): string => scene.hosts.placeOf(name).host;

const errorsOf = (applications: readonly Application[]): readonly string[] =>
  applications.flatMap((one) => one.errorsSince(0).map((error) => `${one.driver}: ${error}`));

const bulkWorkload = (kind: string) => ({
  writers: 1,
  table: bulkTable,
  variables: { APP_BULK: kind, APP_WAIT_AFTER: '1' },
});

/** Clients that have logged in, and send 8 MB after `goOn`: in a COPY, or as the parameter of one statement. */
async function startBulkClients(): Promise<readonly Application[]> {
  const all = ['copy', 'statement'].flatMap((kind) =>
    drivers
      .filter((driver) => kind === 'statement' || driver !== 'node-postgres')
      .map((driver) => scene.start(driver, bulkWorkload(kind))),
  );
  await untilAllWrite(all, 0);
  return all;
}

function goOn(applications: readonly Application[]): number {
  for (const one of applications) one.goOn();
  return Date.now();
}

describe('real drivers and three pools', { concurrency: false, skip: whyNoHosts() ?? false }, () => {
  before(async () => {
    assert.equal(whyNoApplications(), null);
    scene = new PoolHosts();
    await scene.create(site);
  });

  afterEach(() => scene?.stopApplications());

  after(async () => {
    await site.clear();
    scene?.remove();
  });

  step('load_balance_hosts needs libpq 16, and the form without --driver does not', async () => {
    assert.equal(await poolOfPsql(await scene.printUri()), addressOf('n1'));
    const spreading = await scene.printUri('--driver', 'libpq');
    if (installation.major < 16)
      await assert.rejects(poolOfPsql(spreading), /invalid URI query parameter: "load_balance_hosts"/);
    else
      await until('psql takes another pool', async () => (await poolOfPsql(spreading)) !== addressOf('n1'));
  });

  step('libpq passes a pool that does not answer its login', async () => {
    // A paused pool completes TLS, and then cannot look up the password.
    await scene.onConsole('n1', 'PAUSE');
    try {
      assert.equal(await poolOfPsql(await scene.printUri()), addressOf('n2'));
    } finally {
      await scene.onConsole('n1', 'RESUME');
    }
  });

  step('no driver ends a query of 12 s', async () => {
    const workload = { writers: 1, table: slowTable, variables: { APP_WAIT_AFTER: '1' } };
    const all = drivers.map((driver) => scene.start(driver, workload));
    await untilAllWrite(all, 0);
    const { server } = await scene.master();
    await server.query('update public.slow_queries set is_on = true');
    const since = goOn(all);
    await delay(12_000);
    await server.query('update public.slow_queries set is_on = false');
    await untilAllWrite(all, since);
    assert.deepEqual(errorsOf(all), []);
  });

  step('a pause beyond tcp_user_timeout ends a large statement, and no COPY', async () => {
    const uri = (await scene.printUri()).replace('tcp_user_timeout=10000', 'tcp_user_timeout=1000');
    const copy = scene.start('psycopg', { ...bulkWorkload('copy'), uri });
    const statement = scene.start('psycopg', { ...bulkWorkload('statement'), uri });
    await untilAllWrite([copy, statement], 0);
    await scene.onConsole('n1', 'PAUSE');
    try {
      goOn([copy, statement]);
      assert.match(
        await until('the statement fails', () => statement.errorsSince(0)[0]),
        /^OperationalError/,
      );
      await delay(3000);
    } finally {
      await scene.onConsole('n1', 'RESUME');
    }
    await untilAllWrite([copy], Date.now());
    assert.deepEqual(errorsOf([copy]), []);
  });

  step('a switchover that an open transaction delays ends no COPY and no large statement', async () => {
    const [running, all] = await scene.withOnlyPool('n1', async () => {
      const copy = scene.start('psycopg', bulkWorkload('copy'));
      await untilAllWrite([copy], 0);
      return [copy, await startBulkClients()] as const;
    });
    const old = await scene.master();
    const blocker = await scene.proxy('n1').connect();
    await blocker.query('begin');
    await untilAllWrite([running], goOn([running]));
    const switchover = pgkeeper(['switchover', '-d', old.server.conninfo()]);
    await until('the pool is paused', async () =>
      (await scene.onConsole('n1', 'SHOW STATE')).some(
        ({ key, value }) => key === 'paused' && value === 'yes',
      ),
    );
    goOn(all);
    // pgbouncer_timeout is 5 s.
    await delay(3000);
    await blocker.query('commit').finally(() => blocker.end());
    const { code, out, err } = await switchover;
    assert.equal(code, 0, out + err);
    await untilAllWrite([running, ...all], Date.now());
    assert.deepEqual(errorsOf([running, ...all]), []);
    scene.stopApplications();
    await scene.cluster.untilSettled((await scene.master()).name);
  });

  step('the wait for a new master ends no COPY and no large statement', async () => {
    const lost = (await scene.master()).name;
    const other = scene.hosts.names.find((name) => name !== lost) ?? '';
    const all = await scene.withOnlyPool(other, startBulkClients);
    // A statement that gets one of the pool's idle sessions on the lost master fails with that session.
    await scene.onConsole(other, 'RECONNECT');
    await scene.onConsole(other, 'WAIT_CLOSE');
    scene.lose(lost);
    try {
      await untilAllWrite(all, goOn(all));
      assert.deepEqual(errorsOf(all), []);
    } finally {
      scene.stopApplications();
      await scene.bringBack(lost);
    }
  });

  step("busy, waiting, idle and new clients leave the master's silent host", async (context) => {
    for (const { driver, kind, waitMs, errors } of await loseHost(
      scene,
      (await scene.master()).name,
      'write',
    ))
      context.diagnostic(`${driver}, ${kind}: ${waitMs} ms, ${errors.length} errors`);
  });
});
