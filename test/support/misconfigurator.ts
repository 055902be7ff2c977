/** Applies misconfigurations to servers of a cluster, and remembers how to undo them. */
import assert from 'node:assert/strict';
import { chmodSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import pg from 'pg';
import { settingLine } from '../../src/process/configuration-change.js';
import type { TestServer } from '../../src/testbed/server.js';
import type { InstalledCluster } from './installed-cluster.js';

const tooManyConnections = '53300';

export class Misconfigurator {
  readonly servers: readonly TestServer[];
  readonly passfile: string;
  readonly #cluster: InstalledCluster;
  readonly #master: TestServer;
  readonly #undo: (() => unknown)[] = [];
  #isReversible = true;

  constructor(cluster: InstalledCluster, master: TestServer, servers: readonly TestServer[]) {
    this.#cluster = cluster;
    this.#master = master;
    this.servers = servers;
    this.passfile = cluster.passfile;
  }

  get password(): string {
    return readFileSync(this.passfile, 'utf8').trim().split(':').at(-1) ?? '';
  }

  /** Returns false if a fault remains. The caller must reload the servers. */
  async undo(): Promise<boolean> {
    for (const step of this.#undo.splice(0).reverse()) await step();
    return this.#isReversible;
  }

  edit(path: string, pattern: RegExp, replacement: string): void {
    const before = readFileSync(path, 'utf8');
    assert.notEqual(before.search(pattern), -1, `${path} has no ${pattern}`);
    writeFileSync(path, before.replace(pattern, replacement));
    this.#undo.push(() => writeFileSync(path, before));
  }

  editRules(pattern: RegExp, replacement: string): void {
    for (const path of this.#inData('pg_hba.conf')) this.edit(path, pattern, replacement);
  }

  set(name: string, value: string): void {
    for (const path of this.#inData('postgresql.conf')) this.edit(path, /$/, `${settingLine(name, value)}\n`);
  }

  async restartWith(name: string, value: string): Promise<void> {
    this.set(name, value);
    this.#isReversible = false;
    for (const server of this.servers) {
      await server.restart();
      await this.#cluster.untilSettled(this.#master.name);
    }
    // A server grants no vote for lease_ttl after its start. That must not pass for the fault's effect.
    await delay(10_000);
  }

  useCertificate(certificate: string, key: string): void {
    this.set('ssl_cert_file', join(this.#cluster.folder, certificate));
    this.set('ssl_key_file', join(this.#cluster.folder, key));
  }

  chmod(path: string, mode: number): void {
    const before = statSync(path).mode;
    chmodSync(path, mode);
    this.#undo.push(() => chmodSync(path, before));
  }

  chmodInData(name: string, mode: number): void {
    for (const path of this.#inData(name)) this.chmod(path, mode);
  }

  /** Runs on the master, so it reaches all nodes. */
  async sql(statement: string, reverse: string): Promise<void> {
    await this.#master.query(statement);
    this.#undo.push(async () => {
      const master = await this.#cluster.master();
      if (master === null) this.#isReversible = false;
      else await master.server.query(`set synchronous_commit = local; ${reverse}`);
    });
  }

  revoke(right: string, roles: string): Promise<void> {
    return this.sql(`revoke ${right} from ${roles}`, `grant ${right} to ${roles}`);
  }

  async pauseReplay(): Promise<void> {
    for (const server of this.servers) {
      await server.query('select pg_wal_replay_pause()');
      this.#undo.push(() => server.query('select pg_wal_replay_resume() where pg_is_in_recovery()'));
    }
  }

  /** Opens idle sessions until the server refuses one. */
  async exhaust(login: { readonly user: string; readonly replication?: string }): Promise<void> {
    for (const { folder, port } of this.servers)
      try {
        for (;;) {
          const client = new pg.Client({ host: folder, port, database: 'shop', ...login });
          client.on('error', () => undefined);
          await client.connect();
          this.#undo.push(() => client.end());
        }
      } catch (error) {
        if ((error as pg.DatabaseError).code !== tooManyConnections) throw error;
      }
  }

  #inData(name: string): readonly string[] {
    return this.servers.map(({ dataDirectory }) => join(dataDirectory, name));
  }
}
