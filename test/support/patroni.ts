/** A real Patroni cluster of three members with its own etcd, all on loopback. */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { closeSync, openSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { makeTestFolder } from '../../src/testbed/cluster.js';
import { freePort } from '../../src/testbed/free-port.js';
import { TestServer } from '../../src/testbed/server.js';
import { until } from '../../src/testbed/until.js';
import { atExit } from './at-exit.js';
import type { Address } from './http-client.js';
import { installation } from './registry-servers.js';

const host = '127.0.0.1';

export function hasPatroni(): boolean {
  return ['patroni', 'etcd'].every((name) => spawnSync(name, ['--version']).status === 0);
}

export class PatroniCluster {
  readonly folder = makeTestFolder();
  /** The first one is the leader. */
  readonly servers: TestServer[] = [];
  /** The REST API of each server. */
  readonly apis = new Map<string, Address>();
  readonly #members: ChildProcess[] = [];
  #etcd: ChildProcess | null = null;

  async create(): Promise<void> {
    atExit(() => this.#kill());
    const client = `${host}:${await freePort(host)}`;
    const peer = `http://${host}:${await freePort(host)}`;
    this.#etcd = this.#start(this.folder, 'etcd', [
      `--data-dir=${join(this.folder, 'etcd')}`,
      `--listen-client-urls=http://${client}`,
      `--advertise-client-urls=http://${client}`,
      `--listen-peer-urls=${peer}`,
      `--initial-advertise-peer-urls=${peer}`,
      `--initial-cluster=default=${peer}`,
    ]);
    for (const name of ['n1', 'n2', 'n3']) {
      const server = new TestServer({
        ...{ name, host, installation, folder: this.folder, settings: {} },
        port: await freePort(host),
        environment: { HOME: join(this.folder, name) },
      });
      this.servers.push(server);
      const port = await freePort(host);
      this.apis.set(name, { host, port });
      const config = configOf(server, client, `${host}:${port}`);
      writeFileSync(join(server.folder, 'patroni.yml'), JSON.stringify(config));
      this.#members.push(this.#start(server.folder, 'patroni', ['patroni.yml']));
      await until(`Patroni has started ${name}`, () => server.query('select'), 90_000, 300);
    }
    await until('Patroni has a synchronous and an asynchronous standby', async () => {
      const rows = await this.leader.query<{ sync_state: string }>(
        `select sync_state from pg_stat_replication where state = 'streaming' order by 1`,
      );
      return rows.map((row) => row.sync_state).join() === 'async,sync';
    });
  }

  get leader(): TestServer {
    const [first] = this.servers;
    if (first === undefined) throw new Error('the Patroni cluster was not created');
    return first;
  }

  /** Runs a shell script as the owner of the server, with psql set up to reach that server. */
  shell(server: TestServer, script: string): void {
    const options = this.#asOwner(server.folder);
    const env = { ...options.env, PGHOST: server.folder, PGPORT: String(server.port), PGUSER: 'postgres' };
    const result = spawnSync('sh', ['-ec', script], { ...options, env, encoding: 'utf8', timeout: 60_000 });
    if (result.status !== 0)
      throw new Error(`on ${server.name}: ${script}\n${result.stdout}${result.stderr}`);
  }

  /** Sends SIGTERM to every Patroni, as systemd does, and waits for them to exit. */
  async stopMembers(): Promise<void> {
    for (const member of this.#members) member.kill('SIGTERM');
    await until('every Patroni has exited', () =>
      this.#members.every((member) => member.exitCode !== null || member.signalCode !== null),
    );
  }

  logs(): string {
    return this.servers.map(({ folder }) => readFileSync(join(folder, 'patroni.log'), 'utf8')).join('\n');
  }

  async remove(): Promise<void> {
    this.#kill();
    await Promise.all(this.servers.map((server) => server.remove()));
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 5 });
  }

  #kill(): void {
    for (const child of [...this.#members, this.#etcd]) child?.kill('SIGKILL');
    for (const server of this.servers) server.kill();
  }

  #asOwner(home: string): { uid: number; gid: number; cwd: string; env: NodeJS.ProcessEnv } {
    const { uid, gid } = statSync(this.folder);
    return {
      uid,
      gid,
      cwd: home,
      env: { HOME: home, PATH: `${installation.binDirectory}:${process.env['PATH']}` },
    };
  }

  #start(home: string, command: string, args: readonly string[]): ChildProcess {
    const log = openSync(join(home, `${command}.log`), 'a');
    const child = spawn(command, args, { ...this.#asOwner(home), stdio: ['ignore', log, log] });
    closeSync(log);
    return child;
  }
}

/** Replication needs a password, which Patroni's password file gives only for the first leader. */
function configOf(server: TestServer, etcd: string, restApi: string): object {
  const address = `${host}:${server.port}`;
  return {
    scope: 'test',
    name: server.name,
    restapi: { listen: restApi, connect_address: restApi },
    etcd3: { host: etcd },
    watchdog: { mode: 'off' },
    bootstrap: {
      dcs: {
        loop_wait: 2,
        synchronous_mode: true,
        postgresql: { parameters: { max_connections: 120, shared_buffers: '16MB', fsync: 'off' } },
      },
      initdb: ['data-checksums', 'no-sync'],
    },
    postgresql: {
      listen: address,
      connect_address: address,
      data_dir: server.dataDirectory,
      bin_dir: installation.binDirectory,
      pgpass: join(server.folder, 'patroni.pgpass'),
      basebackup: { checkpoint: 'fast' },
      authentication: {
        superuser: { username: 'postgres' },
        replication: { username: 'replicator', password: 'replicator-secret' },
      },
      parameters: { unix_socket_directories: server.folder, dynamic_shared_memory_type: 'mmap' },
      pg_hba: [
        'local all all trust',
        `host all postgres ${host}/32 trust`,
        `host replication replicator ${host}/32 scram-sha-256`,
      ],
    },
  };
}
