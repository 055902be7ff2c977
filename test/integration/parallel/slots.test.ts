/**
 * The replication slots that the workers manage. Each node has a slot on every other node, and standbys
 * advance theirs. A node that was down therefore finds its WAL on any later master. In these tests the
 * servers keep no WAL beyond what the slots retain.
 */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { slotNameOf } from '../../../src/core/formats/slot-names.js';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper } from '../../support/command-line.js';
import {
  FailoverCluster,
  installation,
  keepaliveMs,
  registryOf,
  stepsOn,
} from '../../support/failover-cluster.js';
import { guardsOf } from '../../support/guards.js';
import { startKilled } from '../../support/start-killed.js';

interface Slot {
  readonly slot_name: string;
  readonly active: boolean;
  readonly wal_status: string | null;
  readonly xmin: string | null;
  /** restart_lsn, in bytes. */
  readonly restart: string;
}

interface Finding {
  readonly level: string;
  readonly node: string | null;
  readonly topic: string;
}

const segment = 16 * 1024 ** 2;
/** Two rounds of the worker's slot upkeep, plus a margin. */
const timeoutMs = 30_000;

describe('replication slots of three servers', { concurrency: false }, () => {
  let three: FailoverCluster;

  before(async () => {
    three = await FailoverCluster.create({
      nodes: 3,
      syncNames: 'ANY 1 (n1, n2, n3)',
      settings: {
        wal_keep_size: '0',
        min_wal_size: '32MB',
        max_wal_size: '32MB',
        hot_standby_feedback: 'on',
        wal_receiver_status_interval: '1s',
        'pg_keeper.startup_grace': '1s',
      },
    });
  });

  after(async () => {
    await three.remove();
  });

  const step = stepsOn(() => three);

  const slotsOn = (node: TestNode) =>
    node.server.query<Slot>(`select slot_name, active, wal_status, xmin, (restart_lsn - '0/0')::text as restart
      from pg_replication_slots where slot_name like 'pgkeeper\\_node\\_%' order by 1`);

  async function slotOf(name: string, node: TestNode): Promise<Slot> {
    return (await slotsOn(node)).find(({ slot_name }) => slot_name === slotNameOf(name)) ?? assert.fail();
  }

  async function primarySlotName(node: TestNode): Promise<string> {
    const [row] = await node.server.query<{ name: string }>(
      `select current_setting('primary_slot_name') as name`,
    );
    return row?.name ?? '';
  }

  /** Returns the states in the application_name of the worker's sessions on the local server. */
  async function workerStates(node: TestNode): Promise<readonly string[]> {
    const rows = await node.server.query<{ state: string }>(
      `select split_part(application_name, ' ', 2) as state from pg_stat_activity where application_name like 'pgk % ' || $1`,
      [node.name],
    );
    assert.ok(rows.length > 0);
    return rows.map(({ state }) => state);
  }

  /** Returns the redo LSN of the last checkpoint, in bytes. */
  async function redoOf(node: TestNode): Promise<number> {
    const [row] = await node.server.query<{ at: string }>(
      `select (redo_lsn - '0/0')::text as at from pg_control_checkpoint()`,
    );
    return Number(row?.at);
  }

  /**
   * Waits until each server has a slot for every other node and each standby uses its slot. `own` names the
   * standbys that use a user-defined slot instead.
   */
  async function untilSlotsAreRight(master: TestNode, own: Readonly<Record<string, string>> = {}) {
    const names = three.cluster.nodes.map(({ name }) => name);
    for (const node of three.cluster.nodes)
      await until(
        `the slots on ${node.name} are right`,
        async () => {
          const slots = await slotsOn(node);
          const others = names.filter((name) => name !== node.name);
          assert.deepEqual(
            slots.map(({ slot_name }) => slot_name),
            others.map(slotNameOf),
          );
          for (const slot of slots) assert.notEqual(slot.wal_status, 'lost');
          if (node === master) {
            const inUse = others.filter((name) => own[name] === undefined).map(slotNameOf);
            const active = slots.filter((slot) => slot.active).map(({ slot_name }) => slot_name);
            assert.deepEqual(active, inUse);
          } else assert.equal(await primarySlotName(node), own[node.name] ?? slotNameOf(node.name));
          return true;
        },
        timeoutMs,
        200,
      );
  }

  /** Writes `segments` WAL segments, then runs a checkpoint to remove unneeded WAL. */
  async function writeWal(master: TestNode, segments: number): Promise<void> {
    const client = await master.server.connect();
    try {
      for (let i = 0; i < segments; i++) {
        await client.query(`select pg_logical_emit_message(false, 'test', repeat('x', 100000))`);
        await client.query('select pg_switch_wal()');
      }
      await client.query('checkpoint');
    } finally {
      await client.end();
    }
  }

  const nodesExcept = (...busy: readonly TestNode[]) =>
    three.cluster.nodes.filter((node) => !busy.includes(node));

  step(
    'each node gets a slot on every other node and streams through it, without stalling clients',
    async () => {
      const master = await three.master();
      const since = performance.now();
      await untilSlotsAreRight(master);
      const times = three.writer.acknowledged.map(({ at }) => at).filter((at) => at > since);
      const gaps = times.map((at, i) => at - (times[i - 1] ?? at));
      assert.ok(Math.max(...gaps) < keepaliveMs, `the longest wait was ${Math.max(...gaps)} ms`);
      assert.equal((await registryOf(master)).epoch, 1);
      const check = await pgkeeper(['check', '--json', '-d', master.server.conninfo()]);
      const { findings } = JSON.parse(check.out) as { readonly findings: readonly Finding[] };
      assert.deepEqual(
        findings.filter(({ topic }) => /slot/.test(topic)).map(({ level }) => level),
        ['ok', 'ok', 'ok'],
      );
    },
  );

  step('slots on standbys advance, also in maintenance, and have no xmin', async () => {
    const master = await three.master();
    const [one, two] = nodesExcept(master);
    assert.ok(one !== undefined && two !== undefined);
    await master.server.query('select pgkeeper.set_maintenance($1, true)', [one.name]);
    await until(
      'the worker is in maintenance',
      async () => (await workerStates(one)).every((state) => state === 'maintenance'),
      timeoutMs,
      200,
    );
    const before = Number((await slotOf(two.name, one)).restart);
    const masters = Number((await slotOf(master.name, one)).restart);
    await until(
      "the standby's slot on the master has an xmin",
      async () => (await slotOf(one.name, master)).xmin !== null,
    );
    await writeWal(master, 3);
    await until(
      `the slots on ${one.name} have advanced`,
      async () =>
        (await one.server.query('checkpoint')) &&
        Number((await slotOf(two.name, one)).restart) >= before + 2 * segment &&
        Number((await slotOf(master.name, one)).restart) > masters,
      timeoutMs,
      200,
    );
    assert.ok(Number((await slotOf(master.name, one)).restart) <= (await redoOf(one)));
    for (const slot of await slotsOn(one)) assert.equal(slot.xmin, null);
    await master.server.query('select pgkeeper.set_maintenance($1, false)', [one.name]);
    await three.cluster.untilSettled(master.name);
  });

  step(
    'a standby that missed much WAL and a failover resumes streaming without a rewind or copy',
    async () => {
      const old = await three.master();
      await three.untilAllVote(old.name);
      const [next, away] = nodesExcept(old);
      assert.ok(next !== undefined && away !== undefined);
      const wall = Date.now();
      await away.worker.stop();
      await away.server.stop();
      await until(
        'the slot of the stopped standby is inactive',
        async () => !(await slotOf(away.name, old)).active,
      );
      const wanted = Number((await slotOf(away.name, old)).restart);
      for (let round = 0; round < 3; round++) await writeWal(old, 4);
      await until('only the slot retains the WAL on the next master', async () => {
        await next.server.query('checkpoint');
        return (await redoOf(next)) > wanted + 8 * segment;
      });
      assert.ok(Number((await slotOf(away.name, next)).restart) <= wanted);
      // An election waits for a member of the synchronous set, which could have the only copy of a commit.
      await until(
        'the stopped standby has left the synchronous set',
        async () => !(await registryOf(next)).syncMembers.includes(away.name),
      );
      // One of three servers is already down, so the election needs the old master back as a voter.
      await old.worker.kill();
      for (const pid of guardsOf(old)) process.kill(pid, 'SIGKILL');
      const since = performance.now();
      old.server.kill();
      writeFileSync(join(old.server.dataDirectory, 'standby.signal'), '');
      await startKilled(old.server);
      assert.equal((await three.untilTakenOver(old, since)).name, next.name);
      await writeWal(next, 4);
      await away.server.start();
      away.worker.start();
      await until(
        'the standby streams from the new master through its slot',
        async () => (await slotOf(away.name, next)).active,
        timeoutMs,
      );
      const reasons = away.worker.decisions(wall).map(({ reason }) => reason);
      assert.deepEqual(
        reasons.filter((reason) => /^rejoin|^not-streaming/.test(reason)),
        [],
      );
      old.worker.start();
      await three.cluster.untilSettled(next.name);
      await untilSlotsAreRight(next);
      await three.assertNothingLost(next);
    },
  );

  step('the slots of a crashed master are correct again after its rejoin', async () => {
    const old = await three.master();
    await three.untilAllVote(old.name);
    await untilSlotsAreRight(old);
    const [one, two] = nodesExcept(old);
    assert.ok(one !== undefined && two !== undefined);
    const next = await three.crash(old);
    const sibling = next === one ? two : one;
    assert.equal(await primarySlotName(sibling), slotNameOf(sibling.name), 'the other standby kept its slot');
    assert.equal((await slotOf(sibling.name, next)).active, true);
    await three.cluster.untilSettled(next.name);
    await untilSlotsAreRight(next);
    await three.assertNothingLost(next);
  });

  step('a lost slot is reported and recreated', async () => {
    const master = await three.master();
    const [one, two] = nodesExcept(master);
    assert.ok(one !== undefined && two !== undefined);
    one.worker.freeze();
    await one.server.changeSettings({ max_slot_wal_keep_size: '1MB' });
    await writeWal(master, 4);
    await until('the slot is lost', async () => {
      await one.server.query('checkpoint');
      return (await slotOf(two.name, one)).wal_status === 'lost';
    });
    const check = await pgkeeper(['check', '--json', '-d', one.server.conninfo()]);
    const { findings } = JSON.parse(check.out) as { readonly findings: readonly Finding[] };
    assert.deepEqual(
      [
        ...new Set(
          findings
            .filter(({ topic, level }) => topic === 'slots' && level === 'warning')
            .map(({ node }) => node),
        ),
      ],
      [one.name],
    );
    await one.server.changeSettings({ max_slot_wal_keep_size: '2GB' });
    one.worker.thaw();
    await untilSlotsAreRight(master);
    assert.match(
      readFileSync(one.worker.logPath, 'utf8'),
      /slot pgkeeper_node_n\d: recreated, because it was lost/,
    );
  });

  step(
    'the slot of a removed node is dropped everywhere, and recreated when the node is added again',
    async () => {
      const master = await three.master();
      const [one, gone] = nodesExcept(master);
      assert.ok(one !== undefined && gone !== undefined);
      await master.server.query('select pgkeeper.del_node($1)', [gone.name]);
      for (const node of [master, one])
        await until(
          `the slot is dropped on ${node.name}`,
          async () => (await slotsOn(node)).every(({ slot_name }) => slot_name !== slotNameOf(gone.name)),
          timeoutMs,
          200,
        );
      assert.deepEqual(await slotsOn(gone), []);
      assert.equal(await primarySlotName(gone), '');
      await three.cluster.register(gone.name, master.server);
      await three.cluster.untilSettled(master.name);
      await untilSlotsAreRight(master);
    },
  );

  const run = (node: TestNode, ...args: readonly string[]) =>
    pgkeeper([...args, '-d', node.server.conninfo()]);

  /** The slot's restart_lsn in bytes, 0 if it holds no WAL, and null if the node lacks it. */
  async function positionOf(slot: string, node: TestNode): Promise<number | null> {
    const sql = `select coalesce(restart_lsn - '0/0', 0)::text as at from pg_replication_slots where slot_name = $1`;
    const [row] = await node.server.query<{ at: string }>(sql, [slot]);
    return row === undefined ? null : Number(row.at);
  }

  function untilAll(what: string, holds: (node: TestNode) => Promise<boolean>): Promise<unknown> {
    return until(
      what,
      async () => (await Promise.all(three.cluster.nodes.map(holds))).every(Boolean),
      timeoutMs,
      200,
    );
  }

  step(
    "pg_receivewal goes on without a gap after a switchover, and its slot's copies go with it",
    async () => {
      const old = await three.master();
      const [next, other] = nodesExcept(old) as [TestNode, TestNode];
      await other.server.query(`select pg_create_physical_replication_slot('local', true)`);
      await old.server.query(`select pg_create_physical_replication_slot('barman')`);
      await untilAll('the unused slot is copied', async (node) => (await positionOf('barman', node)) === 0);
      const folder = join(three.cluster.folder, 'received');
      mkdirSync(folder);
      /** Runs pg_receivewal until every node's slot has passed the segment that is being written. */
      const receive = async (master: TestNode): Promise<void> => {
        const args = [
          '-d',
          master.server.conninfo(),
          '-D',
          folder,
          '--slot=barman',
          '--synchronous',
          '--no-loop',
        ];
        const receiver = spawn(join(installation.binDirectory, 'pg_receivewal'), args, { stdio: 'ignore' });
        const ended = new Promise((resolve) => receiver.on('close', resolve));
        try {
          await until(
            'the slot is used',
            async () => Number(await positionOf('barman', master)) > 0,
            timeoutMs,
            100,
          );
          await writeWal(master, 1);
          const goal = await redoOf(master);
          await untilAll(
            'the copies follow',
            async (node) => Number(await positionOf('barman', node)) >= goal,
          );
        } finally {
          receiver.kill('SIGINT');
          await ended;
        }
      };
      await receive(old);
      await writeWal(old, 3);
      const moved = await run(old, 'switchover', next.name);
      assert.equal(moved.code, 0, moved.err);
      assert.doesNotMatch(moved.err, /barman/);
      await three.cluster.untilSettled(next.name);
      await writeWal(next, 1);
      await receive(next);
      const numbers = readdirSync(folder)
        .filter((name) => /^[0-9A-F]{24}$/.test(name))
        .map((name) => Number.parseInt(name.slice(16), 16))
        .sort((a, b) => a - b);
      assert.ok(numbers.length >= 5, String(numbers));
      assert.deepEqual(
        numbers,
        numbers.map((_, i) => (numbers[0] ?? 0) + i),
      );

      await other.worker.stop();
      await next.server.query(`select pg_drop_replication_slot('barman')`);
      other.worker.start();
      await untilAll('the copies are gone', async (node) => (await positionOf('barman', node)) === null);
      const left = new RegExp(`${other.name}: the physical slot "local" of this standby is unused`);
      assert.match((await run(next, 'check')).out, left);
      await other.server.query(`select pg_drop_replication_slot('local')`);
      await three.cluster.untilSettled(next.name);
    },
  );

  step('the commands name what a change of master would lose, and a restart in place keeps it', async () => {
    const master = await three.master();
    await master.server.query('create database "my shop"');
    const shop = await master.server.connect('postgres', 'my shop');
    await shop.query(`create unlogged table "Cart" (id serial); insert into "Cart" default values;
      create subscription "Feed" connection 'dbname=none' publication p with (connect = false);
      alter database "my shop" set synchronous_commit = 'Local'`);
    await shop.end();
    const unlogged = /database "my shop" would be reset by a change of master.*: public\."Cart"(;|$)/m;
    const inFailover = /ALTER DATABASE "my shop" RESET synchronous_commit;/;
    const checked = await run(master, 'check', '--json');
    assert.equal(checked.code, 0, checked.out);
    const findings: readonly { text: string; mend: string }[] = JSON.parse(checked.out).findings;
    const warningsOf = async (...args: readonly string[]): Promise<string> =>
      JSON.parse((await run(master, ...args, '--json')).out).warnings.join('\n');
    for (const text of [
      findings.map(({ text, mend }) => `${text}; ${mend}`).join('\n'),
      await warningsOf('explain'),
    ]) {
      for (const loss of [unlogged, inFailover]) assert.match(text, loss);
      assert.doesNotMatch(text, /subscription "Feed"/);
    }
    assert.match(await warningsOf('switchover', '--dry-run'), unlogged);
    const planned = await run(master, 'restart', '--dry-run');
    assert.match(planned.out, /in place.*public\."Cart"/);

    const restart = await run(master, 'restart', master.name);
    assert.equal(restart.code, 0, restart.err);
    assert.equal(await three.master(), master);
    const again = await master.server.connect('postgres', 'my shop');
    assert.equal((await again.query('select from "Cart"')).rows.length, 1);
    await again.query('alter subscription "Feed" set (slot_name = none)');
    await again.query('drop subscription "Feed"');
    await again.end();
    await master.server.query('drop database "my shop" with (force)');
  });

  step(
    'manage_slots = off drops the slots, and a user-defined slot stays in use when it is on again',
    async () => {
      const master = await three.master();
      const [one] = nodesExcept(master);
      assert.ok(one !== undefined);
      for (const { server } of three.cluster.nodes)
        await server.changeSettings({ 'pg_keeper.manage_slots': 'off' });
      for (const node of three.cluster.nodes)
        await until(
          `no slot is left on ${node.name}`,
          async () =>
            (await slotsOn(node)).length === 0 && (node === master || (await primarySlotName(node)) === ''),
          2 * timeoutMs,
          200,
        );
      await three.cluster.untilSettled(master.name);
      await master.server.query(`select pg_create_physical_replication_slot('mine', true)`);
      await one.server.query(`alter system set primary_slot_name = 'mine'`);
      for (const { server } of three.cluster.nodes)
        await server.changeSettings({ 'pg_keeper.manage_slots': 'on' });
      await untilSlotsAreRight(master, { [one.name]: 'mine' });
      const before = Number((await slotOf(one.name, master)).restart);
      await writeWal(master, 1);
      await until(
        'the unused managed slot still advances',
        async () => Number((await slotOf(one.name, master)).restart) > before,
        timeoutMs,
        200,
      );
      const [mine] = await master.server.query<{ active: boolean }>(
        `select active from pg_replication_slots where slot_name = 'mine'`,
      );
      assert.equal(mine?.active, true);
      assert.equal(await primarySlotName(one), 'mine');
      await three.assertNothingLost(master);
    },
  );
});
