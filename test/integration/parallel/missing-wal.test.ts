/**
 * Nodes that were down for longer than their WAL was kept. No server can send the missing WAL, so their
 * workers make a fresh copy. A node that only waits for the network or a privilege is left alone.
 */

import assert from 'node:assert/strict';
import { appendFileSync, existsSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { noArchiveFile, withGuard } from '../../../src/core/formats/restore-command.js';
import { keeperRole, type TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper } from '../../support/command-line.js';
import { deposedMaster } from '../../support/deposed-master.js';
import { FailoverCluster, stepsOn } from '../../support/failover-cluster.js';

const namesDisabledCommand = /disabled restore_command.*causes a full copy; pg_keeper.read_archive = on/;

describe('nodes whose WAL is gone', { concurrency: false }, () => {
  let three: FailoverCluster;

  before(async () => {
    three = await FailoverCluster.create({
      nodes: 3,
      syncNames: 'ANY 1 (n1, n2, n3)',
      settings: {
        archive_mode: 'on',
        // The folder is beside the data directory.
        archive_command: 'mkdir -p ../archive && cp %p ../archive/%f',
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

  step('check and the log name the guard of the archive, and read_archive avoids the copy', async () => {
    const [master, wall] = [await three.master(), Date.now()];
    await three.untilAllVote(master.name);
    const away = standbyOf(master);
    const file = join(away.server.dataDirectory, 'postgresql.auto.conf');
    await stop(away);
    await loseWal(master);
    appendFileSync(
      file,
      `restore_command = '${withGuard(`cp ${master.server.dataDirectory}/../archive/%f %p`)}'\n`,
    );
    await away.server.start();
    away.worker.start();
    await until('the log names the guard', () => namesDisabledCommand.test(away.worker.log()));
    const { out } = await pgkeeper(['check', '-d', master.server.conninfo(keeperRole)]);
    assert.match(out.replace(/\s+/g, ' '), namesDisabledCommand);
    appendFileSync(file, 'pg_keeper.read_archive = on\n');
    await away.server.query('select pg_reload_conf()');
    await three.cluster.untilSettled(master.name);
    assert.deepEqual(
      away.worker.decisions(wall).filter(({ reason }) => reason.startsWith('rejoin')),
      [],
    );
    appendFileSync(file, 'pg_keeper.read_archive = off\n');
    await away.server.query('select pg_reload_conf()');
    await until('the guard is back', () => existsSync(join(away.server.dataDirectory, noArchiveFile)));
  });

  step('a standby that was down is copied again', async () => {
    const master = await three.master();
    await three.untilAllVote(master.name);
    const away = standbyOf(master);
    await stop(away);
    await loseWal(master);
    await away.server.start();
    await comesBackAsCopy(away, master);
    assert.match(JSON.stringify(away.worker.decisions()), namesDisabledCommand);
    await away.server.query('alter system reset restore_command');
    await away.server.query('select pg_reload_conf()');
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
