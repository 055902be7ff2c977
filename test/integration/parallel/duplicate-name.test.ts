/** Workers that are started beside the wrong server, under a wrong name, or where they could not end their server. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { after, before, describe, test } from 'node:test';
import { keeperRole, makeTestFolder, TestCluster } from '../../../src/testbed/cluster.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { TestServer } from '../../../src/testbed/server.js';
import { TestWorker } from '../../../src/testbed/worker-process.js';
import { environment, pgkeeper, program } from '../../support/command-line.js';
import { installation, keepaliveMs } from '../../support/failover-cluster.js';
import { failed } from '../../support/outcomes.js';
import { preparedServers } from '../../support/prepared-servers.js';

describe('a copy of a node', { concurrency: false }, () => {
  const cluster = new TestCluster({
    nodes: 2,
    installation,
    program,
    keepaliveTime: `${keepaliveMs}ms`,
    ...preparedServers(),
  });
  const folder = makeTestFolder();
  let copy: TestServer;

  before(async () => {
    await cluster.create();
    const host = '127.0.0.1';
    const settings = { 'pg_keeper.node_name': 'n2', 'pg_keeper.keepalive_time': `${keepaliveMs}ms` };
    copy = new TestServer({ name: 'n2', folder, host, port: await freePort(host), installation, settings });
    await copy.copyOf(cluster.node('n1').server, keeperRole);
    await copy.start();
  });
  after(async () => {
    await cluster.remove();
    await copy?.remove();
    rmSync(folder, { recursive: true, force: true });
  });

  test('has no worker while the node is there, whose own worker may be started again', async () => {
    const outcome = await pgkeeper(['worker', '-D', copy.dataDirectory, '-d', copy.conninfo(keeperRole)]);
    failed(outcome, 4, /n2 is another server[\s\S]*pg_keeper\.node_name of its own/);
    const { worker } = cluster.node('n2');
    assert.equal(await worker.stop(), 0);
    const since = Date.now();
    worker.start();
    await worker.untilDecision('standby-connected', since);
  });

  test('may be its successor when the node is gone', async () => {
    const { worker, server } = cluster.node('n2');
    await worker.stop();
    await server.stop();
    const successor = new TestWorker({ program, server: copy, conninfo: copy.conninfo(keeperRole) });
    successor.start();
    try {
      await successor.untilDecision('standby-connected');
    } finally {
      await successor.stop();
    }
  });
});

describe('beside a master no worker starts', { concurrency: false }, () => {
  // Alone in its cluster: it goes on without a worker.
  const cluster = new TestCluster({
    nodes: 1,
    installation,
    program,
    keepaliveTime: `${keepaliveMs}ms`,
    ...preparedServers(),
  });

  before(async () => {
    await cluster.create();
    await cluster.node('n1').worker.stop();
  });
  after(async () => {
    await cluster.remove();
  });

  const placeOf = () => {
    const { server } = cluster.node('n1');
    return ['-D', server.dataDirectory, '-d', server.conninfo(keeperRole)];
  };

  test('under a name that the cluster does not know', async () => {
    const outcome = await pgkeeper(['worker', ...placeOf(), '--node-name', 'n9']);
    failed(outcome, 4, /no node is called n9, .* whose master is n1[\s\S]*--node-name/);
  });

  test('from where the processes of the server cannot be seen', {
    skip: process.getuid?.() === 0 ? false : 'a PID namespace takes root',
  }, async () => {
    const unshared = ['--pid', '--fork', '--kill-child', '--mount-proc', process.execPath, program];
    const child = spawn('unshare', [...unshared, 'worker', ...placeOf()], { env: environment(), cwd: '/' });
    let said = '';
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', (chunk: Buffer) => {
        said += chunk.toString();
      });
    const [code] = await once(child, 'close');
    assert.equal(code, 4, said);
    assert.match(said, /cannot be seen from here[\s\S]*namespace/);
  });
});
