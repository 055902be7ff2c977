/**
 * The floor of a failover, "by hand": kill the master, and at once promote one standby and re-point the other.
 * There is no detection and no vote, and the sessions are open beforehand.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import type pg from 'pg';
import { keeperRole, type TestCluster } from '../../src/testbed/cluster.js';
import { releaseMemory } from '../../src/testbed/leftovers.js';
import type { TestServer } from '../../src/testbed/server.js';
import { until } from '../../src/testbed/until.js';
import { underPgbench } from './pgbench.js';
import type { Site } from './site.js';
import { warmUp } from './warm-up.js';

const usualLimits = { timeoutMs: 3000, tries: 5 };

type End = 'kill' | 'kill-postmaster' | 'stop';

/** The re-pointed standby was ahead of the promoted one. */
export class StandbyDidNotFollow extends Error {}

export class ByHand {
  readonly #site: Site;
  readonly #cluster: TestCluster;
  readonly #limits: typeof usualLimits;
  #master: TestServer;

  /** `cluster` has three servers and no workers. */
  constructor(site: Site, cluster: TestCluster, limits = usualLimits) {
    this.#limits = limits;
    this.#site = site;
    this.#cluster = cluster;
    this.#master = cluster.node('n1').server;
  }

  /**
   * Returns the time from the kill to the first acknowledged write. Nothing compares WAL positions, so the
   * re-pointed standby may be ahead and unable to follow. Such a run does not count, and is repeated.
   */
  async crash(isBusy = false): Promise<number> {
    const { tries } = this.#limits;
    for (let tried = 0; tried < tries; tried++) {
      const ms = await (isBusy ? underPgbench(this.#master, () => this.#failOver()) : this.#failOver());
      await this.#replaceStandbys();
      if (ms !== null) return ms;
    }
    throw new StandbyDidNotFollow(
      `by hand, the other standby did not follow the promoted one in ${tries} tries`,
    );
  }

  /** The same after a checkpoint and a fast shutdown, from the old master's last acknowledged write. */
  switchover(): Promise<number> {
    return this.#once('stop');
  }

  /** Like `crash`, but only the postmaster is killed. */
  killPostmaster(): Promise<number> {
    return this.#once('kill-postmaster');
  }

  async #once(end: End): Promise<number> {
    const ms = await this.#failOver(end);
    await this.#replaceStandbys();
    if (ms === null) throw new StandbyDidNotFollow('by hand, the promoted server acknowledged no write');
    return ms;
  }

  async #failOver(end: End = 'kill'): Promise<number | null> {
    const isPlanned = end === 'stop';
    const old = this.#master;
    const [next, other] = await this.#standbysByPosition();
    const [onNext, onOther] = await Promise.all([next.connect(), other.connect()]);
    const writer = await warmUp(this.#site, this.#cluster, old);
    try {
      if (isPlanned) await old.query('checkpoint');
      const at = performance.now();
      if (isPlanned) await old.stop();
      else if (end === 'kill') old.kill();
      else old.signalPostmaster('SIGKILL');
      await Promise.all([onNext.query('select pg_promote(false)'), repoint(onOther, other, next)]);
      this.#master = next;
      const probe = () => writer.firstSince(at, old.name);
      const first = await until('another server acknowledges a write', probe, this.#limits.timeoutMs).catch(
        () => null,
      );
      const last = isPlanned ? writer.acknowledged.findLast(({ server }) => server === old.name) : undefined;
      return first === null ? null : first.at - (last?.at ?? at);
    } finally {
      await Promise.all([writer.stop(), onNext.end(), onOther.end()]);
    }
  }

  /** The master wakes its WAL senders in the order of their slots, so the first standby is seldom behind. */
  async #standbysByPosition(): Promise<readonly [TestServer, TestServer]> {
    const rows = await this.#master.query<{ name: string }>(
      `select (select application_name from pg_stat_get_activity(s.pid)) as name
       from pg_stat_get_wal_senders() s`,
    );
    const [first, second] = rows.map(({ name }) => this.#cluster.node(name).server);
    if (first === undefined || second === undefined) throw new Error('by hand, two standbys must stream');
    return [first, second];
  }

  /** Copies every server afresh that does not stream from the master. */
  async #replaceStandbys(): Promise<void> {
    const master = this.#master;
    const streaming = async () =>
      (
        await master.query<{ name: string }>(
          `select application_name as name from pg_stat_replication
           where state = 'streaming' and flush_lsn >= pg_last_wal_replay_lsn()`,
        )
      ).map(({ name }) => name);
    const following = await streaming();
    for (const { name, server } of this.#cluster.nodes) {
      if (server === master || following.includes(name)) continue;
      server.kill();
      await until(`${name} has ended`, () => !server.isRunning());
      releaseMemory(server.dataDirectory);
      rmSync(server.dataDirectory, { recursive: true });
      // The killed postmaster may still be a zombie, which keeps the lock of its socket valid.
      rmSync(join(server.folder, `.s.PGSQL.${server.port}.lock`), { force: true });
      await server.copyOf(master, keeperRole);
      await server.start();
    }
    await until('both standbys stream', async () => (await streaming()).length === 2);
  }
}

async function repoint(session: pg.Client, standby: TestServer, source: TestServer): Promise<void> {
  const conninfo = `${source.conninfo(keeperRole)} application_name=${standby.name}`;
  await session.query(`alter system set primary_conninfo = ${session.escapeLiteral(conninfo)}`);
  await session.query('select pg_reload_conf()');
}
