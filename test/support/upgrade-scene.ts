/** A cluster from `init` and `join` with a witness and a writing client, for the tests and the benchmark of `upgrade`. */

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { keywordOf } from '../../src/core/formats/conninfo.js';
import { localConninfo, readDataDirectory } from '../../src/process/data-directory.js';
import { findPostgres } from '../../src/process/find-postgres.js';
import { runProgram } from '../../src/process/run-command.js';
import { type Phase, readJournal } from '../../src/process/upgrade-journal.js';
import { until } from '../../src/testbed/until.js';
import { overlapOf, Writer, writesTable } from '../../src/testbed/writer.js';
import { type Outcome, type Running, start } from './command-line.js';
import { LoopbackCluster, succeeds } from './loopback-cluster.js';
import { assertNoOverlap, assertRowsPresent, assertSafe } from './safety.js';
import { installation, type SetupHost } from './setup-host.js';
import { Witness } from './witness.js';

/**
 * PostgreSQL 15.20 gives every column the option pg_attver, which 18.6 does not know. The two versions come
 * from different sources here, so the target may lag.
 */
export const forgetColumnVersionsSql = `update pg_attribute set attoptions = null
  where attrelid >= 16384 and attoptions::text ~ '^[{]pg_attver=[0-9]+[}]$' returning 1`;

const targetBin = process.env['PGKEEPER_TEST_UPGRADE_BIN'] || process.env['PGKEEPER_TEST_NEWEST_BIN'];
export const target = targetBin ? findPostgres(targetBin) : installation;
export const whyNoUpgrade = target.major > installation.major ? false : 'there is no newer PostgreSQL';

/** pg_amcheck exits with 0 when it skips a database, so a caller must also demand that it prints nothing. */
export const amcheckOptions = ['--all', '--heapallindexed'] as const;

async function amcheck(host: SetupHost, ...more: readonly string[]): Promise<void> {
  const directory = readDataDirectory(host.data);
  const socket = ['host', 'port'].map((name) => `--${name}=${keywordOf(localConninfo(directory), name)}`);
  const { ok, output } = await runProgram(
    join(target.binDirectory, 'pg_amcheck'),
    [...socket, '--no-password', ...amcheckOptions, ...more],
    { timeoutMs: 300_000, asOwnerOf: host.data, readsAll: true },
  );
  assertSafe(
    !/lacks matching|invariant violated|heap table/.test(output),
    `${host.name} is corrupt: ${output}`,
  );
  // A standby has no contents of unlogged tables.
  const harmless = /^$|"amcheck" already exists|cannot verify unlogged .* during recovery/;
  const complaints = output.split('\n').filter((line) => !harmless.test(line));
  assert.ok(ok && complaints.length === 0, `pg_amcheck on ${host.name}: ${output}`);
}

/** Checks every table and index of every database on each server. */
export async function assertAmcheckPasses(master: SetupHost, servers: readonly SetupHost[]): Promise<void> {
  await amcheck(master, '--install-missing');
  const [{ lsn }] = await master.query('select pg_current_wal_flush_lsn() as lsn');
  const sql = `select where pg_last_wal_replay_lsn() >= $1`;
  for (const host of servers.filter((one) => one !== master)) {
    await until(
      `${host.name} has replayed ${lsn}`,
      async () => (await host.query(sql, [lsn])).length > 0,
      60_000,
    );
    await amcheck(host);
  }
}

export class UpgradeScene extends LoopbackCluster {
  witness: Witness | null = null;
  #writer: Writer | null = null;
  #isIntact = true;
  #command: Running | null = null;

  constructor(folder?: string) {
    super(folder);
    // The new version would load the old version's module from that path.
    for (const host of this.hosts) host.findsGate = false;
  }

  get writer(): Writer {
    return this.#writer ?? assert.fail('no client writes yet');
  }

  /** Each step builds on the one before it, so the steps after a failure fail at once. */
  override step(title: string, body: () => Promise<void>): void {
    super.step(title, async () => {
      assert.ok(this.#isIntact, 'an earlier step has failed');
      this.#isIntact = false;
      await body();
      this.#isIntact = true;
    });
  }

  /** Makes n1, and lets the writing client in. */
  async begin(...initOptions: readonly string[]): Promise<void> {
    await succeeds(this.init(...initOptions));
    this.n1.startWorker();
    await this.n1.query('create role postgres superuser login').catch(() => undefined);
    await this.n1.query(`create table ${writesTable} (id bigint primary key)`);
  }

  /** `cloneOptions` are for a copy that `join` cannot make. */
  async complete(cloneOptions?: (host: SetupHost) => readonly string[]): Promise<void> {
    for (const host of [this.n2, this.n3]) {
      if (cloneOptions !== undefined) {
        const place = ['-D', host.data, '--name', host.name, '--set', `port=${await this.choosePort(host)}`];
        const from = ['--from', this.conninfoOf(this.n1), '--bin-directory', installation.binDirectory];
        await succeeds(host.run(['clone', ...from, ...place, '--register', ...cloneOptions(host)]));
      } else await succeeds(this.join(host));
      host.startWorker();
    }
    this.witness = await Witness.create();
    await this.untilWhole();
    await succeeds(this.run(this.n1, 'add-witness', 'w', this.witness.conninfo));
    const rules = join(this.folder, 'rules');
    writeFileSync(rules, 'host all postgres 127.0.0.1/32 trust\n');
    await succeeds(this.run(this.n1, 'hba', '--file', rules));
    const servers = this.hosts.map((host) => ({
      name: host.name,
      host: '127.0.0.1',
      port: this.portOf(host),
    }));
    this.#writer = new Writer({ servers, number: 1, pauseMs: 20, pollMs: 100 });
    this.#writer.start();
    await this.untilSettled();
  }

  /** Returns whether there was such an option. */
  async forgetColumnVersions(master: SetupHost): Promise<boolean> {
    return (await master.query(forgetColumnVersionsSql)).length > 0;
  }

  #arguments(host: SetupHost, more: readonly string[]): readonly string[] {
    return [
      'upgrade',
      '--new-bin',
      target.binDirectory,
      '-D',
      host.data,
      '-d',
      this.conninfoOf(host),
      ...more,
    ];
  }

  upgrade(host: SetupHost, ...more: readonly string[]): Promise<Outcome> {
    return host.run(this.#arguments(host, more));
  }

  startUpgrade(host: SetupHost, ...more: readonly string[]): Running {
    this.#command = start(this.#arguments(host, ['--yes', ...more]));
    return this.#command;
  }

  /** Some phases last only a few milliseconds, so this also returns for a later one. */
  async untilPhase(host: SetupHost, ...phases: readonly Phase[]): Promise<void> {
    const end = performance.now() + 120_000;
    while (!phases.includes(readJournal(host.data)?.phase as Phase)) {
      const mayCome = performance.now() < end && !this.#command?.child.exitCode;
      assert.ok(mayCome, `${host.name} has not reached ${phases[0]}: ${this.#command?.out()}`);
      await delay(10);
    }
  }

  /** Waits until all vote, failover is on and the client writes. Returns the master. */
  async untilSettled(old?: SetupHost): Promise<SetupHost> {
    const master = await this.untilWhole(old);
    const sql = `select from pgkeeper.cluster_state c, pgkeeper.cluster_plan p
      where p.pause = 'off' and c.sync_needed > 0 and jsonb_array_length(c.voters) = jsonb_array_length(c.nodes)`;
    await until('failover is on', async () => (await master.query(sql)).length === 1, 60_000);
    const isWhole = async () => /votes held (\d) of \1/.test((await this.run(master, 'status')).out);
    await until('the master holds all votes', isWhole, 60_000);
    const since = performance.now();
    await until('the client writes', () => this.writer.firstSince(since));
    return master;
  }

  async assertNothingLost(master: SetupHost): Promise<void> {
    const acknowledged = [...this.writer.acknowledged];
    assertRowsPresent(acknowledged, await master.query(`select id from ${writesTable}`), master.name);
    assertNoOverlap(overlapOf(acknowledged));
  }

  /** `replicas`: the servers to check besides the three nodes. */
  async assertAmcheckPasses(...replicas: readonly SetupHost[]): Promise<void> {
    await assertAmcheckPasses(await this.untilWhole(), [...this.hosts, ...replicas]);
  }

  async majors(): Promise<readonly number[]> {
    const sql = `select current_setting('server_version_num')::int / 10000 as major`;
    return Promise.all(this.hosts.map(async (host) => (await host.query(sql))[0].major));
  }

  override async remove(): Promise<void> {
    await this.#writer?.stop();
    await Promise.all([super.remove(), this.witness?.remove()]);
  }
}
