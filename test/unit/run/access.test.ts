/** From which addresses a node with restricted access admits the workers' role. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { rememberNodes } from '../../../src/process/known-nodes.js';
import { workerSources } from '../../../src/run/access.js';

test("a registered node's replication host is admitted", async (t) => {
  const dataDirectory = mkdtempSync(join(tmpdir(), 'pgkeeper-'));
  t.after(() => rmSync(dataDirectory, { recursive: true }));
  const nodes = [{ name: 'n2', conninfo: 'host=127.0.0.2', replicationHost: '127.0.1.2' }];
  rememberNodes(dataDirectory, nodes, null);
  const self = { host: '127.0.0.1', port: 5432 };
  const options = { dataDirectory, peers: [self], self, proxies: [], givenNetworks: [] };
  assert.deepEqual(await workerSources(options, new Map()), {
    only: ['127.0.0.1/32', '127.0.0.2/32', '127.0.1.2/32'],
  });
});
