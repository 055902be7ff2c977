/** `pgkeeper clone`: the checks before the copy, and the wait for the new standby. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { checkListenAddresses, type Limit, refuseLowLimits } from '../../../src/host/standby/limits.js';
import { untilStreaming } from '../../../src/host/standby/streaming.js';
import { claimTarget, cloneTarget } from '../../../src/host/standby/target.js';
import { markUnfinished } from '../../../src/process/copy/unfinished-data.js';
import { ownerOfServers } from '../../../src/process/default-owner.js';
import { Refusals } from '../../../src/terminal/refusals.js';
import { giveAway } from '../../support/owned-files.js';

test('clone waits for a standby only while it makes progress', async () => {
  const timeoutMs = 300;
  const started = performance.now();
  const waitedMs = () => performance.now() - started;
  const stream = { address: '10.0.0.3' };
  const found = await untilStreaming({
    name: 'n3',
    poll: async () => (waitedMs() > 3 * timeoutMs ? stream : null),
    progress: () => `startup recovering ${Math.floor(waitedMs())}`,
    cause: () => assert.fail('it streams'),
    timeoutMs,
  });
  assert.equal(found, stream);
  const stuck = { name: 'n3', poll: async () => null, progress: () => 'startup waiting', timeoutMs };
  await assert.rejects(
    untilStreaming({
      ...stuck,
      cause: async () => 'No slot.',
    }),
    {
      message: /n3 runs, but does not stream/,
      hints: ['No slot.', 'When it streams, register it with pgkeeper add-node.'],
    },
  );
});

const connections: Limit = { name: 'max_connections', value: 300, initial: 100, copied: false };
const locks: Limit = { name: 'max_locks_per_transaction', value: 64, initial: 64, copied: false };

test('a limit lower than the master’s is refused, with the flag that fixes it', () => {
  const dataDirectory = mkdtempSync(join(tmpdir(), 'pgkeeper-limits-'));
  const entry = { name: 'max_connections', value: '100', path: 'postgresql.conf', line: 1 };
  const judge = (limit: Limit, set: Record<string, string> = {}, keeps = true, entries = [entry]) =>
    refuseLowLimits([limit, locks], { target: { dataDirectory, entries }, set, keeps });
  const low = /max_connections is 100 here and 300 there/;
  try {
    assert.throws(
      () => judge(connections),
      (error: Error & { hints?: readonly string[] }) => {
        assert.match(error.message, low);
        assert.deepEqual(error.hints, ['Add --set max_connections=300']);
        return true;
      },
    );
    assert.throws(() => judge(connections, {}, true, []), low, 'by default');
    judge(connections, { max_connections: '300' });
    judge(connections, {}, true, [{ ...entry, value: '400' }]);
    // The copy brings the source's configuration, or at least its ALTER SYSTEM settings.
    judge(connections, {}, false);
    judge({ ...connections, copied: true });
    writeFileSync(join(dataDirectory, 'postgresql.auto.conf'), '');
    assert.throws(
      () => judge({ ...connections, copied: true }),
      low,
      'the local postgresql.auto.conf is kept',
    );
  } finally {
    rmSync(dataDirectory, { recursive: true });
  }
});

test('a copy that the other nodes could not reach is refused', () => {
  const source = { name: 'listen_addresses', value: '10.0.0.1', initial: 'localhost', copied: false };
  const judge = (own: string | null, address: string | null = '10.0.0.4', keeps = true) => {
    const entries = own === null ? [] : [{ name: source.name, value: own, path: 'postgresql.conf', line: 1 }];
    checkListenAddresses(source, address, { target: { dataDirectory: '/nowhere', entries }, set: {}, keeps });
  };
  for (const own of ['*', '0.0.0.0', 'localhost, 10.0.0.4', 'db4.example.net']) judge(own);
  judge('127.0.0.1', '127.0.0.1');
  judge('10.0.0.9', null);
  assert.throws(() => judge(null), /could not reach this one at 10\.0\.0\.4: .* 'localhost'/);
  assert.throws(() => judge('127.0.0.1,10.0.0.9'), /'127\.0\.0\.1,10\.0\.0\.9'/);
  assert.throws(
    () => judge(null, '10.0.0.4', false),
    /'10\.0\.0\.1'/,
    'the copy inherits the source’s listen_addresses',
  );
  assert.throws(() => judge('localhost', null), /could not reach this one: /);
});

test('--force replaces an unfinished copy, but never a folder that is not a data directory', async () => {
  const parent = mkdtempSync(join(tmpdir(), 'pgkeeper-target-'));
  const owner = ownerOfServers();
  const judge = async (name: string, isHalf: boolean) => {
    const dataDirectory = join(parent, name);
    mkdirSync(dataDirectory);
    if (owner !== null) giveAway(dataDirectory, owner.uid, owner.gid);
    writeFileSync(join(dataDirectory, 'thesis.txt'), 'x');
    if (isHalf) markUnfinished(dataDirectory, { what: 'copy', source: 'n1:1', since: 'now' });
    const found = new Refusals();
    await claimTarget(cloneTarget(dataDirectory), { force: true, removeOld: true }, found);
    found.complete({}, 'this copy');
  };
  try {
    await assert.rejects(judge('home', false), /home is not empty, and is not a PostgreSQL data directory/);
    await judge('half', true);
  } finally {
    rmSync(parent, { recursive: true });
  }
});
