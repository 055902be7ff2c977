/** The HTTP token: what a stranger gets from a new cluster, and how a cluster of the last release is closed. */
import assert from 'node:assert/strict';
import { readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { tokenFileName } from '../../../src/http/token.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper, program } from '../../support/command-line.js';
import { FailoverCluster, stepsOn } from '../../support/failover-cluster.js';
import { fetchWith, tokenIn } from '../../support/http-token.js';
import { LoopbackCluster, succeeds } from '../../support/loopback-cluster.js';
import { ReleasedProgram, whyNoNodesOf } from '../../support/released-program.js';
import type { SetupHost } from '../../support/setup-host.js';

const closedPaths = `/metrics /metrics?format=patroni /metrics/x /status /cluster /patroni
  /config /history /ui/data /ui/history /ui/lag?range=5+min`.split(/\s+/);
const checks = `/ /primary /replica /read-only /sync /quorum /async /health /healthz /readiness /liveness
  /in-service /stepped-down /cut-off`.split(/\s+/);

const newAddress = async (): Promise<string> => `127.0.0.1:${await freePort('127.0.0.1')}`;
const statusOf = async (address: string, path: string, token = ''): Promise<number> =>
  (await fetchWith(token, `http://${address}${path}`)).status;
const untilAccepted = (address: string, token: string) =>
  until(`${address} accepts the token`, async () => (await statusOf(address, '/config', token)) === 200);

describe('a new cluster', { concurrency: false }, () => {
  const cluster = new LoopbackCluster();
  const { n1, n2, n3 } = cluster;
  const addresses = new Map<SetupHost, string>();
  const addressOf = (host: SetupHost): string => addresses.get(host) ?? assert.fail();
  const listening = (host: SetupHost) => ['--set', `pg_keeper.http_listen=${addressOf(host)}`];
  const reload = (host: SetupHost) => process.kill(host.workerPid ?? assert.fail(), 'SIGHUP');
  const tokens: string[] = [];

  after(() => cluster.remove());

  cluster.step(
    'a stranger gets only yes or no, also from a node that joined before the token was made',
    async () => {
      for (const host of cluster.hosts) addresses.set(host, await newAddress());
      await succeeds(cluster.init(...listening(n1)));
      const joined = await succeeds(cluster.join(n2, ...listening(n2)));
      assert.doesNotMatch(joined.out + joined.err, /listener stays closed/);
      n2.startWorker();
      await until(
        'n2 listens without a token',
        async () => (await statusOf(addressOf(n2), '/liveness')) === 200,
      );
      assert.equal(await statusOf(addressOf(n2), '/metrics'), 401);
      n1.startWorker();
      await until('n1 is master', async () => (await statusOf(addressOf(n1), '/primary')) === 200, 60_000);
      for (const address of [n1, n2].map(addressOf)) {
        for (const path of closedPaths) assert.equal(await statusOf(address, path), 401, path);
        for (const path of checks)
          assert.match(
            await (await fetch(`http://${address}${path}`)).text(),
            /^(yes|live|no(: [^\d{]*)?)\n$/,
            path,
          );
      }
    },
  );

  cluster.step('uri --dashboard prints the token of every node, also of one that joins later', async () => {
    await succeeds(cluster.join(n3, ...listening(n3)));
    n3.startWorker();
    await cluster.untilWhole();
    const printed = JSON.parse((await succeeds(cluster.run(n2, 'uri', '--dashboard', '--json'))).out);
    const { token } = printed;
    assert.match(token, /^[0-9a-f]{48}$/);
    assert.deepEqual(printed, {
      dashboard: `http://${addressOf(n1)}/ui#token=${token}`,
      token,
      targets: cluster.hosts.map(addressOf),
      required: true,
    });
    tokens.push(token);
    for (const host of cluster.hosts) {
      await untilAccepted(addressOf(host), token);
      assert.equal(statSync(join(host.data, tokenFileName)).mode & 0o777, 0o600);
    }
    for (const path of closedPaths) assert.equal(await statusOf(addressOf(n3), path, token), 200, path);
    const { out, err } = await succeeds(cluster.run(n1, 'uri', '--dashboard', 'localhost:9'));
    assert.ok(out.startsWith(`Dashboard: http://localhost:9/ui#token=${token}\n`), out);
    assert.ok(out.includes(`      credentials: "${token}"\n`), out);
    assert.equal(err, '');
    const wrong = await cluster.run(n1, 'uri', '--dashboard', 'http://x/');
    assert.deepEqual([wrong.code, wrong.out], [2, '']);
    assert.match(wrong.err, /give HOST:PORT/);
    assert.doesNotMatch((await cluster.run(n1, 'check')).out, /http_token_file/);
  });

  cluster.step("removing the master's file replaces the token on every node", async () => {
    rmSync(join(n1.data, tokenFileName));
    reload(n1);
    const token = await tokenIn(n1.data);
    for (const host of cluster.hosts) {
      reload(host);
      await untilAccepted(addressOf(host), token);
      assert.equal(await statusOf(addressOf(host), '/config', tokens[0]), 401);
    }
    tokens.push(token);
  });

  cluster.step("a given file, as the chart's Secret, takes the place of the master's token", async () => {
    const [source, token] = [join(cluster.folder, 'given'), 'given-marker'];
    writeFileSync(source, token, { mode: 0o644 });
    await succeeds(cluster.run(n1, 'set', `pg_keeper.http_token_source=${source}`));
    for (const host of cluster.hosts) await untilAccepted(addressOf(host), token);
    tokens.push(token);
    for (const host of cluster.hosts) {
      const settings = JSON.stringify(await host.query('select * from pg_file_settings'));
      const words = readFileSync(`/proc/${host.workerPid}/cmdline`, 'utf8');
      for (const one of tokens) assert.ok(![host.workerLog, settings, words].join().includes(one));
    }
  });
});

const released = whyNoNodesOf('0.9.0') ? null : ReleasedProgram.build('0.9.0');

describe('a cluster of 0.9.0', { concurrency: false, skip: released === null }, () => {
  const addresses: Record<string, string> = {};
  const addressOf = (name: string): string => addresses[name] ?? assert.fail();
  let two: FailoverCluster;
  const step = stepsOn(() => two);
  const run = (...args: string[]) => pgkeeper([...args, '-d', two.node('n1').server.conninfo()]);
  const close = ['set', `pg_keeper.http_token_file=${tokenFileName}`];

  async function upgrade(name: string): Promise<void> {
    const { worker } = two.node(name);
    assert.equal(await worker.stop(), 0);
    worker.program = program;
    worker.start();
    await two.untilAllVote('n1');
    await until(`${name} listens`, () => statusOf(addressOf(name), '/liveness'));
  }

  before(async () => {
    const old = released ?? assert.fail();
    for (const name of ['n1', 'n2']) addresses[name] = await newAddress();
    two = await FailoverCluster.create({
      nodes: 2,
      syncNames: 'ANY 1 (n1, n2)',
      program: old.path,
      release: old,
      settingsOf: Object.fromEntries(
        Object.entries(addresses).map(([name, at]) => [name, { 'pg_keeper.http_listen': at }]),
      ),
    });
    await two.untilAllVote('n1');
  });

  after(async () => {
    await two?.remove();
    released?.end();
  });

  step('stays open, and cannot be closed while an old worker would close its whole port', async () => {
    await upgrade('n1');
    const { code, err } = await run(...close);
    assert.notEqual(code, 0);
    assert.match(
      err.replaceAll(/\s+/g, ' '),
      /the worker of n2 is older than release 0\.10\.0.*Nothing was changed/,
    );
    await upgrade('n2');
    for (const name of ['n1', 'n2']) assert.equal(await statusOf(addressOf(name), '/metrics'), 200);
  });

  step('check names the command that closes it, and a scraper gets the token beforehand', async () => {
    assert.ok((await run('check')).out.includes(`pgkeeper ${close.join(' ')}\n`));
    const { out, err } = await succeeds(run('uri', '--dashboard', '--json'));
    assert.match(err, /still answers without this token/);
    const { token } = JSON.parse(out);
    await succeeds(run(...close));
    for (const name of ['n1', 'n2']) {
      await until(`${name} is closed`, async () => (await statusOf(addressOf(name), '/metrics')) === 401);
      assert.equal(await statusOf(addressOf(name), '/metrics', token), 200);
    }
    assert.equal(await statusOf(addressOf('n1'), '/primary'), 200);
    assert.doesNotMatch((await run('check')).out, /http_token_file/);
  });

  step('a listener that set turns on later asks for the token, unless that is declined', async () => {
    const stored = async () =>
      JSON.parse((await run('set', '--json')).out).settings.find(
        ({ name }: { name: string }) => name === 'pg_keeper.http_token_file',
      )?.value;
    const turnOff = ['set', 'pg_keeper.http_listen=off', '--reset', 'pg_keeper.http_token_file'];
    const turnOn = ['set', `pg_keeper.http_listen=${addressOf('n1')}`];
    await succeeds(run(...turnOff));
    assert.match((await succeeds(run(...turnOn))).err, /need a token; pgkeeper uri --dashboard/);
    assert.equal(await stored(), tokenFileName);
    await succeeds(run(...turnOff));
    await succeeds(run(...turnOn, 'pg_keeper.http_token_file='));
    assert.equal(await stored(), '');
  });
});
