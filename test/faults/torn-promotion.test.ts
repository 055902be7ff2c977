/** A winner is lost before its epoch has reached the others. They then have a timeline that no cluster state records. */
import assert from 'node:assert/strict';
import { existsSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { discardClient } from '../../src/postgres/client/connect.js';
import type { TestNode } from '../../src/testbed/cluster.js';
import { until } from '../../src/testbed/until.js';
import type { FaultScene } from '../support/fault-scene.js';
import { takenOver } from '../support/fault-suite.js';
import { permitSuite } from '../support/permit-faults.js';

const isTornSql = `select from pg_stat_wal_receiver where received_tli = 2 and flushed_lsn > pg_last_wal_replay_lsn() + 50000`;
const markOf = ({ server }: TestNode) => join(server.dataDirectory, 'promoted');

/** Returns while the winner's server runs recovery_end_command. */
async function killMaster(scene: FaultScene) {
  for (const node of scene.standbys) rmSync(markOf(node), { force: true });
  scene.strike();
  await scene.killAll(scene.master);
  const winner = await until(
    'a standby is promoted',
    () => scene.standbys.find((node) => existsSync(markOf(node))),
    30_000,
    5,
  );
  return { winner, others: scene.standbys.filter((node) => node !== winner) };
}

permitSuite(
  'five nodes from init',
  { recovery_end_command: 'touch promoted; sleep 0.3' },
  (step) => {
    step(
      "the master's successor loses power before its epoch, and its WAL ends within a record",
      {},
      async (scene) => {
        const { winner, others } = await killMaster(scene);
        winner.worker.freeze();
        const session = await winner.server.connect();
        await until(
          'the winner is writable',
          async () => !(await session.query('select where pg_is_in_recovery()')).rowCount,
          3000,
          10,
        );
        await session.query('checkpoint; begin');
        const tear = async () => {
          const torn = await Promise.all(others.map(({ server }) => server.poll(isTornSql)));
          if (torn.every((rows) => rows.length > 0)) return true;
          // The WAL writer flushes only whole pages of an open transaction.
          await session.query(`select pg_logical_emit_message(false, 'test', repeat('x', 2000000))`);
          return false;
        };
        await until('the WAL of the others ends within a record', tear, 4000, 400);
        await scene.powerOff(winner);
        discardClient(session);
        return takenOver(scene, ['master-ready']);
      },
    );

    step(
      "the master's successor loses power while it sends the first segment of its timeline",
      {},
      async (scene) => {
        const { server } = scene.master;
        await server.query(
          `select pg_switch_wal(), pg_logical_emit_message(true, 'test', repeat('x', 12000000))`,
        );
        const [old] = await server.query('select left(pg_walfile_name(pg_current_wal_lsn()), 8) as timeline');
        const hasNewSegment = (node: TestNode) =>
          readdirSync(join(node.server.dataDirectory, 'pg_wal')).some(
            (name) => name.length === 24 && name.slice(0, 8) > old?.['timeline'],
          );
        const { winner, others } = await killMaster(scene);
        await scene.hosts.whileThrottled(winner.name, null, '40mbit', async () => {
          // A winner needs only two of the others. The third may follow it only when the whole segment has been sent.
          await until(
            'two others receive the new segment',
            () => others.filter(hasNewSegment).length >= 2,
            10_000,
            10,
          );
          await scene.powerOff(winner);
        });
        // One of them must also start again with that segment.
        others.find(hasNewSegment)?.server.kill();
        const expected = await takenOver(scene, ['master-ready']);
        for (const node of others) assert.doesNotMatch(node.server.log(), /PANIC/);
        return expected;
      },
    );
  },
  { nodes: 5, clientSlowdown: 10 },
);
