/** `explain`, `check` and `failover` name what keeps a node out of an election, and their advice works. */

import assert from 'node:assert/strict';
import { after, before, describe } from 'node:test';
import type { TestNode } from '../../../../src/testbed/cluster.js';
import { until } from '../../../../src/testbed/until.js';
import {
  blockReplay,
  findingsOn,
  followAdvice,
  forecastOn,
  sessionAfter,
  untilReplayed,
  untilReplayWaits,
} from '../../../support/advice.js';
import { pgkeeper } from '../../../support/command-line.js';
import { commitPastGate } from '../../../support/default-gate.js';
import { FailoverCluster, installation, stepsOn } from '../../../support/failover-cluster.js';
import { failed } from '../../../support/outcomes.js';

describe('what keeps a node out of an election', { concurrency: false }, () => {
  let three: FailoverCluster;
  const step = stepsOn(() => three);
  /** On PostgreSQL 14 the workers are superusers, and an election terminates any session. */
  const stepWithoutSuperuser = installation.major >= 15 ? step : () => undefined;

  before(async () => {
    const settings = { max_standby_streaming_delay: '-1', autovacuum: 'off' };
    three = await FailoverCluster.create({ nodes: 3, syncNames: 'ANY 1 (n1, n2, n3)', settings });
    await three.node('n1').server.query('create role visitor login');
  });
  after(() => three?.remove());

  async function roles(): Promise<readonly [TestNode, TestNode, TestNode]> {
    const master = await three.master();
    await three.untilAllVote(master.name);
    const [one, other] = three.cluster.nodes.filter((node) => node !== master);
    return [master, one ?? assert.fail(), other ?? assert.fail()];
  }

  /** All three commands name `cause` and `statement`, and none blames passwords or the network. */
  async function assertNamed(
    asked: TestNode,
    cause: RegExp,
    statement: string,
    isMasterUp = false,
  ): Promise<void> {
    const commands = [['explain'], ['check'], ...(isMasterUp ? [] : [['failover', asked.name, '--dry-run']])];
    for (const command of commands) {
      const { out, err } = await pgkeeper([...command, '-d', asked.server.conninfo()]);
      const text = `${out}${err}`.replace(/\s+/g, ' ');
      assert.match(text, cause);
      assert.ok(text.includes(statement), text);
      assert.doesNotMatch(text, /pg_hba|would be removed|n\d would be promoted|is next to be promoted/);
    }
  }

  /** Resolves when an election on `standby` has given up. */
  async function crash(master: TestNode, standbys: readonly TestNode[], reason: string): Promise<void> {
    const wall = Date.now();
    master.worker.killNow();
    master.server.kill();
    await until(reason, () =>
      standbys.some(({ worker }) => worker.decisions(wall).some((one) => one.reason === reason)),
    );
  }

  async function assertAdviceWorks(old: TestNode, asked: TestNode, since: number): Promise<TestNode> {
    const { would_promote: next, way_out: advice } = await forecastOn(asked);
    assert.equal(next, null);
    assert.equal(three.writer.firstSince(since, old.name), null, 'nobody has taken over');
    await followAdvice(three.cluster, advice);
    const master = await three.untilTakenOver(old, since);
    await three.assertNothingLost(master);
    old.worker.start();
    return master;
  }

  step('check warns of a raised limit before the master is restarted', async () => {
    const [master, one, other] = await roles();
    await master.server.query('alter system set max_prepared_transactions = 7');
    const found = (await findingsOn(master)).filter(({ topic }) => topic === 'max_prepared_transactions');
    await master.server.query('alter system reset max_prepared_transactions');
    assert.deepEqual(
      found.map(({ level, node }) => `${level} ${node}`),
      [`warning ${one.name}`, `warning ${other.name}`],
    );
    assert.match(found[0]?.text ?? '', new RegExp(`is 0 here and becomes 7 on ${master.name}`));
    assert.match(found[0]?.mend ?? '', /pgkeeper set max_prepared_transactions=7; then pgkeeper restart/);
  });

  step('a superuser who holds the vote lock is named, also in another database', async () => {
    const [master, one] = await roles();
    const lock = 'select pg_advisory_lock_shared(system_identifier) from pg_control_system()';
    const { pid } = await sessionAfter(one, lock, 'postgres', 'template1');
    const cause = new RegExp(
      `${one.name} cannot vote.* session ${pid} \\(role "postgres", .* database "template1"\\)`,
    );
    await assertNamed(master, cause, `SELECT pg_terminate_backend(${pid});`, true);
    await followAdvice(three.cluster, (await forecastOn(master)).way_out);
    await until('a failover is possible', async () => (await forecastOn(master)).would_promote);
  });

  step('paused replay, and a query that the workers may terminate, block no failover', async () => {
    const [master, one, other] = await roles();
    await master.server.query('create table open_to_all (id int); grant select on open_to_all to visitor');
    await untilReplayed(master, other);
    const { client } = await sessionAfter(other, 'begin; select from open_to_all', 'visitor');
    await master.server.query('drop table open_to_all');
    await untilReplayWaits(other, 'relation');
    await one.server.query('select pg_wal_replay_pause()');
    const forecast = await forecastOn(master);
    await client.end();
    assert.notEqual(forecast.would_promote, null);
    assert.deepEqual(
      forecast.obstacles.map(({ node, cause }) => [node, cause]),
      [[one.name, 'replay-paused']],
    );
    await followAdvice(three.cluster, forecast.obstacles[0]?.mend ?? null);
    await untilReplayed(master, one);
  });

  stepWithoutSuperuser('the session behind a snapshot conflict or a buffer pin is named', async () => {
    const [master, one] = await roles();
    const conflicts = [
      [
        'RecoveryConflictSnapshot',
        /an old snapshot/,
        '',
        'begin isolation level repeatable read; select 1',
        'delete from t',
      ],
      // An aborted row is pruned without a snapshot conflict, but the page must not be pinned.
      [
        'BufferPin|BufferCleanup',
        /a buffer pin/,
        'begin; insert into t values (0); rollback',
        'begin; declare c cursor for table t; fetch c',
        'select',
      ],
    ] as const;
    for (const [event, cause, prepare, read, write] of conflicts) {
      await master.server.query('drop table if exists t; create table t as select generate_series(1, 10)');
      await master.server.query(prepare);
      await untilReplayed(master, one);
      const { pid } = await sessionAfter(one, read);
      await master.server.query(write);
      await master.server.query('vacuum (freeze, truncate off) t');
      await untilReplayWaits(one, event);
      const forecast = await forecastOn(master);
      assert.equal(forecast.would_promote, null);
      assert.match(forecast.blocked_by[0] ?? '', cause);
      assert.equal(forecast.way_out, `on ${one.name}, as a superuser: SELECT pg_terminate_backend(${pid});`);
      await followAdvice(three.cluster, forecast.way_out);
      await untilReplayed(master, one);
    }
  });

  step('a delayed standby that the election needs is named before and after the crash', async () => {
    const [master, one, delayed] = await roles();
    await master.server.query('select pgkeeper.set_priority($1, 0)', [delayed.name]);
    await untilReplayed(master, delayed);
    await delayed.server.changeSettings({ recovery_min_apply_delay: '1h' });
    await untilReplayWaits(delayed, 'RecoveryApplyDelay');
    const cause = new RegExp(`${delayed.name} has recovery_min_apply_delay = 1h`);
    const statement = `on ${delayed.name}: ALTER SYSTEM SET recovery_min_apply_delay = 0; SELECT pg_reload_conf();`;
    await assertNamed(master, cause, statement, true);
    const since = performance.now();
    await crash(master, [one], 'election-blocked');
    await assertNamed(one, cause, statement);
    failed(await pgkeeper(['failover', one.name, '--yes', '-d', one.server.conninfo()]), 4, cause);
    assert.equal(await assertAdviceWorks(master, one, since), one);
    await one.server.query('select pgkeeper.set_priority($1, 100)', [delayed.name]);
  });

  step('a standby that was promoted by hand is named, and never recommended', async () => {
    const [master, whole, promoted] = await roles();
    await promoted.worker.stop();
    // A worker counts as running while any server has a session of it, and a busy backend outlives its client.
    const sessionsSql = `select from pg_stat_activity where application_name like 'pgk % ${promoted.name}'`;
    for (const { name, server } of three.cluster.nodes)
      await until(
        `the worker has no session on ${name}`,
        async () => (await server.poll(sessionsSql)).length === 0,
      );
    await promoted.server.query('select pg_promote()');
    await commitPastGate(promoted.server, 'create table own as select generate_series(1, 100000)');
    await three.untilWriting();
    const forecast = await forecastOn(master);
    assert.equal(forecast.would_promote, null);
    assert.match(
      forecast.way_out ?? '',
      new RegExp(`^start the worker of ${promoted.name} `),
      JSON.stringify(forecast),
    );
    const lacks = new RegExp(`${promoted.name} may lack acknowledged commits: .* is on .*${whole.name}`);
    assert.match(forecast.warnings.join('\n'), lacks);
    assert.match((await findingsOn(master)).find(({ topic }) => topic === 'history')?.text ?? '', lacks);
    const since = performance.now();
    master.worker.killNow();
    master.server.kill();
    // No election can end while this worker is stopped, so the commands see the same state throughout.
    await whole.worker.kill();
    promoted.worker.start();
    const failover = (option: string) =>
      pgkeeper(['failover', promoted.name, option, '-d', whole.server.conninfo()]);
    const warning = await until('its worker runs', async () => {
      const { code, err } = await failover('--dry-run');
      return code === 0 && err;
    });
    assert.match(warning.replace(/\s+/g, ' '), lacks);
    failed(await failover('--yes'), 4, /could lose acknowledged commits/);
    whole.worker.start();
    master.worker.start();
    await three.untilWriting();
    await three.assertNothingLost(await three.master());
    three.assertNoOverlap(since);
  });

  stepWithoutSuperuser(
    "a superuser's query that blocks replay is named before and after the crash",
    async () => {
      const [master, one, other] = await roles();
      const [, session] = await blockReplay(master, [one, other]);
      const cause = new RegExp(
        `replay on ${other.name} waits for a table lock .* session ${session?.pid} \\(role "postgres", application "nightly report"`,
      );
      const statement = `on ${other.name}, as a superuser: SELECT pg_terminate_backend(${session?.pid});`;
      await assertNamed(master, cause, statement, true);
      const since = performance.now();
      await crash(master, [one, other], 'votes-held');
      await assertNamed(one, cause, statement);
      await assertAdviceWorks(master, one, since);
    },
  );
});
