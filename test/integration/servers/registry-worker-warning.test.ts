/** add_node warns of a node that has no worker, and registers it all the same. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { shownNameSql } from '../../../src/postgres/voting/worker-settings.js';
import { until } from '../../../src/testbed/until.js';
import { TestWorker } from '../../../src/testbed/worker-process.js';
import { pgkeeper, program } from '../../support/command-line.js';
import { RegistryServers } from '../../support/registry-servers.js';

const servers = new RegistryServers();

before(() => servers.create(['n1', 'n2']));
after(() => servers.remove());

/** Registers the node and returns the warnings, each with its hint. */
async function warningsOfAdding(name: string, setup = 'select'): Promise<readonly string[]> {
  const client = await servers.master.connect();
  const warnings: string[] = [];
  client.on('notice', ({ severity, message, hint }) => {
    if (severity === 'WARNING') warnings.push(`${message}\n${hint}`);
  });
  try {
    await client.query(setup);
    const conninfo = client.escapeLiteral(servers.get(name).conninfo());
    const { rows } = await client.query(`select pgkeeper.add_node('${name}', ${conninfo}) as done`);
    assert.deepEqual(rows, [{ done: true }]);
  } finally {
    await client.end();
  }
  assert.ok((await servers.nodes()).some((node) => node.name === name));
  return warnings;
}

test('add_node warns once of a master or standby without a worker, and says what to start', async () => {
  assert.match(
    (await warningsOfAdding('n1')).join('|'),
    /^no worker runs beside node "n1"[^|]*systemctl enable --now pgkeeper[^|]*pgkeeper worker -D[^|]*$/,
  );
  await servers.untilStreaming('n2');
  // With this default, a second session makes the change.
  const warnings = await warningsOfAdding('n2', 'set default_transaction_isolation = serializable');
  assert.match(warnings.join('|'), /^no worker runs beside node "n2"[^|]*$/);
});

test('pgkeeper add-node prints the warning and its hint', async () => {
  await servers.del('n2');
  const conninfo = servers.get('n2').conninfo();
  const added = await pgkeeper(['add-node', 'n2', conninfo, '--no-wait', '-d', servers.master.conninfo()]);
  assert.equal(added.code, 0, added.err);
  assert.match(added.err, /^warning: no worker runs beside node "n2".*\n.*pgkeeper worker -D/m);
});

test('add_node does not warn of a node whose worker waits to be registered', async () => {
  await servers.del('n2');
  await servers.untilStreaming('n2');
  const server = servers.get('n2');
  const worker = new TestWorker({ program, server, conninfo: server.conninfo() });
  worker.start();
  try {
    await until('the worker is connected', async () => {
      const [row] = await server.query<{ shown: string | null }>(`select ${shownNameSql} as shown`);
      return typeof row?.shown === 'string';
    });
    assert.deepEqual(await warningsOfAdding('n2'), []);
  } finally {
    await worker.stop();
  }
});
