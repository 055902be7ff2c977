/** Three nodes of `pgkeeper run`, and a client that writes to their master. */

import assert from 'node:assert/strict';
import { readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { readControlFile } from '../../src/process/control-file.js';
import { freePort } from '../../src/testbed/free-port.js';
import { until } from '../../src/testbed/until.js';
import { overlapOf, Writer, writesTable } from '../../src/testbed/writer.js';
import type { Outcome } from './command-line.js';
import type { Hosts } from './hosts.js';
import { RunNode, type RunPlace } from './run-node.js';
import { assertNoOverlap, assertRowsPresent, assertSafe, withLogs } from './safety.js';
import { setupFolder } from './setup-host.js';

type Trio = readonly [RunNode, RunNode, RunNode];

/** Nodes on `hosts` share /tmp, where a socket is named after its port. So each has a port of its own there too. */
async function placeOf(name: string, hosts: Hosts | null): Promise<RunPlace> {
  const host = '127.0.0.1';
  const port = await freePort(host);
  return hosts === null
    ? { host, port, httpPort: await freePort(host) }
    : { ...hosts.placeOf(name), port, httpPort: 8008 };
}

export class RunCluster {
  folder = '';
  #nodes: Trio | null = null;
  #writer: Writer | null = null;
  #identifier = '';
  #isIntact = true;
  readonly #hosts: Hosts | null;

  /** Without `hosts`, the nodes run on loopback, which needs no root. */
  constructor(hosts: Hosts | null = null) {
    this.#hosts = hosts;
  }

  get nodes(): Trio {
    return this.#nodes ?? assert.fail('the cluster is not prepared');
  }

  get writer(): Writer {
    this.#writer ??= new Writer({ servers: this.nodes, number: 1, pauseMs: 50, pollMs: 100 });
    return this.#writer;
  }

  /** Starts nothing. `variables` returns more environment variables for all nodes, and may write files. */
  async prepare(variables: () => Record<string, string> = () => ({})): Promise<void> {
    this.folder = setupFolder();
    this.#hosts?.create();
    const places: RunPlace[] = [];
    for (const name of ['n1', 'n2', 'n3']) places.push(await placeOf(name, this.#hosts));
    const shared = {
      PGKEEPER_PEERS: places.map(({ host, port }) => `${host}:${port}`).join(','),
      PGKEEPER_PASSWORD_FILE: this.file('password', 'a secret\n'),
      PGKEEPER_PASSFILE: join(this.folder, 'secret', 'pgpass'),
      ...variables(),
    };
    const nodes = places.map((place, i) => new RunNode(this.folder, `n${i + 1}`, place, shared));
    this.#nodes = nodes as [RunNode, RunNode, RunNode];
  }

  /** Writes a file that all nodes can read, and returns its path. */
  file(name: string, text: string): string {
    writeFileSync(join(this.folder, name), text, { mode: 0o644 });
    return join(this.folder, name);
  }

  /** What an operator does to start with an empty cluster after the loss of all volumes. */
  forgetCreation(): void {
    for (const name of readdirSync(this.folder))
      if (name.startsWith('password.created-')) rmSync(join(this.folder, name));
  }

  /** Runs a command on the node's host, as the workers' role. */
  command({ server, host, port }: RunNode, ...args: readonly string[]): Promise<Outcome> {
    const conninfo = `host=${host} port=${port} dbname=postgres user=pgkeeper passfile=${this.folder}/secret/pgpass`;
    return server.run([...args, '-d', conninfo]);
  }

  async inService(): Promise<void> {
    for (const node of this.nodes) await node.inService();
  }

  /** Waits until all nodes are in service, and checks that they are still the first cluster. Returns the master. */
  async whole(): Promise<RunNode> {
    await this.inService();
    const since = performance.now();
    const { server } = await until('the client writes', () => this.writer.firstSince(since));
    const master = this.nodes.find(({ name }) => name === server) ?? assert.fail();
    for (const node of this.nodes) {
      const { systemIdentifier } = readControlFile(node.server.data);
      this.#identifier ||= systemIdentifier;
      assertSafe(systemIdentifier === this.#identifier, `${node.name} has a second cluster`);
    }
    const acknowledged = [...this.writer.acknowledged];
    assertRowsPresent(acknowledged, await master.sql(`select id from public.${writesTable}`), master.name);
    assertNoOverlap(overlapOf(acknowledged));
    return master;
  }

  /** A new standby restarts its WAL receiver once to take its slot, and `check` would find it not streaming. */
  async untilStreamingBySlot(master: RunNode): Promise<void> {
    const sql = `select from pg_replication_slots s join pg_stat_replication r on r.pid = s.active_pid where r.state = 'streaming'`;
    await until(
      'each standby has its slot',
      async () => (await master.sql(sql)).length >= this.nodes.length - 1,
      60_000,
    );
  }

  /** Each step builds on the one before it, so the steps after a failure fail at once. */
  step(title: string, body: (context: TestContext) => Promise<void>): void {
    test(title, async (context) => {
      assert.ok(this.#isIntact, 'an earlier step has failed');
      this.#isIntact = false;
      await body(context).catch((error: unknown) => {
        throw withLogs(
          error,
          this.nodes.map(({ name, log }) => `--- ${name}\n${log.slice(-6000)}`).join('\n'),
        );
      });
      this.#isIntact = true;
    });
  }

  async remove(): Promise<void> {
    await this.#writer?.stop();
    for (const node of this.#nodes ?? []) await node.kill();
    for (const node of this.#nodes ?? []) await node.server.remove();
    this.#hosts?.remove();
    rmSync(this.folder, { recursive: true, force: true });
  }
}
