/** Workers that are started for the wrong server, under a wrong name, or unable to kill their server. */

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
import { withDefaultGate } from '../../support/default-gate.js';
import { installation, keepaliveMs } from '../../support/failover-cluster.js';
import { failed } from '../../support/outcomes.js';
import { preparedServers } from '../../support/prepared-servers.js';

describe('a copy of a node', { concurrency: false }, () => {
  const cluster = new TestCluster(
    withDefaultGate({
      nodes: 2,
      // The master would refuse to count a name under which two servers stream.
      syncNames: '',
      installation,
      program,
      keepaliveTime: `${keepaliveMs}ms`,
      ...preparedServers(),
    }),
  );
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

  test("a worker for the copy is refused while the original runs, and the original's worker can restart", async () => {
    const outcome = await pgkeeper(['worker', '-D', copy.dataDirectory, '-d', copy.conninfo(keeperRole)]);
    failed(outcome, 4, /n2 is another server[\s\S]*pg_keeper\.node_name of its own/);
    const { worker } = cluster.node('n2');
    assert.equal(await worker.stop(), 0);
    const since = Date.now();
    worker.start();
    await worker.untilDecision('standby-connected', since);
  });

  test('the copy can replace the original once that is stopped', async () => {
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

describe('a worker refuses to start on a master', { concurrency: false }, () => {
  // The master is the only node, so it keeps running without a worker.
  const cluster = new TestCluster(
    withDefaultGate({
      nodes: 1,
      installation,
      program,
      keepaliveTime: `${keepaliveMs}ms`,
      ...preparedServers(),
    }),
  );

  before(async () => {
    await cluster.create();
    await cluster.node('n1').worker.stop();
  });
  after(async () => {
    await cluster.remove();
  });

  const serverOptions = () => {
    const { server } = cluster.node('n1');
    return ['-D', server.dataDirectory, '-d', server.conninfo(keeperRole)];
  };

  test('under a name that the cluster does not know', async () => {
    const outcome = await pgkeeper(['worker', ...serverOptions(), '--node-name', 'n9']);
    failed(outcome, 4, /no node is called n9, .* whose master is n1[\s\S]*--node-name/);
  });

  test('in a PID namespace that hides the server processes', {
    skip: process.getuid?.() === 0 ? false : 'creating a PID namespace needs root',
  }, async () => {
    const unshared = ['--pid', '--fork', '--kill-child', '--mount-proc', process.execPath, program];
    const child = spawn('unshare', [...unshared, 'worker', ...serverOptions()], {
      env: environment(),
      cwd: '/',
    });
    let output = '';
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', (chunk: Buffer) => {
        output += chunk.toString();
      });
    const [code] = await once(child, 'close');
    assert.equal(code, 4, output);
    assert.match(output, /cannot be seen from here[\s\S]*namespace/);
  });
});
