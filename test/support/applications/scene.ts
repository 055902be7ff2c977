/** Applications behind the unedited files of `pgkeeper proxy-config --pooler`, and the events that they go through. */
import assert from 'node:assert/strict';
import { setTimeout as delay } from 'node:timers/promises';
import type { TestCluster, TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { auditRows, writesTable } from '../../../src/testbed/writer.js';
import { pgkeeper } from '../command-line.js';
import { ConfiguredProxy } from '../configured-proxy.js';
import { startListeners } from '../haproxy.js';
import { whyMissing } from '../shipped-config.js';
import { Application, type Driver, drivers } from './application.js';

export const events = ['switchover', 'rolling restart', 'crash', 'freeze'] as const;
export type ClusterEvent = (typeof events)[number];

/** PgBouncer's port, and HAProxy's write port. */
export type Port = 'pool' | 'write';

/** What one application saw of one event. */
export interface Experience {
  readonly driver: Driver;
  readonly port: Port;
  readonly errors: readonly string[];
  readonly longestWaitMs: number;
  /** The acknowledged rows that the master lacks afterwards. */
  readonly lost: readonly number[];
}

export const whyNoApplications = (): string | null =>
  whyMissing('haproxy-13', 'pgbouncer-13', 'python3-13', 'java-13');

/** The applications' role. Its name is also its password. */
export const role = 'app';

export class ApplicationScene {
  readonly #cluster: TestCluster;
  readonly #proxy: ConfiguredProxy;
  readonly #running: { readonly port: Port; readonly application: Application }[] = [];

  private constructor(cluster: TestCluster, proxy: ConfiguredProxy) {
    this.#cluster = cluster;
    this.#proxy = proxy;
  }

  /** n1 must be the master of `cluster`, and have the table for writes. */
  static async create(cluster: TestCluster): Promise<ApplicationScene> {
    const { server } = cluster.node('n1');
    await server.query(
      `create role ${role} login password '${role}'; grant insert on ${writesTable} to ${role}`,
    );
    await startListeners(cluster);
    const proxy = await ConfiguredProxy.create();
    await proxy.configure(server.conninfo(), '--apply');
    await proxy.startHaproxy('haproxy-13');
    await proxy.startPool();
    const { pool_registered, needs } = await proxy.configure(server.conninfo(), '--apply');
    assert.ok(pool_registered, needs.join('\n'));
    return new ApplicationScene(cluster, proxy);
  }

  /** Starts each driver on each of these ports, and waits until all have prepared their statements. */
  async start(ports: readonly Port[]): Promise<void> {
    for (const port of ports)
      for (const driver of drivers) {
        const place = `${this.#proxy[port].host}:${this.#proxy[port].port}/postgres`;
        const uri =
          driver === 'jdbc' ? `jdbc:postgresql://${place}?user=${role}` : `postgresql://${role}@${place}`;
        this.#running.push({ port, application: new Application(driver, uri, { PGPASSWORD: role }) });
      }
    await this.#untilAllWrite(0, 20, 120_000);
  }

  /** Causes the event, and returns once all applications write and the cluster is whole again. */
  async goThrough(event: ClusterEvent): Promise<readonly Experience[]> {
    const old = await this.#master();
    // A re-pointed standby streams its current segment again, so each event begins with an empty one.
    await old.server.query('select pg_switch_wal()');
    // A restarted server votes only once it has run for lease_ttl. The random part moves the event between two polls.
    await delay(3000 + 1000 * Math.random());
    const since = Date.now();
    await this.#cause(event, old);
    const next = await until('another node is master', () => this.#successorOf(old), 60_000, 250);
    // A frozen master stays frozen until here, so that its return cannot be what frees a client.
    await this.#untilAllWrite(Date.now(), 3, 45_000).finally(() => {
      if (event !== 'freeze') return;
      old.worker.thaw();
      old.server.thaw();
    });
    await this.#cluster.untilSettled(next.name);
    const seen = this.#running.map(({ port, application }) => ({
      driver: application.driver,
      port,
      errors: application.errorsSince(since),
      longestWaitMs: application.longestWaitMs(since),
      rows: application.acknowledged,
    }));
    const missing = new Set(
      await auditRows(
        seen.flatMap(({ rows }) => rows),
        next.server,
      ),
    );
    return seen.map(({ rows, ...rest }) => ({
      ...rest,
      lost: rows.map(({ id }) => id).filter((id) => missing.has(id)),
    }));
  }

  async #cause(event: ClusterEvent, { server, worker }: TestNode): Promise<void> {
    if (event === 'crash') server.kill();
    else if (event === 'freeze') {
      worker.freeze();
      server.freeze();
    } else {
      const command = event === 'switchover' ? 'switchover' : 'restart';
      const { code, out, err } = await pgkeeper([command, '-d', server.conninfo()]);
      assert.equal(code, 0, out + err);
    }
  }

  #master(): Promise<TestNode> {
    return until('there is a master', () => this.#cluster.master());
  }

  async #successorOf(old: TestNode): Promise<TestNode | null> {
    for (const node of this.#cluster.nodes)
      if (node !== old && (await node.server.poll('select where not pg_is_in_recovery()')).length > 0)
        return node;
    return null;
  }

  async #untilAllWrite(since: number, count: number, timeoutMs: number): Promise<void> {
    const idle = () => this.#running.filter(({ application }) => !application.writesSince(since, count));
    await until('every application writes', () => idle().length === 0, timeoutMs, 250).catch(() => {
      const lines = idle().map(
        ({ port, application }) =>
          `${application.driver} on the ${port} port: ${application.errorsSince(0).at(-1) ?? 'no error'}\n${application.log.slice(-1500)}`,
      );
      assert.fail(`these do not write:\n${lines.join('\n')}\n${this.proxyLog}`);
    });
  }

  /** The last lines of HAProxy and PgBouncer. */
  get proxyLog(): string {
    return this.#proxy.log.split('\n').slice(-60).join('\n');
  }

  stopApplications(): void {
    for (const { application } of this.#running.splice(0)) application.stop();
  }

  remove(): void {
    this.stopApplications();
    this.#proxy.remove();
  }
}
