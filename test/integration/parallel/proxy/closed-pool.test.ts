/** Real workers close a pool whose files the last release has written. The first master's worker is of that release too. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import type { TestNode } from '../../../../src/testbed/cluster.js';
import { freePort } from '../../../../src/testbed/free-port.js';
import { until } from '../../../../src/testbed/until.js';
import { writesTable } from '../../../../src/testbed/writer.js';
import { pgkeeper, program } from '../../../support/command-line.js';
import { ConfiguredProxy } from '../../../support/configured-proxy.js';
import { InstalledCluster } from '../../../support/installed-cluster.js';
import { PooledWriter } from '../../../support/pgbouncer.js';
import { writeByUri } from '../../../support/pool-uri.js';
import { lastRelease, ReleasedProgram, whyNoNodesOf } from '../../../support/released-program.js';
import { installation } from '../../../support/setup-host.js';
import { whyMissing } from '../../../support/shipped-config.js';

const released = ReleasedProgram.build(lastRelease);
after(() => released?.end());

/** Both pools are on the host of n2. Without n3's vote, the old worker of n1 could not hand over to a newer one. */
const hosts: Readonly<Record<string, string>> = { n1: '127.0.0.2', n2: '127.0.0.1', n3: '127.0.0.3' };

describe('a closed pool in a cluster', {
  concurrency: false,
  skip:
    whyMissing('haproxy-13', 'pgbouncer-13') ??
    (released === null ? 'the history of this repository is not here' : whyNoNodesOf(lastRelease)),
}, () => {
  const old = released?.path ?? '';
  const settingsOf: Record<string, Record<string, string>> = {};
  const ports: Record<string, number> = {};
  const cluster = new InstalledCluster({
    nodes: 3,
    installation,
    program: old,
    settingsOf,
    placeOf: (name) => ({ host: hosts[name] ?? '', port: ports[name] ?? 0, namespace: null }),
    environmentOf: () => ({ PGKEEPER_TEST_PERIODS: 'pools=3000' }),
  });
  let broken: ConfiguredProxy;
  let working: ConfiguredProxy;
  let keeper: TestNode;

  const succeed = async (args: readonly string[], path = program): Promise<string> => {
    const master = (await cluster.master()) ?? assert.fail('no master');
    const { code, out, err } = await pgkeeper([...args, '-d', master.server.conninfo()], {}, path);
    assert.equal(code, 0, out + err);
    return `${out} ${err}`.replace(/\s+/g, ' ');
  };
  const write = (): Promise<number> => writeByUri(installation.binDirectory, [broken.pool, working.pool]);
  const closures = (): number => keeper.worker.log().split('closed the pool').length - 1;
  const untilClosed = async (cause: () => unknown): Promise<void> => {
    const before = closures();
    await cause();
    await until('the worker closes the pool', () => closures() > before, 60_000, 250);
    assert.equal(await write(), working.pool.port);
  };
  /** Its only problem is that these pools are old. */
  const check = async (): Promise<string> => {
    const { code, out } = await pgkeeper(['check', '-d', cluster.node('n1').server.conninfo()]);
    const text = out.replace(/\s+/g, ' ');
    assert.equal(code, 1, text);
    assert.match(text, /can pass one client's settings on to another.* 1 problem,/);
    return text;
  };

  before(async () => {
    for (const [name, host] of Object.entries(hosts)) {
      ports[name] = await freePort(host);
      settingsOf[name] = { 'pg_keeper.http_listen': `${host}:${await freePort(host)}` };
    }
    await cluster.create();
    keeper = cluster.node('n2');
    const { server } = cluster.node('n1');
    await server.query(`create role app login password 'app'`);
    await server.query(
      `create table ${writesTable} (id bigint primary key); grant all on ${writesTable} to app`,
    );
    writeFileSync(join(server.folder, 'rules.conf'), 'host postgres app 127.0.0.0/24 scram-sha-256\n');
    await succeed(['hba', '--file', join(server.folder, 'rules.conf')], old);
    [broken, working] = [await ConfiguredProxy.create(), await ConfiguredProxy.create()];
    for (const proxy of [broken, working]) {
      const flags = (['write', 'read', 'pool'] as const).map((one) => `--${one}-port=${proxy[one].port}`);
      const configure = ['proxy-config', '--out', proxy.folder, '--pooler', '--apply', ...flags];
      await succeed(configure, old);
      await Promise.all([proxy.startHaproxy('haproxy-13'), proxy.startPool()]);
      assert.match(await succeed(configure, old), /done: register the pool/);
    }
    await keeper.worker.stop();
    keeper.worker.program = program;
    keeper.worker.start();
    await cluster.untilSettled('n1');
    assert.equal(await write(), broken.pool.port);
  });

  after(async () => {
    for (const proxy of [broken, working]) proxy?.remove();
    await cluster.remove();
  });

  cluster.step("the standby's worker closes the pool on its host, and check names the cause", async () => {
    await untilClosed(() => broken.stop('haproxy-13'));
    assert.match(await check(), /do not reach the master: it is closed to new clients.*: \w/);
  });

  cluster.step('the pool opens when its worker is killed, and the next worker closes it again', async () => {
    await keeper.worker.kill();
    const error = await until('the pool answers clients', () => write().then(() => null, String));
    assert.match(error, /server login has been failing/);
    await untilClosed(() => keeper.worker.start());
    await cluster.untilSettled('n1');
  });

  cluster.step(
    'a switchover gives the clients of the other pool no error, and status shows the closure',
    async () => {
      const writer = new PooledWriter(1);
      writer.start(working);
      try {
        await succeed(['switchover', 'n2']);
        const count = writer.acknowledged.length;
        await until('the client writes again', () => writer.acknowledged.length > count);
      } finally {
        await writer.stop();
      }
      assert.deepEqual(writer.errors, []);
      await cluster.untilPrinted(keeper, 'status', /do not reach the master: it is closed to new clients/);
      assert.equal(await write(), working.pool.port);
    },
  );

  cluster.step('the repair opens the pool, and no client gets an error meanwhile', async () => {
    await broken.startHaproxy('haproxy-13');
    for (const deadline = performance.now() + 60_000; (await write()) !== broken.pool.port; )
      assert.ok(performance.now() < deadline, 'the pool stays closed');
    assert.doesNotMatch(await check(), /do not reach the master/);
  });
});
