/** The slots that the workers keep must not fill a disk that is smaller than max_slot_wal_keep_size. */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { rmSync, statfsSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { keeperRole, type TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper } from '../../support/command-line.js';
import { healthySummary } from '../../support/default-gate.js';
import { installation, stepsOn } from '../../support/failover-cluster.js';
import { succeeds } from '../../support/loopback-cluster.js';
import { givenUpBy, holdingSlots, SmallWalDisks, whyNoSmallDisks } from '../../support/small-wal-disks.js';

describe('three nodes with 384 MB for WAL', { concurrency: false, skip: whyNoSmallDisks }, () => {
  const disks = new SmallWalDisks();
  before(() => disks.create());
  after(() => disks.remove());
  const step = stepsOn(() => disks.three);
  const nodes = () =>
    ['n1', 'n2', 'n3'].map((name) => disks.three.node(name)) as [TestNode, TestNode, TestNode];

  /** Waits until the command prints all of `texts`. Returns its exit code and its output, on one line. */
  function untilPrinted(node: TestNode, args: readonly string[], ...texts: readonly RegExp[]) {
    const printed = async () => {
      const { code, out, err } = await pgkeeper([...args, '-d', node.server.conninfo()]);
      const text = (out + err).replace(/\s+/g, ' ');
      for (const one of texts) assert.match(text, one);
      return { code, text };
    };
    return until(`${args[0]} reports it`, printed, 60_000, 500);
  }

  const untilHolding = (node: TestNode, slot: string) =>
    until(
      `${slot} holds WAL on ${node.name}`,
      async () => (await holdingSlots(node)).includes(slot),
      60_000,
      200,
    );

  step('check compares the limit with the room, and its advice ends the warning', async () => {
    const [n1] = nodes();
    const warning = /max_slot_wal_keep_size is 10GB, but the disk of pg_wal has space for 3\d\d\.\d MB/;
    const { code, text } = await untilPrinted(n1, ['check'], warning);
    assert.equal(code, 0);
    const advice = /pgkeeper set (max_slot_wal_keep_size=\w+)/.exec(text)?.[1] ?? assert.fail(text);
    const set = (...args: readonly string[]) =>
      succeeds(pgkeeper(['set', ...args, '-d', n1.server.conninfo()]));
    await set(advice);
    await untilPrinted(n1, ['check'], healthySummary(installation));
    await set('--reset', 'max_slot_wal_keep_size');
    await untilPrinted(n1, ['check'], warning);
  });

  step('the slot of a copy that does not get on is given up', async () => {
    const [n1, n2, n3] = nodes();
    const since = Date.now();
    const client = await n1.server.connect(keeperRole);
    client.on('error', () => undefined);
    const { rows } = await client.query(
      `select slot_name from pg_create_physical_replication_slot('pgkeeper_copy_' || pg_backend_pid(), true, true)`,
    );
    await disks.writeDisks(1, n1, [n1, n2, n3]);
    assert.deepEqual(givenUpBy(n1, since), [rows[0].slot_name]);
    await assert.rejects(client.query('select'));
  });

  step('the WAL for a silent node is given up once, and the node rejoins by itself', async () => {
    const [n1, n2, n3] = nodes();
    const since = Date.now();
    n3.worker.freeze();
    n3.server.freeze();
    await disks.writeDisks(3, n1, [n1, n2]);
    await untilPrinted(n1, ['status'], /n1 no longer keeps WAL for n3/, /n2 no longer keeps WAL for n3/);
    for (const node of [n1, n2]) assert.deepEqual(givenUpBy(node, since), ['pgkeeper_node_n3']);
    assert.deepEqual(await holdingSlots(n1), ['pgkeeper_node_n2']);
    n3.server.thaw();
    n3.worker.thaw();
    await n3.worker.untilDecision('rejoined', since, 180_000);
    await disks.three.untilAllVote(n1.name);
    for (const node of [n1, n2]) await untilHolding(node, 'pgkeeper_node_n3');
    await untilPrinted(n1, ['status'], /^(?!.*(no longer keeps WAL|given up))/);
    await disks.three.untilStreamingBySlot();
  });

  // n3 is a fresh copy now, so it has no WAL that a checkpoint could turn into room.
  step('a disk that is full of something else costs no slot', async () => {
    const [n1, n2, n3] = nodes();
    await n1.server.query(`checkpoint; select pg_create_physical_replication_slot('barman', true)`);
    for (const node of [n2, n3]) await untilHolding(node, 'barman');
    const since = Date.now();
    // The recycled segments would count as room.
    await n3.worker.stop();
    await n3.server.stop();
    const wal = join(n3.server.dataDirectory, 'pg_wal');
    const [row] = await n1.server.query<{ file: string }>(
      'select pg_walfile_name(pg_current_wal_lsn()) as file',
    );
    execFileSync('sh', ['-c', `ls | grep -E '^[0-9A-F]{24}$' | awk '$0 "" > "${row?.file}"' | xargs -r rm`], {
      cwd: wal,
    });
    const ballast = join(disks.pathOf(n3), 'ballast');
    const { bavail, bsize } = statfsSync(wal);
    execFileSync('fallocate', ['-l', String(bavail * bsize - 4096), ballast]);
    await n3.server.start();
    n3.worker.start();
    await n3.worker.untilDecision('wal-room-short', since, 60_000);
    await untilPrinted(
      n1,
      ['status'],
      /n3 has [\d.]+ \w+ left for WAL, and its worker cannot free any space/,
    );
    assert.deepEqual(givenUpBy(n3, since), []);
    rmSync(ballast);
    await disks.three.untilAllVote(n1.name);
  });

  step('the copies of an unused slot are given up, and return when its consumer has caught up', async () => {
    const [n1, n2, n3] = nodes();
    const since = Date.now();
    for (let i = 0; i < 15; i++) await disks.writeSegment(n1, [n2, n3]);
    for (const { worker } of [n2, n3]) await worker.untilDecision('slot-given-up', since, 60_000);
    const { code } = await untilPrinted(
      n1,
      ['check'],
      /the slot "barman" is unused, and holds 2\d\d\.\d MB of WAL/,
      /cannot free any space: the slot "barman" holds the WAL/,
      /given up its copy of the slot "barman"/,
    );
    assert.equal(code, 0);
    const lost = /"barman" would not survive a promotion of n2: its copy there was given up/;
    await n2.worker.stop();
    n2.worker.start();
    await untilPrinted(n1, ['switchover', 'n2', '--dry-run'], lost);
    for (const node of [n2, n3]) assert.deepEqual(givenUpBy(node, since), ['barman']);
    for (const node of [n2, n3]) assert.ok(!(await holdingSlots(node)).includes('barman'));
    await n1.server.query(`select pg_replication_slot_advance('barman', pg_current_wal_flush_lsn())`);
    for (const node of [n2, n3]) await untilHolding(node, 'barman');
    await disks.three.untilAllVote(n1.name);
  });

  step('an unused slot fills only the disk of the master, and a standby takes over', async () => {
    const [n1, n2, n3] = nodes();
    await n1.server.query('checkpoint');
    const [since, started] = [Date.now(), performance.now()];
    for (let i = 0; i < 15; i++) await disks.writeSegment(n1, [n2, n3]);
    for (const { worker } of [n2, n3]) await worker.untilDecision('slot-given-up', since, 60_000);
    const untilEventsNameSlot = (node: TestNode) =>
      until('the events name the slot', async () => {
        const sql = `select from pgkeeper.events where code = 'slot-given-up' and at > $1`;
        return (await node.server.poll(sql, [new Date(since)])).length > 0;
      });
    // The master commits a standby's event without waiting for the standbys, so its crash could lose the event.
    for (const node of [n2, n3]) await untilEventsNameSlot(node);
    // The master has room for 9 segments at most, and the standbys receive those faster than they can free any.
    await disks.untilSpaceFor(11, n1, [n2, n3]);
    // The WAL on the full disk then ends within a record.
    const fill = async () => {
      for (let i = 0; i < 200; i++)
        await n1.server.query(`select pg_logical_emit_message(true, 'test', repeat('x', 2000000))`);
    };
    await assert.rejects(fill(), /No space left|terminated/);
    const next = await disks.three.untilTakenOver(n1, started);
    await disks.three.assertNothingLost(next);
    assert.equal((await next.worker.untilDecision('user-slot-lost', since)).fields['slot'], 'barman');
    assert.deepEqual(givenUpBy(n1, since), []);
    await until('the events name the slot', async () => {
      const { out } = await pgkeeper(['events', '--limit', '1000', '-d', next.server.conninfo()]);
      return /slot-given-up|gave up the slot barman/.test(out);
    });
    await disks.writeDisks(1, next, [n2, n3]);
    await until(
      'the former master streams again',
      async () => {
        const rows = await next.server.query(
          `select from pg_stat_replication where application_name = 'n1' and state = 'streaming'`,
        );
        return rows.length > 0;
      },
      180_000,
      500,
    );
  });
});
