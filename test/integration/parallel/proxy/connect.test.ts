/** `pgkeeper connect` in front of three hosts with pools, and `/pool` for a load balancer. */

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import pg from 'pg';
import { freePort } from '../../../../src/testbed/free-port.js';
import { until } from '../../../../src/testbed/until.js';
import { Site } from '../../../bench/site.js';
import { PoolHosts } from '../../../support/applications/pool-hosts.js';
import { pgkeeper } from '../../../support/command-line.js';
import { whyNoHosts } from '../../../support/hosts.js';
import { LocalAddress } from '../../../support/local-address.js';
import { manualBlock } from '../../../support/manual.js';
import { withLogs } from '../../../support/safety.js';
import { installation } from '../../../support/setup-host.js';
import { whyMissing } from '../../../support/shipped-config.js';

const site = new Site(installation);
let scene: PoolHosts;

const step = (title: string, body: () => Promise<void>) =>
  test(title, () =>
    body().catch((error) => Promise.reject(withLogs(error, `${site.logs()}\n${scene.proxyLog}`))),
  );
const addressOf = (name: string) => scene.hosts.placeOf(name).host;
const nameAt = (address: string) =>
  scene.hosts.names.find((name) => addressOf(name) === address) ?? assert.fail(address);
const token = () => readFileSync(scene.local.tokenFile, 'utf8').trim();
const statusOf = async (name: string, path: string) =>
  (await fetch(`http://${addressOf(name)}:8008${path}`)).status;

async function succeed(...args: readonly string[]) {
  const { code, out, err } = await pgkeeper([...args, '-d', (await scene.master()).server.conninfo()]);
  assert.equal(code, 0, out + err);
}

/** The node that a new session on that port reaches. */
async function nodeBehind(port: 'write' | 'read' | 'pool') {
  const client = await scene.connect(port);
  const sql = `select host(inet_server_addr()) ${port === 'read' ? '' : ', txid_current()'}`;
  return nameAt((await client.query(sql).finally(() => client.end())).rows[0].host);
}

/** An idle session, and a function that waits for its end. */
async function idleSession(port: 'write' | 'pool') {
  const client = await scene.connect(port);
  let hasEnded = false;
  client.on('end', () => {
    hasEnded = true;
  });
  return { client, untilEnded: () => until(`the session on the ${port} port ends`, () => hasEnded, 12_000) };
}

describe('pgkeeper connect', {
  concurrency: false,
  skip: whyMissing('haproxy', 'haproxy-13', 'pgbouncer-13') ?? whyNoHosts() ?? false,
}, () => {
  before(async () => {
    scene = new PoolHosts();
    await scene.create(site);
  });

  after(async () => {
    await site.clear();
    scene?.remove();
  });

  step('each port leads where it should, with TLS and LISTEN', async () => {
    assert.deepEqual([await nodeBehind('write'), await nodeBehind('pool')], ['n1', 'n1']);
    assert.match(await nodeBehind('read'), /n[23]/);
    const client = await scene.connect('write');
    const { rows } = await client.query('select ssl from pg_stat_ssl where pid = pg_backend_pid()');
    assert.deepEqual(rows, [{ ssl: true }]);
    await Promise.all([once(client, 'notification'), client.query('listen jobs; notify jobs')]);
    await client.end();
    assert.doesNotMatch(scene.local.log, /WARN/);
    assert.ok(!readFileSync(scene.local.savedList, 'utf8').includes(token()));
  });

  for (const port of ['read', 'pool'] as const)
    step(`a query on the ${port} port can be cancelled`, async () => {
      const client = await scene.connect(port);
      const cancelled = assert.rejects(client.query('select pg_sleep(30)'), /canceling statement/);
      const sql = `select from pg_stat_activity where wait_event = 'PgSleep'`;
      const sleepers = () => Promise.all(scene.cluster.nodes.map(({ server }) => server.poll(sql)));
      await until('the query runs', async () => (await sleepers()).flat().length > 0);
      const { processID, secretKey } = client as unknown as { processID: number; secretKey: number };
      const request = Buffer.alloc(16);
      for (const [place, word] of [16, 80877102, processID, secretKey].entries())
        request.writeInt32BE(word, 4 * place);
      connect(scene.local.ports[port], '127.0.0.1')
        .on('error', () => undefined)
        .write(request);
      await cancelled;
      await client.end();
    });

  step('a wrong token and a used port are refused, and the list needs a signature', async () => {
    const other = await LocalAddress.create('wrong');
    const run = (address: LocalAddress) => pgkeeper(address.argumentsFor(addressOf('n2')), address.variables);
    const [wrong, used] = [await run(other), await run(scene.local)];
    other.remove();
    assert.deepEqual([wrong.code, used.code], [3, 4]);
    assert.match(wrong.err, /:8008: it has another token/);
    assert.match(used.err, /is in use\s+.*--write-port/);
    assert.equal(await statusOf('n1', '/nodes'), 401);
  });

  step('with HAProxy 2.6 and a shared token, it neither follows nor routes to another cluster', async () => {
    // As a browser's address bar and Notepad leave it.
    const other = await LocalAddress.create(`\ufeffhttp://n1:8008/ui#token=${token()}\r`, 'haproxy');
    const query = (port: number) => {
      const client = new pg.Client({
        host: '127.0.0.1',
        port,
        user: 'app',
        password: 'app',
        database: 'postgres',
        connectionTimeoutMillis: 2500,
      });
      return client
        .on('error', () => undefined)
        .connect()
        .then(() => client.query('select').finally(() => client.end()));
    };
    try {
      await other.start(addressOf('n3'));
      await Promise.all(Object.values(other.ports).map(query));
      assert.equal(await other.stop(), 0);
      const saved = JSON.parse(readFileSync(other.savedList, 'utf8'));
      writeFileSync(
        other.savedList,
        JSON.stringify({ ...saved, list: { ...saved.list, systemIdentifier: '4711' } }),
      );
      await other.start(addressOf('n3'));
      await Promise.all(
        Object.values(other.ports).map((port) => assert.rejects(query(port), /timeout|terminated/)),
      );
      await other.untilLogged(/it belongs to another cluster; to follow it all the same, delete/);
    } finally {
      other.remove();
    }
  });

  step(
    'a broken pool answers /pool with 503, and neither connect nor a load balancer sends clients there',
    async () => {
      const name = nameAt(await scene.preferredPool());
      const [file, port] = [join(scene.local.folder, 'balancer.cfg'), await freePort('127.0.0.1')];
      const example = manualBlock('connect.md', 'httpchk').replace(/bind .*/, `bind 127.0.0.1:${port}`);
      writeFileSync(file, `${example.replace(/10\.0\.0\.(\d)/g, (_, number) => addressOf(`n${number}`))}\n`);
      const balancer = spawn('haproxy-13', ['-db', '-f', file]);
      let log = '';
      balancer.stderr.on('data', (chunk) => {
        log += chunk;
      });
      const poolsOfBalancer = async () => {
        const found = new Set<string>();
        for (let turn = 0; turn < 6; turn++) {
          const client = await scene.proxy(name).connect('app', { host: '127.0.0.1', port });
          found.add(
            nameAt(
              (await client.query('select host(inet_client_addr())').finally(() => client.end())).rows[0]
                .host,
            ),
          );
        }
        return [...found].sort();
      };
      try {
        assert.deepEqual(await until('the balancer listens', poolsOfBalancer), scene.hosts.names);
        await scene.withClosedPool(name, async () => {
          await until('the balancer has seen it', () => new RegExp(`/${name} is DOWN.* 503`).test(log));
          assert.deepEqual(
            await poolsOfBalancer(),
            scene.hosts.names.filter((one) => one !== name),
          );
          await until(
            'connect takes another pool',
            async () => nameAt(await scene.preferredPool()) !== name,
            90_000,
          );
        });
        await until('/pool says yes again', async () => (await statusOf(name, '/pool')) === 200);
      } finally {
        balancer.kill('SIGKILL');
      }
    },
  );

  step('a switchover causes no error on the pool port', async () => {
    const client = await scene.connect('pool');
    let isOver = false;
    const writes = (async () => {
      while (!isOver) await client.query('select txid_current(), pg_sleep(0.02)');
    })();
    await Promise.all([
      writes,
      succeed('switchover', 'n2').finally(() => {
        isOver = true;
      }),
    ]);
    await client.end();
    assert.equal(await nodeBehind('write'), 'n2');
    await scene.cluster.untilSettled('n2');
  });

  step('it follows a removed and an added node, and a reload ends no session', async () => {
    const { client } = await idleSession('write');
    const from = scene.local.log.length;
    await succeed('del-node', 'n1');
    await scene.local.untilLogged(/the nodes are n2, n3\n/, from);
    await succeed('add-node', 'n1', scene.cluster.node('n1').server.conninfo());
    await scene.local.untilLogged(/the nodes are n2, n3, n1\n/, from);
    await client.query('select').finally(() => client.end());
    await scene.cluster.untilSettled('n2');
  });

  step("the loss of the master's host ends its sessions, also those from before a reload", async () => {
    const sessions = [await idleSession('write'), await scene.withOnlyPool('n2', () => idleSession('pool'))];
    const from = scene.local.log.length;
    await succeed('set', 'pg_keeper.keepalive_count=4');
    await scene.local.untilLogged(/the nodes are/, from);
    sessions.push(await idleSession('write'));
    scene.lose('n2');
    await Promise.all(sessions.map(({ untilEnded }) => untilEnded()));
    const { name } = await scene.master();
    assert.notEqual(name, 'n2');
    assert.deepEqual([await nodeBehind('write'), await nodeBehind('pool')], [name, name]);
  });

  step('it starts without a saved list while a given host is lost', async () => {
    await scene.local.stop();
    rmSync(scene.local.savedList);
    await scene.local.start(['n2', 'n3'].map(addressOf).join());
    assert.equal(await nodeBehind('write'), (await scene.master()).name);
    await scene.local.untilLogged(/PostgreSQL on n2 does not answer/);
    await scene.bringBack('n2');
  });

  step('it keeps routing while all workers are down', async () => {
    const { name } = await scene.master();
    await succeed('pause');
    const url = `http://${addressOf(name)}:8008/stepped-down?permit=1`;
    await until('the master stays without its worker', async () =>
      (await fetch(url)).headers.has('pgkeeper-stays'),
    );
    // HAProxy asks again within its interval, and does not show the answer.
    await delay(1000);
    await Promise.all(scene.cluster.nodes.map(({ worker }) => worker.stop()));
    await scene.local.untilLogged(/keeps routing to the known nodes.*ECONNREFUSED/);
    assert.deepEqual([await nodeBehind('write'), await nodeBehind('pool')], [name, name]);
    for (const { worker } of scene.cluster.nodes) worker.start();
  });

  step('it ends with HAProxy', async () => {
    process.kill(scene.local.pids[1] ?? assert.fail(), 'SIGKILL');
    await scene.local.untilLogged(/HAProxy has ended with SIGKILL/);
  });
});
