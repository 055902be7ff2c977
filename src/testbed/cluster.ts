/**
 * A real cluster on this machine: servers, the registry and one worker per server. The demo, the integration
 * tests and the benchmark use it. All its files are in one temporary folder, which `remove` deletes.
 */

import { chmodSync, chownSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { since } from '../core/formats/postgres-versions.js';
import { grantsFor } from '../postgres/registry/grants.js';
import { migrateUp } from '../postgres/registry/migrations.js';
import { ownerOfServers } from '../process/default-owner.js';
import type { PostgresInstallation } from '../process/find-postgres.js';
import { freePort } from './free-port.js';
import { killProcessesIn, releaseMemory } from './leftovers.js';
import { freshFolder } from './owned-folder.js';
import { TestServer } from './server.js';
import { formatLogs } from './story.js';
import { until } from './until.js';
import { TestWorker } from './worker-process.js';

export interface ClusterOptions {
  readonly nodes: number;
  readonly installation: PostgresInstallation;
  /** Path of the JavaScript file that implements the `pgkeeper` command. */
  readonly program: string;
  /** Installs the SQL objects of another release, from its migrations and its grants.sql. */
  readonly release?: { readonly migrations: string; readonly grants: string };
  readonly keepaliveTime?: string;
  readonly keepaliveCount?: number;
  /** synchronous_standby_names of every server; '' = asynchronous. Default: what pgkeeper chooses. */
  readonly syncNames?: string;
  /** Extra settings for every server. */
  readonly settings?: Readonly<Record<string, string>>;
  /** Extra settings by node name. */
  readonly settingsOf?: Readonly<Record<string, Readonly<Record<string, string>>>>;
  /** The first of consecutive ports; null = pick free ports. */
  readonly firstPort?: number | null;
  readonly host?: string;
  /** Address and network namespace of a node, for clusters of several hosts. */
  readonly placeOf?: (name: string) => {
    readonly host: string;
    readonly port: number;
    readonly namespace: string | null;
  };
  /** Extra environment variables for a node's server and worker. */
  readonly environmentOf?: (name: string) => Readonly<Record<string, string>>;
  /** Extra keywords for every conninfo that points to a node. */
  readonly keywordsOf?: (name: string) => Readonly<Record<string, string>>;
  /** Creates a tablespace of this name. Each server keeps it in a separate folder. */
  readonly tablespace?: string;
  /** Makes the workers' role a superuser. Default: only on PostgreSQL 14. */
  readonly superuser?: boolean;
  readonly progress?: (step: string) => void;
  /**
   * Creates and starts the servers, with the registry installed and the first of `names` as master. Default:
   * `makeServers`.
   */
  readonly makeServers?: (cluster: TestCluster, names: readonly string[]) => Promise<void>;
}

export interface TestNode {
  readonly name: string;
  readonly server: TestServer;
  readonly worker: TestWorker;
}

export const keeperRole = 'pgkeeper';

/** The column `state` of pgkeeper.status for the node `n`. The whole view takes too long to plan for a poll. */
const workerStateSql = `select split_part(a.application_name, ' ', 2) from pg_stat_get_activity(null) a
  where a.application_name = left('pgk ' || split_part(a.application_name, ' ', 2) || ' ' || n.name, 63)
  order by a.backend_start desc limit 1`;

/** The name has a fixed prefix, so that a folder left by a killed process can be found. */
export function makeTestFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-'));
  chmodSync(folder, 0o755);
  const owner = ownerOfServers();
  if (owner !== null) chownSync(folder, owner.uid, owner.gid);
  return folder;
}

/** Sets up the servers as a DBA would: initdb, the registry, and a base backup for each standby. */
export async function makeServers(cluster: TestCluster, names: readonly string[]): Promise<void> {
  const [first = '', ...others] = names;
  const { tablespace, progress = () => undefined } = cluster.options;
  progress('creating the first server');
  const master = await cluster.addServer(first);
  await master.server.initialise();
  await master.server.start();
  progress('installing the registry');
  await cluster.installRegistry(master.server);
  const there = tablespace === undefined ? '' : freshFolder(master.server.folder, tablespace);
  if (there !== '') await master.server.query(`create tablespace ${tablespace} location '${there}'`);
  for (const name of others) {
    progress(`copying it to ${name}`);
    const node = await cluster.addServer(name);
    const here = tablespace === undefined ? '' : freshFolder(node.server.folder, tablespace);
    await node.server.copyOf(master.server, keeperRole, there === '' ? [] : [`${there}=${here}`]);
    await node.server.start();
  }
}

export class TestCluster {
  readonly folder: string;
  readonly options: ClusterOptions;
  readonly #nodes = new Map<string, TestNode>();
  #removed: Promise<void> | null = null;

  constructor(options: ClusterOptions) {
    this.options = options;
    this.folder = makeTestFolder();
  }

  get nodes(): readonly TestNode[] {
    return [...this.#nodes.values()];
  }

  node(name: string): TestNode {
    const node = this.#nodes.get(name);
    if (node === undefined) throw new Error(`no node ${name}`);
    return node;
  }

  /**
   * Creates servers, registry and workers. Returns when all nodes vote and the configured synchronous
   * replication is in effect.
   */
  async create(): Promise<void> {
    const progress = this.options.progress ?? (() => undefined);
    const names = Array.from({ length: this.options.nodes }, (_, i) => `n${i + 1}`);
    const [first] = names;
    if (first === undefined) throw new Error('a cluster needs a node');
    await (this.options.makeServers ?? makeServers)(this, names);
    progress('registering the nodes and starting their workers');
    const { server: master } = this.node(first);
    const { syncNames = '' } = this.options;
    await this.register(first, master, syncNames !== '');
    for (const node of this.nodes) node.worker.start();
    for (const name of names.slice(1)) await this.register(name, master);
    // Enable synchronous replication last, because commits would wait for standbys that do not exist yet.
    if (syncNames !== '')
      for (const { server } of this.nodes)
        await server.changeSettings({ synchronous_standby_names: syncNames });
    await this.untilSettled(first);
  }

  async addServer(name: string): Promise<TestNode> {
    const { options } = this;
    const place = options.placeOf?.(name) ?? (await this.#localPlace());
    const settings = {
      'pg_keeper.node_name': name,
      'pg_keeper.keepalive_time': options.keepaliveTime ?? '5s',
      'pg_keeper.keepalive_count': String(options.keepaliveCount ?? 3),
      ...(options.syncNames === '' ? { 'pg_keeper.auto_sync': 'off' } : {}),
      ...options.settings,
      ...options.settingsOf?.[name],
    };
    const server = new TestServer({
      name,
      folder: this.folder,
      ...place,
      installation: options.installation,
      settings,
      environment: options.environmentOf?.(name) ?? {},
      keywords: options.keywordsOf?.(name) ?? {},
    });
    const worker = new TestWorker({
      program: options.program,
      server,
      conninfo: this.workerConninfo(server),
    });
    const node = { name, server, worker };
    this.#nodes.set(name, node);
    return node;
  }

  protected workerConninfo(server: TestServer): string | null {
    return server.conninfo(keeperRole);
  }

  async #localPlace(): Promise<{ readonly host: string; readonly port: number; readonly namespace: null }> {
    const host = this.options.host ?? '127.0.0.1';
    const first = this.options.firstPort ?? null;
    return { host, port: first === null ? await freePort(host) : first + this.#nodes.size, namespace: null };
  }

  /** Installs the role, its grants and the SQL objects, as the README describes. */
  async installRegistry(server: TestServer): Promise<void> {
    const superuser = this.options.superuser ?? server.installation.major < since.parameterPrivileges;
    const connection = { host: server.host, port: server.port, user: 'postgres', database: 'postgres' };
    await server.query('create extension if not exists dblink');
    const { release } = this.options;
    const outcome = await migrateUp({
      connection,
      ...(release === undefined ? {} : { folder: release.migrations }),
    });
    if (outcome.kind === 'refused') throw new Error(outcome.reason);
    await server.query(
      superuser
        ? `create role ${keeperRole} login replication superuser`
        : grantsFor(keeperRole, { withoutPassword: true }, release?.grants),
    );
  }

  /** With `awaitsList`, a new cluster does not begin with the default list, because its own is yet to be set. */
  async register(name: string, onMaster: TestServer, awaitsList = false): Promise<void> {
    const { server } = this.node(name);
    const streamSql = `select from pg_stat_replication where application_name = $1 and state = 'streaming'`;
    if (server !== onMaster)
      await until(`${name} streams`, async () => (await onMaster.poll(streamSql, [name])).length > 0);
    const from = awaitsList ? "from set_config('pg_keeper.auto_sync', 'off', true)" : '';
    await onMaster.query(`select pgkeeper.add_node($1, $2) ${from}`, [name, server.conninfo(keeperRole)]);
  }

  /**
   * Waits until every registered node votes, every standby streams, and the configured synchronous set is in
   * effect.
   */
  async untilSettled(masterName: string, timeoutMs = 60_000): Promise<void> {
    const { server } = this.node(masterName);
    const { syncNames, nodes, release } = this.options;
    // The SQL objects of an earlier release begin without sync.
    const wantsSync = syncNames === undefined ? nodes > 1 && release === undefined : syncNames !== '';
    await until(
      `the cluster of ${masterName} is settled`,
      async () => {
        const [row] = await server.poll<{ settled: boolean }>(
          `select jsonb_array_length(c.voters) = jsonb_array_length(c.nodes)
             and (select count(*) from pg_stat_replication where state = 'streaming') >= (select count(*) from pgkeeper.node_info) - 1
             and c.sync_needed = c.sync_wished and (not $1 or c.sync_wished > 0)
             and (c.sync_wished = 0 or current_setting('synchronous_standby_names') not like '%pgkeeper_hold%')
             and c.master = $2 and not pg_is_in_recovery()
             and (select count(*) from pgkeeper.node_info n where (${workerStateSql}) like 'standby:connected%') >= (select count(*) from pgkeeper.node_info) - 1 as settled
           from pgkeeper.cluster_state c`,
          [wantsSync, masterName],
        );
        return row?.settled === true;
      },
      timeoutMs,
      this.nodes.length > 5 ? 1000 : 100,
    );
  }

  /**
   * Returns the server that accepts writes now, or null. Asks each server once, so a hung one costs one
   * timeout.
   */
  async master(): Promise<TestNode | null> {
    for (const node of this.nodes) {
      try {
        const [row] = await node.server.poll<{ ok: boolean }>(
          `select not pg_is_in_recovery() and c.master = $1 as ok from pgkeeper.cluster_state c`,
          [node.name],
        );
        if (row?.ok === true) return node;
      } catch {
        // This server did not answer. Try the next.
      }
    }
    return null;
  }

  remove(): Promise<void> {
    this.#removed ??= this.#remove();
    return this.#removed;
  }

  async #remove(): Promise<void> {
    await Promise.all(this.nodes.map(({ worker }) => worker.kill()));
    await Promise.all(this.nodes.map(({ server }) => server.remove()));
    killProcessesIn(this.folder);
    this.#releaseMemory();
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 5, retryDelay: 100 });
  }

  /** Synchronous `remove`, for signal handlers. */
  removeNow(): void {
    for (const { worker } of this.nodes) worker.killNow();
    killProcessesIn(this.folder);
    this.#releaseMemory();
    rmSync(this.folder, { recursive: true, force: true });
  }

  #releaseMemory(): void {
    for (const { server } of this.nodes) releaseMemory(server.dataDirectory);
  }

  /** The last log lines of all servers and workers, for the report of a failed test. */
  logs(lines = 250): string {
    const logs = this.nodes.flatMap(({ name, worker, server }) => [
      { who: `${name} worker`, text: worker.log() },
      { who: `${name} server`, text: server.log() },
    ]);
    return formatLogs(logs, lines);
  }
}
