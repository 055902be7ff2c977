/** A cluster whose major version the program does not know: what is refused, and what keeps working. */
import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { newestMajor, oldestMajor } from '../../../src/core/formats/postgres-versions.js';
import { findSideFolder } from '../../../src/process/copy/side-folder.js';
import { standbyLimits } from '../../../src/process/standby-limits.js';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { until } from '../../../src/testbed/until.js';
import { writesTable } from '../../../src/testbed/writer.js';
import { pgkeeper, program } from '../../support/command-line.js';
import { FailoverCluster, installation, stepsOn } from '../../support/failover-cluster.js';
import { losePower } from '../../support/guards.js';
import { olderProgram } from '../../support/older-program.js';
import { failed, parsed } from '../../support/outcomes.js';
import { startKilled } from '../../support/start-killed.js';

const { major, binDirectory } = installation;
const unknown = new RegExp(`PostgreSQL ${major}\\S*, but this pgkeeper supports only 14 to ${major - 1}`);

describe('an unknown major version', { concurrency: false }, () => {
  const older = olderProgram(major);
  let three: FailoverCluster;

  before(async () => {
    three = await FailoverCluster.create({
      nodes: 3,
      syncNames: 'ANY 1 (n1, n2, n3)',
      program: older.path,
      settings: { archive_mode: 'on', archive_command: 'false' },
    });
  });

  after(async () => {
    await three.remove();
    older.end();
  });

  const step = stepsOn(() => three);
  const run = (...args: readonly string[]) => pgkeeper(args, {}, older.path);
  const on = ({ server }: TestNode, ...args: readonly string[]) => run(...args, '-d', server.conninfo());
  const fileOf = ({ server }: TestNode, name: string) => join(server.dataDirectory, name);
  const startOf = async ({ server }: TestNode) =>
    (await server.poll<{ at: string }>('select pg_postmaster_start_time()::text as at'))[0]?.at;
  const count = ({ worker }: TestNode, code: string) =>
    worker.decisions().filter(({ reason }) => reason === code).length;

  /** The WAL writer flushes only whole pages of an open transaction, as a busy master does. */
  async function leaveHalfRecord({ server }: TestNode): Promise<void> {
    const client = await server.connect();
    client.on('error', () => undefined);
    await client.query(`begin; lock table ${writesTable} in exclusive mode`);
    const standbys = three.cluster.nodes.filter((node) => node.server !== server);
    const sql = 'select where pg_last_wal_receive_lsn() - pg_last_wal_replay_lsn() > 50000';
    await until('the WAL of the standbys ends within a record', async () => {
      await client.query(`select pg_logical_emit_message(true, 'test', repeat('x', 100000)), pg_sleep(0.5)`);
      const answers = await Promise.all(standbys.map((standby) => standby.server.poll(sql)));
      return answers.every((rows) => rows.length > 0);
    });
  }

  step('the commands that make or add a node refuse it, and leave nothing behind', async () => {
    const master = await three.master();
    const conninfo = master.server.conninfo();
    const data = join(three.cluster.folder, 'new');
    const password = join(three.cluster.folder, 'password');
    writeFileSync(password, 'a secret\n');
    await master.server.query('create database other');
    const node = ['-D', data, '--name', 'n4'];
    const programs = ['--bin-directory', binDirectory];
    const init = ['init', '--no-service', '--host', '127.0.0.1', '--port', `${await freePort('127.0.0.1')}`];
    const peers = ['--peers', '127.0.0.1:1,127.0.0.1:2,127.0.0.1:3', '--host', '127.0.0.1', '--port', '1'];
    const entries = readdirSync(three.cluster.folder);
    for (const args of [
      [...init, ...node, ...programs],
      [...init, ...node, ...programs, '--from-backup', 'false %d'],
      [...init, '-D', master.server.dataDirectory, '--name', 'n1'],
      ['join', '--no-service', '--from', conninfo, ...node],
      ['clone', '--from', conninfo, ...node],
      ['run', ...node, ...programs, ...peers, '--password-file', password],
      ['migrate', '-d', master.server.conninfo('postgres', 'other')],
      ...['node', 'replica', 'witness'].map((kind) => [`add-${kind}`, 'n4', conninfo, '-d', conninfo]),
      ['make-node', 'n4', '-d', conninfo],
    ])
      failed(await run(...args), 4, unknown);
    assert.match((await run('demo', '--bin', binDirectory)).err, unknown);
    assert.deepEqual(readdirSync(three.cluster.folder), entries);
    const upgrade = await on(master, 'upgrade', '--check', '--new-bin', binDirectory);
    failed(upgrade, 4, unknown);
  });

  step('the SQL functions that add a server refuse a version outside their range', async () => {
    const client = await (await three.master()).server.connect();
    try {
      const { rows } = await client.query<{ text: string }>(
        `select pg_get_functiondef('pgkeeper.begin_change'::regproc) as text`,
      );
      const text = rows[0]?.text ?? '';
      assert.match(text, new RegExp(`oldest .* := ${oldestMajor};\\s+newest .* := ${newestMajor};`));
      for (const call of [
        `add_node('n4', '')`,
        `add_replica('n4', '')`,
        `add_witness('n4', '')`,
        `make_node('n4')`,
      ]) {
        await client.query('begin');
        await client.query(text.replace(/(newest .* := )\d+/, `$1${major - 1}`));
        await assert.rejects(
          client.query(`select pgkeeper.${call}`),
          /runs PostgreSQL \d+, but .* support only/,
        );
        await client.query('rollback');
      }
    } finally {
      await client.end();
    }
  });

  step('check reports a problem, and status and explain work and show it', async () => {
    const master = await three.master();
    await three.untilAllVote(master.name);
    const checked = await on(master, 'check', '--json');
    assert.equal(checked.code, 1);
    const { findings } = JSON.parse(checked.out) as { findings: readonly Record<string, string>[] };
    assert.deepEqual(
      findings.filter(({ topic }) => topic === 'version').map(({ node, level }) => `${node} ${level}`),
      ['n1 problem', 'n2 problem', 'n3 problem'],
    );
    assert.match(
      parsed<{ warnings: string[] }>(await on(master, 'status', '--json')).warnings.join(),
      unknown,
    );
    assert.match((await on(master, 'explain')).out, /runs PostgreSQL/);
  });

  step('a switchover is refused before the master stops', async () => {
    const master = await three.master();
    await three.untilStreamingBySlot();
    const started = await startOf(master);
    const rehearsed = await on(master, 'switchover', '--dry-run');
    assert.equal(rehearsed.code, 4);
    assert.match(rehearsed.out, /NOT .*unknown format/);
    const tried = await on(master, 'switchover');
    assert.notEqual(tried.code, 0);
    assert.match(tried.err, /unknown format/);
    assert.equal(await startOf(master), started);
  });

  step('a crashed standby is started again, and no limit is written', async () => {
    const standby = three.node('n3');
    standby.server.kill();
    await standby.worker.untilDecision('server-started');
    await three.untilAllVote('n1');
    const written = readFileSync(fileOf(standby, 'postgresql.auto.conf'), 'utf8');
    for (const name of standbyLimits) assert.ok(!written.includes(name), written);
  });

  step('stop and start work', async () => {
    const master = await three.master();
    parsed(await on(master, 'stop', '--yes', '--json'));
    await until('all servers have stopped', () =>
      three.cluster.nodes.every(({ server }) => !server.isRunning()),
    );
    parsed(await on(master, 'start', '-D', master.server.dataDirectory, '--json'));
    await three.untilAllVote(master.name);
    await three.untilWriting();
  });

  step('a master that lost power is fenced at boot; it keeps its vote and its unarchived WAL', async () => {
    const old = await three.master();
    const [row] = await old.server.query<{ name: string }>('select pg_walfile_name(pg_switch_wal()) as name');
    await three.untilWriting();
    await leaveHalfRecord(old);
    const since = performance.now();
    await losePower(old);
    const next = await three.untilTakenOver(old, since);
    const pinned = three.pin(old);
    const boot = fileOf(old, 'pgkeeper.boot');
    writeFileSync(
      boot,
      JSON.stringify({ ...JSON.parse(readFileSync(boot, 'utf8')), boot: 'the one before' }),
    );
    const fence = await run('fence-after-boot', '-D', old.server.dataDirectory, '--json');
    assert.equal(parsed<{ fenced: boolean }>(fence).fenced, true);
    failed(await on(old, 'rejoin', '-D', old.server.dataDirectory), 4, /unknown format/);
    await until('all server processes have exited', () => !old.server.isRunning());
    await startKilled(old.server);
    const started = await startOf(old);
    old.worker.start();
    await old.worker.untilDecision('rejoin-refused');
    await until('the master holds the vote of the former master', async () => {
      const [vote] = await old.server.poll<{ holder: string }>('select pgkeeper.vote_holder() as holder');
      return vote?.holder === next.name;
    });
    assert.equal(await startOf(old), started);
    await old.worker.kill();
    old.server.kill();
    const restarted = Date.now();
    old.worker.start();
    await old.worker.untilDecision('server-started', restarted);
    await old.worker.untilDecision('rejoin-refused', restarted);
    const held = await findSideFolder(old.server.dataDirectory, 'pending-wal');
    assert.ok(held !== null && existsSync(join(held, row?.name ?? '')), 'the segment is held');
    assert.equal(pinned.acknowledged.length, 0);
    await three.assertNothingLost(next);
  });

  step(
    'the worker fences and restarts a crashed master, and the refused rejoin is not repeated',
    async () => {
      const old = await three.master();
      const refusing = three.node('n1');
      await until('the master holds every vote', async () => {
        const status = await on(old, 'status', '--json');
        return parsed<{ quorum: { held: number } }>(status).quorum.held === 3;
      });
      const killed = Date.now();
      old.server.kill();
      await old.worker.untilDecision('server-retired', killed);
      await old.worker.untilDecision('server-started', killed);
      await three.untilWriting();
      await three.assertNothingLost(await three.master());
      assert.deepEqual([count(refusing, 'rejoin-refused'), count(refusing, 'rejoin-failed')], [2, 0]);
      for (const { worker } of three.cluster.nodes) assert.ok(worker.isRunning());
    },
  );

  step('a worker that knows the version brings its node back, and uninstall works without one', async () => {
    const master = await three.master();
    const standbys = three.cluster.nodes.filter((one) => one !== master);
    for (const { worker } of standbys) {
      await worker.stop();
      worker.program = program;
      worker.start();
    }
    await three.untilAllVote(master.name);
    const node = standbys[0] ?? assert.fail();
    const removed = await run('uninstall', '-D', node.server.dataDirectory, '-U', 'postgres', '--yes');
    assert.equal(removed.code, 0, removed.err);
    assert.ok(node.server.isRunning());
  });
});
