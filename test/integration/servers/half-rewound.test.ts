/** A host loses power while its server is rewound, and boots without `fence-after-boot`. */

import assert from 'node:assert/strict';
import { existsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { rewindTo } from '../../../src/process/copy/rewind.js';
import { readUnfinished } from '../../../src/process/copy/unfinished-data.js';
import { replaceFile } from '../../../src/process/files/durable.js';
import { runProgram } from '../../../src/process/run-command.js';
import { installation, RegistryServers } from '../../support/registry-servers.js';

const servers = new RegistryServers();
before(async () => {
  await servers.create(['n1', 'n2']);
  await servers.untilStreaming('n2');
});
after(() => servers.remove());

test('the server cannot start as a master at any point of a rewind', async () => {
  const [old, next] = [servers.master, servers.get('n2')];
  await next.query('select pg_promote()');
  await old.query('create table only_here ()');
  await old.stop();
  const { dataDirectory } = old;
  const signal = join(dataDirectory, 'standby.signal');
  replaceFile(signal, '');
  const seen = new Set<boolean>();
  const epochs = new Set<number | undefined>();
  const timer = setInterval(() => {
    seen.add(existsSync(signal));
    epochs.add(readUnfinished(dataDirectory)?.epoch);
  }, 1);
  const program = join(installation.binDirectory, 'pg_rewind');
  const outcome = await rewindTo({ source: next.conninfo(), dataDirectory, program, epoch: 7 }).finally(() =>
    clearInterval(timer),
  );
  assert.equal(outcome.kind, 'rewound');
  assert.deepEqual([...seen], [true], 'standby.signal exists throughout the rewind');
  assert.ok(epochs.has(7), 'the marker has the epoch of the source');
  assert.ok(statSync(signal).isFile());
});

test('a server accepts the named pipe that a rewind leaves as standby.signal', async () => {
  // Use n2, because a rewound server may need to stream before it accepts connections.
  const server = servers.get('n2');
  await server.stop();
  const signal = join(server.dataDirectory, 'standby.signal');
  await runProgram('mkfifo', [signal], { timeoutMs: 10_000, asOwnerOf: server.dataDirectory });
  await server.start();
  assert.deepEqual(await server.query('select pg_is_in_recovery() as standby'), [{ standby: true }]);
});
