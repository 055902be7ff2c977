/**
 * The fixture of failover tests: a settled cluster, a client that follows the master, pinned clients and a
 * write audit.
 */

import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { pollCluster } from '../../src/cluster/polls/cluster-poll.js';
import { statusOf } from '../../src/diagnosis/status.js';
import { findPostgres } from '../../src/process/find-postgres.js';
import { type ClusterOptions, keeperRole, TestCluster, type TestNode } from '../../src/testbed/cluster.js';
import type { TestServer } from '../../src/testbed/server.js';
import { until } from '../../src/testbed/until.js';
import { auditWrites, createWritesTable, overlapOf, Writer } from '../../src/testbed/writer.js';
import { program, shortUpkeep } from './command-line.js';
import { type GateOption, withDefaultGate } from './default-gate.js';
import { preparedServers } from './prepared-servers.js';
import { assertNoneLost, assertNoOverlap, withLogs } from './safety.js';

export const installation = findPostgres(process.env['PGKEEPER_TEST_BIN'] ?? null);
/** Replication modes for three servers, as [title suffix, synchronous_standby_names]. */
export const syncModes = [
  ['with synchronous replication', 'ANY 1 (n1, n2, n3)'],
  ['without synchronous replication', ''],
] as const;
/** scripts/tests/pace.mjs raises this on a slow machine, where processes would not start within a lease. */
export const keepaliveMs = Number(process.env['PGKEEPER_TEST_KEEPALIVE_MS'] ?? 1000);
export const failoverTimeMs = 3 * keepaliveMs;
export const leaseTtlMs = 2 * keepaliveMs;
/** Client timing: frequent enough to observe a failover, yet leaving CPU time for servers and workers. */
export const pace = { pauseMs: 10, pollMs: 10 };
/** The client that follows the master is this many times slower while no fault is near. */
const slowdown = 6;

/** The clusters on which pinned clients run. */
const withPinned = new Set<FailoverCluster>();

export class FailoverCluster {
  readonly cluster: TestCluster;
  readonly writer: Writer;
  readonly #pinned: Writer[] = [];
  #writers = 1;

  private constructor(cluster: TestCluster) {
    this.cluster = cluster;
    const servers = cluster.nodes.map(({ server }) => server);
    this.writer = new Writer({ servers, number: 1, ...pace, slowdown });
  }

  static async create(
    options: Partial<ClusterOptions> & GateOption & { readonly nodes: number },
  ): Promise<FailoverCluster> {
    const cluster = new TestCluster(
      withDefaultGate({
        installation,
        program,
        keepaliveTime: `${keepaliveMs}ms`,
        keepaliveCount: failoverTimeMs / keepaliveMs,
        ...preparedServers(options),
        ...options,
        environmentOf: (name) => ({ ...shortUpkeep, ...options.environmentOf?.(name) }),
        // fsync only slows the tests down. The writes of a killed process survive unless the whole machine
        // crashes.
        settings: { fsync: 'off', ...options.settings },
      }),
    );
    try {
      await cluster.create();
      await createWritesTable(cluster.node('n1').server);
    } catch (error) {
      const logs = cluster.logs();
      await cluster.remove();
      throw new Error(`${error instanceof Error ? error.message : String(error)}\n${logs}`);
    }
    const made = new FailoverCluster(cluster);
    made.writer.start();
    await until('the client writes', () => made.writer.acknowledged.length > 10);
    return made;
  }

  node(name: string): TestNode {
    return this.cluster.node(name);
  }

  async master(): Promise<TestNode> {
    return until('there is a master', () => this.cluster.master());
  }

  /** Adds a server. The client will write to it if it becomes master. */
  async addServer(name: string): Promise<TestNode> {
    const node = await this.cluster.addServer(name);
    this.writer.add(node.server);
    return node;
  }

  /**
   * Starts a client that writes to this node only, until the end of the step. The client that follows the
   * master works at full pace until then, so that a short overlap shows.
   */
  pin(node: TestNode): Writer {
    this.writer.hurry(Number.POSITIVE_INFINITY);
    this.#writers += 1;
    const pinned = new Writer({ servers: [node.server], number: this.#writers, ...pace });
    pinned.start();
    this.#pinned.push(pinned);
    withPinned.add(this);
    return pinned;
  }

  /** Their rows still count in `assertNothingLost`. */
  async stopPinned(): Promise<void> {
    for (const pinned of this.#pinned) await pinned.stop();
    this.writer.relax();
    withPinned.delete(this);
  }

  /** Waits until a server other than `old` acknowledges a write. Returns its node. */
  async untilTakenOver(old: TestNode, since: number): Promise<TestNode> {
    const first = await until(
      'another server acknowledges a write',
      () => this.writer.firstSince(since, old.name),
      60_000,
      pace.pollMs,
    );
    return this.node(first.server);
  }

  /**
   * Kills the master and returns the new one. The old master's worker is down until the failover is over, or
   * it could restart its server before an election.
   */
  async crash(old: TestNode): Promise<TestNode> {
    const since = performance.now();
    old.worker.killNow();
    old.server.kill();
    const next = await this.untilTakenOver(old, since);
    old.worker.start();
    return next;
  }

  async untilWriting(): Promise<void> {
    const since = performance.now();
    await until('the client writes again', () => this.writer.firstSince(since), 60_000, pace.pollMs);
  }

  /** Tests call this before a fault, so the client writes at full pace when it returns. */
  async untilAllVote(masterName: string): Promise<void> {
    await untilAllVote(this.cluster, masterName, () => this.writer.hurry());
  }

  /**
   * Waits until the sessions of the master's worker are older than T. With sync off, only then does a crash
   * cause an immediate failover (I21). Before that, the failover waits for T.
   */
  async untilFollowedAtOnce(master: TestNode): Promise<void> {
    for (const { name, server } of this.cluster.nodes)
      if (name !== master.name)
        await until(`the session of ${master.name} on ${name} is older than T`, async () => {
          const [row] = await server.query<{ ms: number | null }>(
            `select extract(epoch from clock_timestamp() - max(backend_start))::float8 * 1000 as ms
             from pg_stat_activity where application_name ~ $1`,
            [`^pgk \\S+ ${master.name}$`],
          );
          return (row?.ms ?? 0) > 1.1 * failoverTimeMs;
        });
  }

  /**
   * Waits until every standby streams through its slot, one upkeep period after its registration. The WAL
   * receiver restarts for that, and a switchover requested at that moment is refused because the target is
   * not streaming.
   */
  async untilStreamingBySlot(): Promise<void> {
    const master = await this.master();
    for (const { name, server } of this.cluster.nodes)
      if (name !== master.name)
        await until(`${name} streams through its slot`, async () => {
          const rows = await server.poll(
            `select from pg_stat_wal_receiver where status = 'streaming' and slot_name <> ''`,
          );
          return rows.length > 0;
        });
  }

  /** Asserts that `node` has every row acknowledged to any client so far. */
  async assertNothingLost(node: TestNode): Promise<void> {
    const audit = await auditWrites([this.writer, ...this.#pinned], node.server);
    assertNoneLost(audit.lost, node.name);
    assert.ok(audit.acknowledged > 0, 'at least one row was acknowledged');
  }

  /** Asserts that the standbys still stream as their original role, however often they were re-pointed. */
  async assertOwnCredentials(master: TestNode): Promise<void> {
    const rows = await master.server.query<{ name: string; role: string }>(
      `select application_name as name, usename as role from pg_stat_replication where application_name = any($1)`,
      [this.cluster.nodes.map(({ name }) => name)],
    );
    assert.deepEqual(
      rows.filter(({ role }) => role !== keeperRole),
      [],
      'standbys stream as another role',
    );
  }

  /**
   * Asserts that the old master acknowledged nothing after the new one began to. Covers one change of master.
   */
  assertNoOverlap(since: number, ...pinned: readonly Writer[]): void {
    const all = [this.writer, ...pinned]
      .flatMap(({ acknowledged }) => acknowledged)
      .filter(({ at }) => at > since);
    assertNoOverlap(overlapOf(all));
  }

  async remove(): Promise<void> {
    await this.writer.stop();
    await this.stopPinned();
    await this.cluster.remove();
  }

  /** Adds the cluster's logs to a test failure. */
  explain(error: unknown): Error {
    return withLogs(error, this.cluster.logs());
  }
}

/**
 * Waits until the master holds every vote. A restarted server votes only after lease_ttl, and until then a
 * second failure would leave too few voters. `onHeld` is called at each check that finds all votes held.
 */
export async function untilAllVote(
  cluster: TestCluster,
  masterName: string,
  onHeld?: () => void,
): Promise<void> {
  await cluster.untilSettled(masterName);
  let streak = 0;
  await until(
    'every vote is held by the master',
    async () => {
      const isHeld = await doAllVoteFor(cluster, masterName);
      if (isHeld) onHeld?.();
      // Check repeatedly. A vote that is taken and released again, because its server started too recently, shows
      // as held for a moment.
      streak = isHeld ? streak + 1 : 0;
      return streak >= (cluster.nodes.length > 5 ? 2 : 3);
    },
    10 * failoverTimeMs,
    cluster.nodes.length > 5 ? 1000 : 150,
  );
}

/** Whether the master holds the vote of every voter. */
async function doAllVoteFor(cluster: TestCluster, masterName: string): Promise<boolean> {
  const { server: master } = cluster.node(masterName);
  const [row] = await master.poll<{ voters: string[] }>(
    `select array(select v ->> 'name' from jsonb_array_elements(voters) v) as voters from pgkeeper.cluster_state`,
  );
  const nodes = cluster.nodes.filter(({ name }) => row?.voters.includes(name));
  const holders = nodes.map(async ({ server }) => {
    const [vote] = await server.poll<{ holder: string }>('select pgkeeper.vote_holder() as holder');
    return vote?.holder;
  });
  if (!(await Promise.all(holders)).every((holder) => holder === masterName)) return false;
  // The other voters are witnesses.
  return nodes.length === row?.voters.length || areAllHeld(master);
}

/**
 * Whether `status` counts all votes as held, including witnesses. Expensive: it opens a session to each
 * voter.
 */
async function areAllHeld(server: TestServer): Promise<boolean> {
  const client = await server.connect();
  try {
    const poll = await pollCluster({ client, conninfo: server.conninfo() });
    if (poll === null) throw new Error('no node is registered');
    const { held, voters } = statusOf(poll).quorum;
    return held === voters;
  } finally {
    await client.end().catch(() => undefined);
  }
}

/** Whether the server receives WAL. */
export async function isStreaming({ server }: TestNode): Promise<boolean> {
  const [row] = await server.query<{ streams: boolean }>(
    `select exists (select from pg_stat_wal_receiver where status = 'streaming') as streams`,
  );
  return row?.streams === true;
}

/** Reads the cluster state stored on this node. */
export async function registryOf(node: TestNode): Promise<{
  readonly epoch: number;
  readonly version: number;
  readonly master: string;
  readonly syncNeeded: number;
  readonly syncMembers: string[];
}> {
  const [row] = await node.server.query<{
    epoch: string;
    version: string;
    master: string;
    sync_needed: number;
    sync_members: string[];
  }>('select epoch, version, master, sync_needed, sync_members from pgkeeper.cluster_state');
  if (row === undefined) throw new Error('no registry');
  return {
    epoch: Number(row.epoch),
    version: Number(row.version),
    master: row.master,
    syncNeeded: row.sync_needed,
    syncMembers: row.sync_members,
  };
}

/**
 * Declares tests that share one cluster and run in order. A failure includes the cluster's logs. The later steps then
 * fail at once, because each would wait a minute for a cluster that is no longer whole.
 */
export function stepsOn(
  cluster: () => FailoverCluster,
  afterEach: () => void = () => undefined,
): (name: string, run: (context: TestContext) => Promise<void>) => void {
  let hasFailed = false;
  return (name, run) => {
    test(name, async (context) => {
      assert.ok(!hasFailed, 'an earlier step has failed');
      try {
        await run(context);
      } catch (error) {
        hasFailed = true;
        throw cluster().explain(error);
      } finally {
        afterEach();
        if (withPinned.size > 0) await cluster().stopPinned();
      }
    });
  };
}
