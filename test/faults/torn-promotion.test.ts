/** A winner is lost between its promotion and its epoch. The others then have a timeline that no cluster state records. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '../../src/testbed/until.js';
import { takenOver } from '../support/fault-suite.js';
import { permitSuite } from '../support/permit-faults.js';

const isTornSql = `select from pg_stat_wal_receiver where received_tli = 2 and flushed_lsn > pg_last_wal_replay_lsn() + 50000`;

permitSuite(
  'five nodes from init',
  // This gives the test time to stop the winner's worker.
  { recovery_end_command: 'touch promoted; sleep 0.3' },
  (step) =>
    step(
      "the master's successor loses power before its epoch, and its WAL ends within a record",
      {},
      async (scene) => {
        scene.strike();
        await scene.killAll(scene.master);
        const isPromoted = () =>
          scene.standbys.find(({ server }) => existsSync(join(server.dataDirectory, 'promoted')));
        const winner = await until('a standby is promoted', isPromoted, 30_000, 5);
        winner.worker.freeze();
        const others = scene.standbys.filter((node) => node !== winner);
        const tear = async () => {
          const torn = await Promise.all(others.map(({ server }) => server.poll(isTornSql)));
          if (torn.every((rows) => rows.length > 0)) return true;
          // The WAL writer flushes only whole pages of this.
          await winner.server.query(`select pg_logical_emit_message(false, 'test', repeat('x', 2000000))`);
          return false;
        };
        await until('the WAL of the others ends within a record', tear, 4000, 400);
        await scene.powerOff(winner);
        return takenOver(scene, ['master-ready']);
      },
    ),
  { nodes: 5, clientSlowdown: 10 },
);
