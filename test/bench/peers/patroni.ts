/** A cluster of Patroni as a contender. docs/internals/measurements.md gives the reasons for its settings. */
import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { readFileOrEmpty } from '../../../src/process/read-file-or-empty.js';
import type { TestServer } from '../../../src/testbed/server.js';
import { until } from '../../../src/testbed/until.js';
import { createWritesTable } from '../../../src/testbed/writer.js';
import type { PatroniCluster } from '../../support/patroni.js';
import type { Contender } from './contender.js';

export const patroniTimers = {
  'Patroni, default timers': { ttl: 30, loop_wait: 10, retry_timeout: 10, primary_start_timeout: 300 },
  'Patroni, tightest timers': { ttl: 20, loop_wait: 1, retry_timeout: 3, primary_start_timeout: 0 },
} as const;

/** What `init` gives pgkeeper's servers. With the default interval, a restarted master waits up to 5 s for its standby. */
const asAfterInit = { wal_retrieve_retry_interval: '500ms', logging_collector: 'on' };

const hasExited = ({ exitCode, signalCode }: ChildProcess): boolean =>
  exitCode !== null || signalCode !== null;

export class PatroniContender implements Contender {
  readonly name: keyof typeof patroniTimers;
  readonly periodMs: number;
  readonly servers: readonly TestServer[];
  readonly etcdPids: readonly number[];
  readonly #cluster: PatroniCluster;

  private constructor(name: keyof typeof patroniTimers, cluster: PatroniCluster) {
    this.name = name;
    this.periodMs = patroniTimers[name].loop_wait * 1000;
    this.servers = cluster.servers;
    this.etcdPids = [cluster.etcd?.pid ?? assert.fail('etcd has not started')];
    this.#cluster = cluster;
  }

  static async create(
    name: keyof typeof patroniTimers,
    cluster: PatroniCluster,
    settings: Readonly<Record<string, string>>,
  ): Promise<Contender> {
    const postgresql = { use_pg_rewind: true, parameters: { ...asAfterInit, ...settings } };
    await cluster.create(
      { n1: {}, n2: {}, n3: {} },
      { ...patroniTimers[name], synchronous_mode: true, postgresql },
    );
    const contender = new PatroniContender(name, cluster);
    await createWritesTable(await contender.untilReady());
    return contender;
  }

  #daemon({ name }: TestServer): ChildProcess {
    return this.#cluster.members.get(name) ?? assert.fail(`Patroni has no member ${name}`);
  }

  /** Python keeps a resource tracker in the daemon's process group. The server has a group of its own. */
  daemonPids(server: TestServer): readonly number[] {
    const daemon = this.#daemon(server);
    if (daemon.pid === undefined || hasExited(daemon)) throw new Error(`${server.name} has no Patroni`);
    const groupOf = (pid: number) =>
      Number(/\) \S \d+ (\d+)/.exec(readFileOrEmpty(`/proc/${pid}/stat`))?.[1]);
    const all = readdirSync('/proc').filter(Number).map(Number);
    return [daemon.pid, ...all.filter((pid) => pid !== daemon.pid && groupOf(pid) === daemon.pid)];
  }

  async endDaemon(server: TestServer, signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    const daemon = this.#daemon(server);
    daemon.kill(signal);
    await until(`Patroni has exited on ${server.name}`, () => hasExited(daemon), 120_000);
  }

  startMissingDaemons(): void {
    for (const server of this.servers) if (hasExited(this.#daemon(server))) this.#cluster.startMember(server);
  }

  /** The leader's own API wakes its loop at once, and patronictl asks there too. */
  async switchover(master: TestServer): Promise<void> {
    const answer = await this.#cluster.request(master, 'POST', '/switchover', { leader: master.name });
    assert.equal(answer.status, 200, await answer.text());
  }

  /** Patroni promotes only the standby that etcd names as synchronous. */
  untilReady(): Promise<TestServer> {
    const leader = async (): Promise<TestServer> => {
      for (const server of this.servers)
        if ((await this.#cluster.request(server, 'HEAD', '/primary')).ok) return server;
      throw new Error('no member is the leader');
    };
    const readyMaster = async (): Promise<TestServer> => {
      const master = await leader();
      const answer = await this.#cluster.request(master, 'GET', '/cluster');
      const { members } = (await answer.json()) as {
        members: { name: string; role: string; state: string }[];
      };
      for (const { state } of members) assert.match(state, /^(running|streaming|in archive recovery)$/);
      const streams = await master.poll<{ name: string }>(
        "select application_name as name from pg_stat_replication where sync_state = 'sync'",
      );
      assert.deepEqual(streams, [{ name: members.find(({ role }) => role === 'sync_standby')?.name }]);
      return master;
    };
    return until(`${this.name} is ready`, readyMaster, 120_000, 500);
  }
}
