/** The parts of a major upgrade that need no server. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { withClient } from '../../../src/postgres/client/connect.js';
import { grantsAfter } from '../../../src/postgres/registry/grants.js';
import { quorumAfterUpgrade } from '../../../src/postgres/upkeep/adopt-upgraded.js';
import { postgresFolders } from '../../../src/process/copy/data-layout.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { planArchive } from '../../../src/upgrade/command/inspect.js';
import { openChannel, sendToMaster } from '../../../src/upgrade/host/channel.js';
import { isCausedByClients } from '../../../src/upgrade/host/dry-run.js';
import { whyNotLinkable } from '../../../src/upgrade/host/links.js';
import { extractFailure } from '../../../src/upgrade/host/pg-upgrade.js';
import { lossesOf } from '../../../src/upgrade/worker/check-contents.js';

function folderFor(context: TestContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-unit-'));
  context.after(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

function cluster(path: string, files: Record<string, string | Buffer>): string {
  for (const name of postgresFolders) mkdirSync(join(path, name), { recursive: true });
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(dirname(join(path, name)), { recursive: true });
    writeFileSync(join(path, name), content);
  }
  return path;
}

test("only a standby that stopped cleanly at the master's checkpoint is linked", (context) => {
  const folder = folderFor(context);
  const master = { systemIdentifier: '7', timeline: 2, checkpoint: '0/3000028', hasChecksums: true };
  const why = ({ state = 2, checkpoint = 0x3000028n, timeline = 2, checksums = true }) => {
    const control = Buffer.alloc(512);
    control.writeBigUInt64LE(7n, 0);
    control.writeUInt32LE(1300, 8);
    control.writeDoubleLE(1_234_567, 208);
    control.writeUInt32LE(state, 16);
    control.writeBigUInt64LE(checkpoint, 32);
    control.writeUInt32LE(timeline, 48);
    return whyNotLinkable(cluster(folder, { 'global/pg_control': control }), checksums, master);
  };
  assert.equal(why({}), null);
  assert.match(why({ state: 5 }) ?? '', /not shut down cleanly/);
  assert.match(why({ checkpoint: 0x2000028n }) ?? '', /restartpoint is at 0\/2000028/);
  assert.match(why({ timeline: 1 }) ?? '', /restartpoint/);
  assert.match(why({ checksums: false }) ?? '', /checksums differ/);
});

test('the channel answers only with the key, and refuses clients as a starting server does', async (context) => {
  const [port, key] = [await freePort('127.0.0.1'), 'ab'.repeat(32)];
  const state = { stage: 'upgrading', step: 's', shutdown: null, prepared: {} } as const;
  const heard: unknown[] = [];
  const onMessage = (message: unknown) => (heard.push(message) ? state : state);
  context.after(
    await openChannel({ addresses: ['127.0.0.1'], sockets: [], port }, key, { onMessage, files: () => null }),
  );
  const conninfo = `host=127.0.0.1 port=${port}`;
  assert.equal(await sendToMaster({ conninfo, key: 'cd'.repeat(32) }, { abort: 'x' }), null);
  assert.deepEqual(await sendToMaster({ conninfo, key }, { node: 'n2' }), state);
  assert.deepEqual(heard, [{ node: 'n2' }]);
  const connecting = withClient(
    conninfo,
    { applicationName: 't', connectTimeoutMs: 5000 },
    async () => undefined,
  );
  await assert.rejects(connecting, /pgkeeper is upgrading this server/);
});

test('a copied node leaves the voters and the synchronous set, and the witnesses wait for it', () => {
  const voter = (name: string) =>
    ({ name, kind: name[0] === 'w' ? 'witness' : 'node', conninfo: '', database: '', seqno: 0 }) as const;
  const after = (names: string, linked: readonly string[]) => {
    const before = {
      voters: names.split(' ').map(voter),
      syncMembers: ['b', 'c'].filter((one) => names.includes(one)),
      syncNeeded: 1,
    };
    const { voters, syncMembers, syncNeeded } = quorumAfterUpgrade(before, 'a', linked);
    return `${voters.map(({ name }) => name).join(' ')}: ${syncNeeded} of ${syncMembers.join(' ')}`;
  };
  assert.equal(after('a b c w', ['b', 'c']), 'a b c w: 1 of b c');
  assert.equal(after('a b c w', ['c']), 'a c: 1 of c');
  assert.equal(after('a b c w', []), 'a: 0 of ');
  assert.equal(after('a b w1 w2', ['b']), 'a b: 1 of b');
});

test('a cluster that archives needs a decision about its archive', () => {
  const on = { isOn: true, command: 'cp %p /a', library: '' };
  assert.match(planArchive([{ ...on, isOn: false }, on], {}).problems.join(), /give --archive-command/);
  assert.match(
    planArchive([on], { archiveCommand: on.command }).problems.join(),
    /is the present archive_command/,
  );
  assert.match(
    planArchive([{ ...on, isOn: false }], { keepArchive: 'true' }).problems.join(),
    /archive_mode is off/,
  );
  assert.deepEqual(planArchive([{ ...on, command: '' }], {}), {
    changes: {},
    keepArchive: null,
    archives: false,
    problems: [],
  });
  const { changes } = planArchive([{ isOn: true, command: '', library: 'basic_archive' }], {
    archiveCommand: 'cp %p /b',
  });
  assert.deepEqual(changes, { archive_command: 'cp %p /b', archive_library: '' });
});

test('logical slots are lost before 17, and need their consumer from 17 on', () => {
  const slots = [
    { name: 's', isLogical: true, isActive: false },
    { name: 'pgkeeper_node_n2', isLogical: false, isActive: true },
  ];
  const facts = {
    isStandby: false,
    port: 1,
    slots,
    origins: [],
    hasCommitTimes: false,
    unarchived: null,
  };
  assert.match(
    lossesOf({ ...facts, major: 16 }).warnings.join('|'),
    /^the logical slot "s" will be lost[^|]*$/,
  );
  assert.match(
    lossesOf({ ...facts, major: 17 }).problems.join('|'),
    /"s" only if its consumer has all changes/,
  );
  assert.deepEqual(lossesOf({ ...facts, major: 17 }).warnings, []);
  assert.deepEqual(lossesOf({ ...facts, major: 16 }).losses, ['the upgrade would lose the slot "s"']);
  assert.deepEqual(lossesOf({ ...facts, major: 17, origins: ['o'] }).losses, [
    'the upgrade would lose the replication origin "o"',
  ]);
});

test("a client's DROP during the rehearsal's dump is no obstacle to the upgrade", () => {
  for (const error of [
    'query failed: ERROR:  relation "public.staging_17" does not exist',
    'query failed: ERROR:  could not open relation with OID 16412',
    'connection to server on socket "/s" failed: FATAL:  database "trial" does not exist',
  ])
    assert.ok(isCausedByClients(error), error);
  assert.ok(!isCausedByClients('role with OID 16390 does not exist'));
});

test("the workers' role gets the rights of the versions in between", () => {
  assert.match(
    grantsAfter(15, 16).join(),
    /^grant pg_use_reserved_connections.*pg_log_standby_snapshot\(\) to %1\$s$/,
  );
  assert.match(
    grantsAfter(16, 18).join(),
    /^grant alter system on parameter synchronized_standby_slots to %1\$s$/,
  );
});

test("pg_upgrade's explanation includes the list that it has written", (context) => {
  const folder = folderFor(context);
  writeFileSync(join(folder, 'list.txt'), 'In database: d\n  public.t.c\n');
  const output = `Checking cluster versions      ok\nChecking for reg* data types      fatal\n\nDrop them.\nA list of the problem columns is in the file:\n    list.txt\nFailure, exiting\n`;
  assert.equal(
    extractFailure(output, folder),
    'Checking for reg* data types: Drop them. A list of the problem columns is here: In database: d; public.t.c',
  );
});
