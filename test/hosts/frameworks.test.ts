/** The table of docs/pool-frameworks.md: real frameworks with their defaults, without the pool and through it. */
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import {
  buildApplications,
  Deployment,
  run,
  Tenant,
  tenantPolicySql,
} from '../support/frameworks/deployment.js';
import { type Framework, frameworks } from '../support/frameworks/frameworks.js';
import { installation, PooledServer } from '../support/pooled-server.js';

/** `direct` is what a client gets on HAProxy's port 5000, which only passes bytes on. */
type Route = 'direct' | 'pool';

const hint = /write port, by default 5000/;
const scene = new PooledServer();
let applications = '';

/** Waits for all, so that a failure leaves no client at work during the next case. */
async function together<T>(work: readonly Promise<T>[]): Promise<readonly T[]> {
  await Promise.allSettled(work);
  return Promise.all(work);
}

/** How often the tenant's work fails on an outdated statement, before a whole round passes. */
async function staleErrorsOf(tenant: Tenant): Promise<number> {
  for (let errors = 0; ; errors++) {
    try {
      await tenant.work(1);
      return errors;
    } catch (error) {
      if (errors === 10 || !/cached plan must not change result type/.test(String(error))) throw error;
    }
  }
}

/** `staleErrors` passes the outcome of the direct route to the pool's. */
function testRoute(framework: Framework, route: Route, staleErrors: { direct: number }): void {
  const database = `${framework.name.replace(/\W/g, '_').toLowerCase()}_${route}`;
  const refused = route === 'pool' ? framework.refused : undefined;
  const uri = (): string =>
    `postgresql://app@${scene.host}:${route === 'pool' ? scene.port : scene.master.port}/${database}`;
  const query = (sql: string) =>
    scene.master.query<{ id: string; title: string }>(sql, [], 'postgres', database);
  let deployment: Deployment;
  let tenants: readonly Tenant[] = [];

  async function assertStored(): Promise<void> {
    const rows = await query(`select id, title from posts where title like 't%'`);
    assert.deepEqual(
      new Map(rows.map(({ id, title }) => [Number(id), title])),
      new Map(tenants.flatMap(({ posts }) => [...posts])),
    );
  }

  async function migrate(version: 1 | 2): Promise<void> {
    if (refused === 'migrate') await assert.rejects(deployment.migrate(version, uri()), hint);
    await deployment.migrate(version, uri(), refused === 'migrate');
    assert.deepEqual(await query(`select from pg_locks where locktype = 'advisory'`), []);
  }

  before(async () => {
    await scene.master.query(`create database ${database} owner app`);
    deployment = new Deployment(framework, applications);
  });
  after(() => deployment.stop());

  test('migrates an empty database', async () => {
    await migrate(1);
    await query(tenantPolicySql);
  });

  test('keeps the rows and ids of four busy tenants apart', async (context) => {
    tenants = await together(
      ['t1', 't2', 't3', 't4'].map((name) => Tenant.begin(deployment.connect(uri()), name, refused)),
    );
    const version = (await tenants[0]?.client.ask('alone', 'version')) ?? '';
    context.diagnostic(`${framework.name}: ${version}`);
    assert.match(version, framework.version ?? /\d/);
    await together(tenants.map((tenant) => tenant.work(8)));
    await assertStored();
  });

  if (framework.name.startsWith('PDO'))
    test('has a scrollable cursor only without the pool', async () => {
      const { client, posts } = tenants[0] ?? assert.fail('no tenant');
      if (route === 'pool') await assert.rejects(client.ask('alone', 'scroll'), hint);
      else assert.deepEqual(await client.ask('alone', 'scroll'), [...posts.values()]);
    });

  if (framework.name.startsWith('psycopg'))
    test('uses more statements than it keeps prepared', async () => {
      const numbers = Array.from({ length: 130 }, (_, number) => number);
      for (const mode of ['commit', 'commit', 'rollback', 'commit'] as const)
        for (const got of await together(
          tenants.map(({ client }) => client.ask(mode, 'count', numbers.length)),
        ))
          assert.deepEqual(got, numbers);
    });

  if (route === 'pool')
    test('shows the port in a refusal, and goes on', async () => {
      const tenant = tenants[0] ?? assert.fail('no tenant');
      await assert.rejects(tenant.client.ask('alone', 'execute', 'select pg_advisory_lock(1)'), hint);
      await tenant.work(1);
    });

  if (refused === 'alone add' || refused === 'alone stream')
    test('gets the hint outside a transaction, and works with the remedy', async () => {
      const { client } = await Tenant.begin(deployment.connect(uri()), 'refused');
      await assert.rejects(
        client.ask('alone', refused === 'alone add' ? 'add' : 'stream', 'refused-1'),
        hint,
      );
      const healed = await together(
        ['r1', 'r2', 'r3'].map((name) => Tenant.begin(deployment.connect(uri(), true), name)),
      );
      await together(healed.map((tenant) => tenant.work(3)));
    });

  test('adds a column while its statements are prepared', async (context) => {
    // A driver forgets its statements at a rollback, or prepares one only after five runs.
    await together(tenants.map((tenant) => tenant.repeatReads(7)));
    await migrate(2);
    await query('select body from posts');
    const newcomer = await Tenant.begin(deployment.connect(uri()), 'newcomer', refused);
    await newcomer.work(1);
    await newcomer.repeatReads(7);
    const errors = Math.max(...(await together(tenants.map(staleErrorsOf))));
    context.diagnostic(`${framework.name}, ${route}: ${errors} errors for a client that was connected`);
    if (route === 'direct') staleErrors.direct = errors;
    else
      assert.ok(errors <= staleErrors.direct, `${errors} errors, and ${staleErrors.direct} without the pool`);
    await together(tenants.map((tenant) => tenant.repeatReads(7)));
    await assertStored();
  });

  test('works during and after pg_dump, which gets the rows of all tenants', async () => {
    const titles = tenants.flatMap(({ posts }) => [...posts.values()]);
    let isDumping = true;
    const dump = run(
      [join(installation.binDirectory, 'pg_dump'), '--enable-row-security', uri()],
      applications,
    );
    const work = async (tenant: Tenant): Promise<void> => {
      while (isDumping) await tenant.work(1);
      await tenant.work(1);
    };
    const end = (): void => {
      isDumping = false;
    };
    await together([dump.then(end, end), ...tenants.map(work)]);
    const dumped = new Set((await dump).split(/\s/));
    assert.deepEqual(
      titles.filter((title) => !dumped.has(title)),
      [],
    );
    await assertStored();
  });
}

describe('frameworks', () => {
  before(async () => {
    applications = await buildApplications();
    await scene.create({ sessions: 2 });
  });
  after(async () => {
    await scene.remove();
    rmSync(applications, { recursive: true, force: true });
  });

  for (const framework of frameworks.filter(({ name }) =>
    name.includes(process.env['PGKEEPER_HOSTS_CASE'] ?? ''),
  )) {
    const staleErrors = { direct: 0 };
    for (const route of ['direct', 'pool'] as const)
      describe(`${framework.name}, ${route}`, () => testRoute(framework, route, staleErrors));
  }
});
