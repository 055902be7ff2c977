/** Synchronous replication outlasts the loss of the lines that pgkeeper wrote. Only a decision turns it off. */
import assert from 'node:assert/strict';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { createWritesTable, Writer, writesTable } from '../../../src/testbed/writer.js';
import { program } from '../../support/command-line.js';
import { gateFolder, whyNoGate } from '../../support/gate-module.js';
import { InstalledCluster } from '../../support/installed-cluster.js';
import { SafetyViolation } from '../../support/safety.js';
import { installation } from '../../support/setup-host.js';

const skip = gateFolder(installation) === null && whyNoGate;
/** The master's worker reads the files every 5 s. */
const readOfFilesMs = 6500;

describe('lost lines of synchronous replication', { skip }, () => {
  const cluster = new InstalledCluster({ nodes: 3, installation, program, syncNames: 'ANY 1 (*)' });
  let writer: Writer;
  let master: TestNode;

  before(async () => {
    await cluster.create();
    master = cluster.node('n1');
    await createWritesTable(master.server);
    const servers = cluster.nodes.map(({ server }) => server);
    writer = new Writer({ servers, number: 1, pauseMs: 10, maxWaitMs: 10_000 });
    writer.start();
  });
  after(() => writer?.stop().finally(() => cluster.remove()));

  const reload = ({ server }: TestNode) => server.query('select pg_reload_conf()');
  const alterSystem = (node: TestNode, text: string) =>
    node.server.query(`alter system ${text}`).then(() => reload(node));
  const fileOf = ({ server }: TestNode) => join(server.dataDirectory, 'postgresql.conf');
  const editFiles = async (edit: (text: string, node: TestNode) => string) => {
    for (const node of cluster.nodes) {
      writeFileSync(fileOf(node), edit(readFileSync(fileOf(node), 'utf8'), node));
      await reload(node);
    }
  };
  const untilNeeded = (needed: number) =>
    until(`commits wait for ${needed} standbys`, async () => {
      const [row] = await master.server.query<{ sync_needed: number; sync_wished: number; names: string }>(
        `select sync_needed, sync_wished, current_setting('synchronous_standby_names') as names from pgkeeper.cluster_state`,
      );
      const names = needed === 0 ? /^$/ : new RegExp(`^ANY ${needed} \\(n\\d, n\\d\\)$`);
      return row?.sync_needed === needed && row.sync_wished === needed && names.test(row.names);
    });
  const untilWrites = () => {
    const since = performance.now();
    return until('the client writes', () => writer.firstSince(since));
  };
  const syncChanges = () => master.worker.decisions().filter(({ reason }) => reason === 'sync-change').length;

  /** Runs `edit`, and checks that the master's worker has not changed whom commits wait for. */
  async function assertKeeps(needed: number, edit: () => Promise<unknown>) {
    const before = syncChanges();
    await edit();
    await delay(readOfFilesMs);
    await untilNeeded(needed);
    assert.equal(syncChanges(), before);
  }

  /** Stops the WAL senders for 2.5 s, in which no commit may be acknowledged. Returns their pids. */
  async function stallStreams(meanwhile: () => Promise<unknown>): Promise<number[]> {
    await untilWrites();
    // A standby reconnects once, when it gets its slot.
    const pids = await until('both standbys stream through a slot', async () => {
      const rows = await master.server.query(
        'select active_pid as pid from pg_replication_slots where active',
      );
      return rows.length === 2 && rows.map(({ pid }) => pid);
    });
    for (const pid of pids) process.kill(pid, 'SIGSTOP');
    const stalledAt = performance.now();
    await delay(300);
    // One commit waits already, and the second begins after the reload.
    await meanwhile();
    let isAcknowledged = false;
    master.server.query(`select pg_logical_emit_message(true, 'test', '')`).then(
      () => {
        isAcknowledged = true;
      },
      () => undefined,
    );
    await delay(2200);
    if (isAcknowledged || writer.acknowledged.some(({ sentAt }) => sentAt > stalledAt))
      throw new SafetyViolation('a commit was acknowledged while no standby received WAL');
    return pids;
  }

  async function loseMaster(meanwhile: () => Promise<unknown>) {
    const old = master;
    await stallStreams(meanwhile);
    await cluster.switchOff(old);
    master = await cluster.untilMaster(old);
    const ids = writer.acknowledged.map(({ id }) => id);
    const lost = await master.server.query(
      `select unnest($1::bigint[]) except select id from ${writesTable}`,
      [ids],
    );
    if (lost.length > 0) throw new SafetyViolation(`${lost.length} acknowledged rows are lost`);
    old.worker.start();
    await cluster.untilSettled(master.name);
    await untilNeeded(1);
  }

  const resetAll = () => Promise.all(cluster.nodes.map((node) => alterSystem(node, 'reset all')));

  cluster.step('after ALTER SYSTEM RESET ALL, no commit passes without a standby', async () => {
    await assertKeeps(1, async () => {
      for (const pid of await stallStreams(() => alterSystem(master, 'reset all')))
        process.kill(pid, 'SIGCONT');
      await untilWrites();
    });
    await master.worker.untilDecision('sync-setting-lost');
    await assertKeeps(1, resetAll);
    await loseMaster(() => alterSystem(master, 'reset all'));
  });

  cluster.step(
    'an empty list by ALTER SYSTEM turns sync off, which is a problem beside auto_sync',
    async () => {
      await alterSystem(master, `set synchronous_standby_names = ''`);
      await untilNeeded(0);
      const sql = `select fix from pgkeeper.findings where severity = 'problem' and message like 'synchronous replication is off, although%'`;
      const { fix } = await until('a finding names it', async () => (await master.server.query(sql))[0]);
      assert.equal((await cluster.attempt(master, 'check')).code, 1);
      await cluster.run(master, ...(/pgkeeper (set [^ ,]+)/.exec(fix)?.[1] ?? assert.fail(fix)).split(' '));
      await untilNeeded(1);
      assert.equal((await cluster.attempt(master, 'check')).code, 0);
      await cluster.run(master, 'set', '--reset', 'pg_keeper.auto_sync');
      await alterSystem(master, `set synchronous_standby_names = ''`);
      await untilNeeded(0);
      await alterSystem(master, 'reset synchronous_standby_names');
      await untilNeeded(1);
    },
  );

  cluster.step('the list of pgkeeper set outlasts its file and the line that includes it', async () => {
    await cluster.run(master, 'set', 'synchronous_standby_names=ANY 2 (*)');
    await untilNeeded(2);
    await assertKeeps(2, async () => {
      // Without a reload nothing repairs the file, but the worker reads it all the same.
      rmSync(join(master.server.dataDirectory, 'pgkeeper.set.conf'));
      await delay(readOfFilesMs);
      await editFiles((text) => text.replaceAll(/^include_if_exists = 'pgkeeper.set.conf'.*/gm, ''));
    });
    await cluster.run(master, 'set', '--reset', 'synchronous_standby_names');
    await untilNeeded(1);
  });

  cluster.step(
    "a list and strict mode outlast a replaced postgresql.conf, and a worker's restart",
    async () => {
      const whole = new Map(cluster.nodes.map((node) => [node, readFileSync(fileOf(node), 'utf8')]));
      await editFiles(
        (text) => `${text}synchronous_standby_names = 'ANY 2 (*)'\npg_keeper.sync_mode = strict\n`,
      );
      await untilNeeded(2);
      const record = join(master.server.dataDirectory, 'pgkeeper.lines.json');
      await until(
        'the worker has recorded them',
        () => readFileSync(record, 'utf8').includes('ANY 2'),
        45_000,
      );
      // The new file has every other line, but not the marks of pgkeeper's block.
      await assertKeeps(2, () =>
        editFiles((_, node) => whole.get(node)?.replaceAll(/^# (BEGIN|END) pgkeeper.*/gm, '') ?? ''),
      );
      await assertKeeps(2, async () => {
        await master.worker.kill();
        master.worker.start();
        await cluster.untilSettled(master.name);
      });
      assert.equal(JSON.parse(await cluster.run(master, 'status', '--json')).sync_mode, 'strict');
      await editFiles((_, node) => whole.get(node) ?? '');
      await untilNeeded(1);
    },
  );

  cluster.step("sync outlasts the line of auto_sync, a worker's restart and a failover", async () => {
    await assertKeeps(1, () => editFiles((text) => text.replaceAll(/^pg_keeper\.auto_sync.*/gm, '')));
    for (const { worker } of cluster.nodes) {
      await worker.kill();
      worker.start();
      await cluster.untilSettled(master.name);
    }
    await assertKeeps(1, resetAll);
    await loseMaster(async () => undefined);
    await assertKeeps(1, resetAll);
  });

  cluster.step(
    "an explicit off turns it off, but neither a reset by pgkeeper set nor the removal of the user's list does",
    async () => {
      await cluster.run(master, 'set', 'pg_keeper.auto_sync=off');
      await untilNeeded(0);
      await cluster.run(master, 'set', 'pg_keeper.auto_sync=on');
      await untilNeeded(1);
      await assertKeeps(1, () => cluster.run(master, 'set', '--reset', 'pg_keeper.auto_sync'));
      const line = "synchronous_standby_names = 'ANY 2 (*)'\n";
      await editFiles((text) => text + line);
      await untilNeeded(2);
      await editFiles((text) => text.replace(line, ''));
      await untilNeeded(1);
      await untilWrites();
    },
  );
});
