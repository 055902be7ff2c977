/**
 * Logical slots across changes of master, under load, with a real subscriber and pg_recvlogical. From
 * PostgreSQL 16 on, every acknowledged row must reach both. On older versions the loss must be announced.
 */
import assert from 'node:assert/strict';
import { after, before, describe } from 'node:test';
import { slotNameOf } from '../../../src/core/formats/slot-names.js';
import type { TestNode } from '../../../src/testbed/cluster.js';
import type { TestServer } from '../../../src/testbed/server.js';
import { until } from '../../../src/testbed/until.js';
import { writesTable } from '../../../src/testbed/writer.js';
import { pgkeeper } from '../../support/command-line.js';
import { repeatWhileRefused } from '../../support/expected-refusal.js';
import { FailoverCluster, installation, stepsOn } from '../../support/failover-cluster.js';
import { Receiver, subscriberOf } from '../../support/logical-consumers.js';
import { requestSwitchover, untilFinished } from '../../support/requests.js';
import { assertNoneLost } from '../../support/safety.js';

const { major } = installation;
const timeoutMs = 60_000;

describe(`logical slots on PostgreSQL ${major}`, { concurrency: false }, () => {
  let three: FailoverCluster;
  let subscriber: TestServer | undefined;
  let receiver: Receiver | undefined;
  /** The number of rows that were acknowledged before the receiver's slot existed. */
  let earlier = 0;

  before(async () => {
    three = await FailoverCluster.create({
      nodes: 3,
      syncNames: 'ANY 1 (n1, n2, n3)',
      settings: {
        wal_level: 'logical',
        hot_standby_feedback: 'on',
        'pg_keeper.startup_grace': '1s',
        ...(major >= 17 ? { sync_replication_slots: 'on' } : {}),
      },
    });
  });

  after(async () => {
    await receiver?.stop();
    await subscriber?.remove();
    await three.remove();
  });

  const step = stepsOn(() => three);
  const run = (node: TestNode, ...args: string[]) => pgkeeper([...args, '-d', node.server.conninfo()]);
  const others = (master: TestNode) => three.cluster.nodes.filter((node) => node !== master);

  async function findings(node: TestNode): Promise<readonly string[]> {
    const { out } = await run(node, 'check', '--json');
    const all: readonly Readonly<Record<string, string>>[] = JSON.parse(out).findings;
    return all
      .filter(({ text }) => /logical slot|synchronized_standby_slots/.test(text ?? ''))
      .map(({ level, node, text }) => `${level} ${node}: ${text}`);
  }

  async function untilCheckSays(master: TestNode, wanted: RegExp): Promise<void> {
    const says = async () => {
      assert.match((await findings(master)).join('\n'), wanted);
      return true;
    };
    await until(`check says ${wanted}`, says, timeoutMs, 1500);
  }

  const untilReady = (master: TestNode) =>
    untilCheckSays(master, /^ok null: logical slots are ready on n\d, n\d: recv, sub$/);

  async function slotsOn({ server }: TestNode): Promise<readonly string[]> {
    const sql = `select slot_name from pg_replication_slots where slot_type = 'logical' order by 1`;
    return (await server.query<{ slot_name: string }>(sql)).map(({ slot_name }) => slot_name);
  }

  async function untilAwaited({ server }: TestNode, names: readonly string[]): Promise<void> {
    await until(`${server.name} waits for ${names.join(', ')}`, async () => {
      const rows = await server.query(`select current_setting('synchronized_standby_slots') as value`);
      assert.deepEqual(rows, [{ value: names.join(', ') }]);
      return true;
    });
  }

  const slotsOf = (nodes: readonly TestNode[]) => nodes.map(({ name }) => slotNameOf(name));

  /** Both consumers get a row that is acknowledged from now on. They must then have every row before it. */
  async function assertAllArrive(): Promise<void> {
    await three.untilWriting();
    const ids = three.writer.acknowledged.map(({ id }) => id);
    const last = ids.at(-1) ?? 0;
    const missing = async () => {
      const sql = `select unnest($1::bigint[]) as id except select id from ${writesTable}`;
      const rows = await (subscriber ?? assert.fail('no subscriber')).query<{ id: string }>(sql, [ids]);
      return rows.map(({ id }) => Number(id));
    };
    const arrives = async () => {
      assert.ok(receiver?.ids.has(last), `pg_recvlogical is behind: ${receiver?.errors}`);
      assert.ok(!(await missing()).includes(last), `the subscriber is behind: ${subscriber?.lastLog()}`);
      return true;
    };
    await until('the consumers catch up', arrives, timeoutMs, 200);
    assertNoneLost(await missing(), 'the subscriber');
    assertNoneLost(
      ids.slice(earlier).filter((id) => !receiver?.ids.has(id)),
      'pg_recvlogical',
    );
  }

  async function switchTo(target: TestNode, ...flags: readonly string[]): Promise<string> {
    const master = await three.master();
    await three.untilAllVote(master.name);
    const { code, err } = await run(master, 'switchover', target.name, ...flags);
    assert.equal(code, 0, err);
    return err;
  }

  /** Creates a slot that cannot survive, and checks that its loss is named beforehand and afterwards. */
  async function loseSlot(master: TestNode, target: TestNode): Promise<void> {
    const twoPhase = major === 16;
    await master.server.query(
      `select pg_create_logical_replication_slot('plain', 'test_decoding', false, ${twoPhase})`,
    );
    // A standby polls the master's slots every 10 s at most.
    const sql = `select from pg_stat_activity where application_name = 'pgkeeper upkeep' and query like '%confirmed_flush_lsn%'
      and query_start > $1::timestamptz`;
    const [created] = await master.server.query<{ at: string }>('select clock_timestamp()::text as at');
    await until(
      'the standbys have seen the slot',
      async () => (await master.server.query(sql, [created?.at])).length >= 2,
      timeoutMs,
      200,
    );
    const named = /the logical slot "plain" would not\s+survive/;
    assert.match((await findings(master)).join('\n'), named);
    assert.match(JSON.parse((await run(master, 'explain', '--json')).out).warnings.join('\n'), named);
    await three.untilAllVote(master.name);
    const rehearsed = await run(master, 'switchover', '--dry-run');
    assert.match(rehearsed.out, named);
    const planned = await run(master, 'restart', '--dry-run');
    assert.match(planned.out, /in place.*the logical slot "plain"/);
    const refused = await run(master, 'switchover', target.name);
    assert.equal(refused.code, 4, refused.err);
    const request = await untilFinished(master, await requestSwitchover(master, target.name));
    assert.equal(request.state, 'refused');
    assert.match(request.reason, named);
    const said = await switchTo(target, '--accept-data-loss');
    assert.match(said, named);
    assert.doesNotMatch(said, /"(recv|sub)"/);
    const events = `select details ->> 'slot' as slot from pgkeeper.events where code = 'logical-slot-lost'`;
    const lost = await until('an event names the slot', async () => {
      const rows = await target.server.query(events);
      return rows.length > 0 ? rows : null;
    });
    assert.deepEqual(lost, [{ slot: 'plain' }]);
  }

  if (major < 16) {
    step('a restart in place keeps a slot, even if its consumer confirms nothing', async () => {
      const master = three.node('n1');
      await master.server.query(`select pg_create_logical_replication_slot('recv', 'test_decoding')`);
      const stalled = new Receiver(three.cluster, 'recv');
      receiver = stalled;
      stalled.start();
      await until('the consumer reads', () => stalled.ids.size > 0, timeoutMs);
      await three.untilAllVote(master.name);
      stalled.signal('SIGSTOP');
      const { code, err } = await run(master, 'restart', master.name, '--in-place');
      await stalled.stop();
      assert.equal(code, 0, err);
      assert.deepEqual([await three.master(), await slotsOn(master)], [master, ['recv']]);
      await master.server.query(`select pg_drop_replication_slot('recv')`);
    });

    step('the loss of a slot is named beforehand and afterwards', async () => {
      await three.untilStreamingBySlot();
      await loseSlot(three.node('n1'), three.node('n2'));
    });

    step("the former master's slot is reported, and dropped once the master has a new one", async () => {
      const [former, master] = [three.node('n1'), three.node('n2')];
      await former.worker.untilDecision('logical-slot-left');
      assert.deepEqual(await slotsOn(former), ['plain']);
      await master.server.query(`select pg_create_logical_replication_slot('plain', 'test_decoding')`);
      await until('the slot is dropped', async () => (await slotsOn(former)).length === 0);
    });
    return;
  }

  step('the standbys get copies of the slots', async () => {
    const master = three.node('n1');
    subscriber = await subscriberOf(three.cluster, master.server);
    const failover = major >= 17 ? ', failover => true' : '';
    await master.server.query(
      `select pg_create_logical_replication_slot('recv', 'test_decoding'${failover})`,
    );
    earlier = three.writer.acknowledged.length + 1;
    await three.untilStreamingBySlot();
    if (major >= 17) {
      // The standbys of the testbed were set up by hand, without dbname.
      await untilCheckSays(master, /warning n2: primary_conninfo has no dbname/);
      for (const { server } of others(master)) {
        const [row] = await server.query<{ primary_conninfo: string }>('show primary_conninfo');
        await server.query(
          `alter system set primary_conninfo = $$${row?.primary_conninfo} dbname=postgres$$`,
        );
        await server.query('select pg_reload_conf()');
      }
    }
    // A new copy starts ahead of a consumer that is not running. It must not appear under the slot's name.
    await until(
      'n2 has begun to copy',
      async () => (await slotsOn(three.node('n2'))).some((name) => name.includes('recv')),
      timeoutMs,
      200,
    );
    await untilCheckSays(
      master,
      /"recv" would not survive a promotion of n2: its copy is not ready, and no consumer/,
    );
    if (major === 16) assert.ok(!(await slotsOn(three.node('n2'))).includes('recv'));
    receiver = new Receiver(three.cluster, 'recv');
    receiver.start();
    await untilReady(master);
    if (major >= 17) for (const node of three.cluster.nodes) await untilAwaited(node, slotsOf(others(node)));
    await assertAllArrive();
  });

  step('the consumers go on after a crash, and do not wait for the dead master', async () => {
    const old = three.node('n1');
    const since = performance.now();
    old.worker.killNow();
    old.server.kill();
    const master = await three.untilTakenOver(old, since);
    await assertAllArrive();
    if (major >= 17) await untilAwaited(master, slotsOf(others(master).filter((node) => node !== old)));
    old.worker.start();
    await three.cluster.untilSettled(master.name);
    if (major >= 17) await untilAwaited(master, slotsOf(others(master)));
  });

  step('a switchover back waits for the copies on the rejoined node', async () => {
    await three.untilStreamingBySlot();
    assert.doesNotMatch(await switchTo(three.node('n1')), /would not survive/);
    await assertAllArrive();
    await three.cluster.untilSettled('n1');
    assert.deepEqual(await slotsOn(three.node('n1')), ['recv', 'sub']);
  });

  step('a consumer that confirms nothing does not stop a switchover; a lost slot is named', async () => {
    await untilReady(three.node('n1'));
    await three.untilStreamingBySlot();
    receiver?.signal('SIGSTOP');
    await loseSlot(three.node('n1'), three.node('n3'));
    receiver?.signal('SIGCONT');
    await assertAllArrive();
    await three.cluster.untilSettled('n3');
    await three.node('n1').worker.untilDecision('logical-slot-left');
    await three.node('n1').server.query(`select pg_drop_replication_slot('plain')`);
    await untilReady(three.node('n3'));
  });

  if (major >= 17)
    step('a synchronized_standby_slots that was set by hand is left alone, and check says so', async () => {
      const master = three.node('n3');
      await master.server.changeSettings({ synchronized_standby_slots: slotNameOf('n2') });
      await untilAwaited(master, [slotNameOf('n2')]);
      await untilCheckSays(
        master,
        /warning n3: synchronized_standby_slots is 'pgkeeper_node_n2'.* set by hand/,
      );
    });

  step('the copies of a dropped slot are dropped', async () => {
    const master = three.node('n3');
    await receiver?.stop();
    await repeatWhileRefused(/slot "recv" is active/, () =>
      master.server.query(`select pg_drop_replication_slot('recv')`),
    );
    for (const node of others(master))
      await until(
        `${node.name} has dropped its copy`,
        async () => (await slotsOn(node)).join() === 'sub',
        timeoutMs,
        200,
      );
  });
});
