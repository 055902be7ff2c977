/** A real cluster of Debian 13's Patroni 4 with its own etcd, all on loopback. */
import { type ChildProcess, spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'yaml';
import { freePort } from '../../src/testbed/free-port.js';
import type { TestServer } from '../../src/testbed/server.js';
import { until } from '../../src/testbed/until.js';
import type { Address } from './http-client.js';
import { host, ManagedServers } from './managed-servers.js';

export function hasPatroni(): boolean {
  return ['patroni-13', 'etcd'].every((name) => spawnSync(name, ['--version']).status === 0);
}

export const fileOf = (server: TestServer) => join(server.folder, 'patroni.yml');

export class PatroniCluster extends ManagedServers {
  /** The REST API of each server. */
  readonly apis = new Map<string, Address>();
  readonly members = new Map<string, ChildProcess>();
  etcd: ChildProcess | null = null;

  /** `tags` has the tags of each member. The first one is the leader. */
  async create(tags: Readonly<Record<string, object>>, dcs: object): Promise<void> {
    const client = `${host}:${await freePort(host)}`;
    const peer = `http://${host}:${await freePort(host)}`;
    this.etcd = this.start(
      this.folder,
      'etcd',
      `--data-dir=${join(this.folder, 'etcd')}`,
      `--listen-client-urls=http://${client}`,
      `--advertise-client-urls=http://${client}`,
      `--listen-peer-urls=${peer}`,
      `--initial-advertise-peer-urls=${peer}`,
      `--initial-cluster=default=${peer}`,
    );
    const runs = (server: TestServer) =>
      until(`Patroni has started ${server.name}`, () => server.query('select'), 90_000, 300);
    for (const name of Object.keys(tags)) {
      const server = await this.add(name);
      const port = await freePort(host);
      this.apis.set(name, { host, port });
      const config = { ...configOf(server, client, `${host}:${port}`, dcs), tags: tags[name] };
      writeFileSync(fileOf(server), stringify(config, { version: '1.1' }));
      this.startMember(server);
      if (this.servers.length === 1) await runs(server);
    }
    await Promise.all(this.servers.map(runs));
  }

  startMember({ name, folder }: TestServer): void {
    this.members.set(name, this.start(folder, 'patroni-13', 'patroni.yml'));
  }

  /** Waits until the members have these roles, and all standbys stream. */
  async untilRoles(roles: string) {
    const { port } = this.apis.get(this.servers[0]?.name ?? '') as Address;
    const hasRoles = async () => {
      const answer = await fetch(`http://${host}:${port}/cluster`);
      const { members } = (await answer.json()) as { members: { role: string; state: string }[] };
      return (
        members
          .map(({ role, state }) => (role === 'leader' || state === 'streaming' ? role : state))
          .join(' ') === roles
      );
    };
    await until(`the members are: ${roles}`, hasRoles, 60_000, 300);
  }

  async changeConfig(patch: object) {
    await this.request(this.servers[0] as TestServer, 'PATCH', '/config', patch);
  }

  /** Asks the REST API of that member. */
  request({ name }: TestServer, method: string, path: string, body?: object): Promise<Response> {
    const { port } = this.apis.get(name) as Address;
    const headers = { authorization: `Basic ${btoa('admin:rest-secret')}` };
    return fetch(`http://${host}:${port}${path}`, {
      method,
      headers,
      body: body ? JSON.stringify(body) : null,
    });
  }
}

/** Replication needs a password, which Patroni's password file gives only for the present leader. */
function configOf(server: TestServer, etcd: string, restApi: string, dcs: object): object {
  const address = `${host}:${server.port}`;
  return {
    scope: 'test',
    name: server.name,
    restapi: {
      listen: restApi,
      connect_address: restApi,
      authentication: { username: 'admin', password: 'rest-secret' },
    },
    etcd3: { host: etcd },
    watchdog: { mode: 'off' },
    bootstrap: {
      dcs: {
        loop_wait: 2,
        postgresql: { parameters: { max_connections: 120, shared_buffers: '16MB', fsync: 'off' } },
        ...dcs,
      },
      initdb: ['data-checksums', 'no-sync'],
    },
    postgresql: {
      listen: address,
      connect_address: address,
      // Both are relative, as in Patroni's own example.
      data_dir: 'data',
      parameters: { unix_socket_directories: '..', dynamic_shared_memory_type: 'mmap' },
      bin_dir: server.installation.binDirectory,
      pgpass: join(server.folder, 'patroni.pgpass'),
      basebackup: { checkpoint: 'fast' },
      authentication: {
        superuser: { username: 'postgres' },
        replication: { username: 'replicator', password: 'replicator-secret' },
      },
      // No line admits a superuser through the socket.
      pg_hba: [`host all postgres ${host}/32 trust`, `host replication replicator ${host}/32 scram-sha-256`],
    },
  };
}
