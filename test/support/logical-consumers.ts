/** Real consumers of a cluster's logical slots: a subscriber and pg_recvlogical. Both follow the master. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import type { TestCluster } from '../../src/testbed/cluster.js';
import { freePort } from '../../src/testbed/free-port.js';
import { TestServer } from '../../src/testbed/server.js';
import { createWritesTable, writesTable } from '../../src/testbed/writer.js';

/** A connection string that leads to whichever node is master. */
export function anyMaster({ nodes }: TestCluster): string {
  const list = (part: (server: TestServer) => string | number) =>
    nodes.map(({ server }) => part(server)).join(',');
  return `host=${list(({ host }) => host)} port=${list(({ port }) => port)} user=postgres dbname=postgres target_session_attrs=read-write connect_timeout=2`;
}

/** Starts a server that subscribes to the table of the test's writers, through the slot `sub`. */
export async function subscriberOf(cluster: TestCluster, master: TestServer): Promise<TestServer> {
  const { installation, host } = master;
  const settings = { fsync: 'off', wal_retrieve_retry_interval: '500ms', wal_receiver_status_interval: '1s' };
  const port = await freePort(host);
  const server = new TestServer({
    name: 'subscriber',
    folder: cluster.folder,
    host,
    port,
    installation,
    settings,
  });
  await server.initialise();
  await server.start();
  await createWritesTable(server);
  await master.query(`create publication writes for table ${writesTable}`);
  const options = installation.major >= 17 ? 'with (failover = true)' : '';
  await server.query(
    `create subscription sub connection '${anyMaster(cluster)}' publication writes ${options}`,
  );
  return server;
}

/** Runs pg_recvlogical on a slot of test_decoding, and restarts it whenever it exits. */
export class Receiver {
  /** The ids of the inserted rows. */
  readonly ids = new Set<number>();
  errors = '';
  readonly #program: string;
  readonly #args: readonly string[];
  #child: ChildProcess | null = null;
  #restart: NodeJS.Timeout | null = null;

  constructor(cluster: TestCluster, slot: string) {
    this.#program = join(cluster.options.installation.binDirectory, 'pg_recvlogical');
    this.#args = [
      '-d',
      anyMaster(cluster),
      '-S',
      slot,
      '--start',
      '--no-loop',
      '-f',
      '-',
      '-F',
      '1',
      '-s',
      '1',
    ];
  }

  start(): void {
    const child = spawn(this.#program, this.#args, { stdio: ['ignore', 'pipe', 'pipe'] });
    this.#child = child;
    let rest = '';
    child.stdout.on('data', (chunk: Buffer) => {
      const lines = (rest + chunk.toString()).split('\n');
      rest = lines.pop() ?? '';
      for (const line of lines) {
        const [, id] = new RegExp(`${writesTable}: INSERT: id\\[bigint\\]:(\\d+) `).exec(line) ?? [];
        if (id !== undefined) this.ids.add(Number(id));
      }
    });
    child.stderr.on('data', (chunk: Buffer) => {
      this.errors = (this.errors + chunk.toString()).slice(-1000);
    });
    child.on('close', () => {
      if (this.#child === child) this.#restart = setTimeout(() => this.start(), 500);
    });
  }

  signal(signal: NodeJS.Signals): void {
    this.#child?.kill(signal);
  }

  async stop(): Promise<void> {
    const child = this.#child;
    this.#child = null;
    if (this.#restart !== null) clearTimeout(this.#restart);
    if (child?.kill('SIGKILL') === true) await once(child, 'close');
  }
}
