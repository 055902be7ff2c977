/**
 * Nodes that were down for longer than their WAL was kept. No server can send the missing WAL, so their
 * workers make a fresh copy. A node that only waits for the network or a privilege is left alone.
 */
import assert from 'node:assert/strict';
import { after, before, describe } from 'node:test';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { deposedMaster } from '../../support/deposed-master.js';
import { FailoverCluster, stepsOn } from '../../support/failover-cluster.js';

describe('nodes whose WAL is gone', { concurrency: false }, () => {
  let three: FailoverCluster;

  before(async () => {
    three = await FailoverCluster.create({
      nodes: 3,
      syncNames: 'ANY 1 (n1, n2, n3)',
      settings: {
        wal_keep_size: '0',
        min_wal_size: '32MB',
        max_wal_size: '32MB',
        // Do not lower this: a copy also uses a slot, and would lose it at its own checkpoint.
        max_slot_wal_keep_size: '32MB',
      },
    });
  });

  after(async () => {
    await three.remove();
  });

  const step = stepsOn(() => three);

  /** Returns the name of the oldest WAL segment, without its timeline. */
  async function oldestSegment({ server }: TestNode): Promise<string> {
    const [row] = await server.query<{ oldest: string }>(
      `select min(substr(name, 9)) as oldest from pg_ls_waldir() where name ~ '^[0-9A-F]{24}$'`,
    );
    return row?.oldest ?? '';
  }

  /** Switches WAL until the master has removed the segment that it is writing now. */
  async function loseWal(master: TestNode): Promise<void> {
    const [here] = await master.server.query<{ segment: string }>(
      'select substr(pg_walfile_name(pg_current_wal_lsn()), 9) as segment',
    );
    await until('the WAL is removed', async () => {
      await master.server.query(`select pg_logical_emit_message(false, 'test', 'x'), pg_switch_wal()`);
      await master.server.query('checkpoint');
      return (await oldestSegment(master)) > (here?.segment ?? '');
    });
  }

  const standbyOf = (...busy: readonly TestNode[]): TestNode =>
    three.cluster.nodes.find((node) => !busy.includes(node)) ?? assert.fail();

  async function stop(node: TestNode): Promise<void> {
    await node.worker.stop();
    await node.server.stop();
  }

  /**
   * The worker may try a rewind first. It learns whether that was enough only when the server tries to
   * stream.
   */
  async function comesBackAsCopy(node: TestNode, master: TestNode): Promise<void> {
    const wall = Date.now();
    node.worker.start();
    await until(
      `${node.name} is a fresh copy`,
      () =>
        node.worker
          .decisions(wall)
          .some(({ reason, fields }) => reason === 'rejoined' && /fresh copy/.test(String(fields['detail']))),
      180_000,
    );
    await three.cluster.untilSettled(master.name);
    await three.assertNothingLost(master);
  }

  step('a standby that was down is copied again', async () => {
    const master = await three.master();
    await three.untilAllVote(master.name);
    const away = standbyOf(master);
    await stop(away);
    await loseWal(master);
    await away.server.start();
    await comesBackAsCopy(away, master);
  });

  step('a crashed master is copied again', async () => {
    const old = await three.master();
    await three.untilAllVote(old.name);
    const since = performance.now();
    old.worker.killNow();
    old.server.kill();
    const next = await three.untilTakenOver(old, since);
    await loseWal(next);
    await comesBackAsCopy(old, next);
  });

  step('a crashed master with unreplicated commits is copied again', async () => {
    const { old, next } = await deposedMaster(three, async (client) => {
      await client.query('create table only_here as select generate_series(1, 20000)');
    });
    await loseWal(next);
    await comesBackAsCopy(old, next);
  });
});
