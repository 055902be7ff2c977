/** A master and a standby without workers. They change roles by pg_promote and `pgkeeper rejoin`. */
import assert from 'node:assert/strict';
import { cpSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { findPostgres } from '../../src/process/find-postgres.js';
import { runProgram } from '../../src/process/run-command.js';
import { makeTestFolder } from '../../src/testbed/cluster.js';
import { freePort } from '../../src/testbed/free-port.js';
import { TestServer } from '../../src/testbed/server.js';
import { until } from '../../src/testbed/until.js';
import { packageFolder } from './extension-files.js';

export const installation = findPostgres(process.env['PGKEEPER_TEST_BIN'] ?? null);

export interface Rejoined {
  readonly detail: string;
  readonly lost: { readonly folder: string; readonly to: string; readonly commits: number | null } | null;
  /** All that the command printed. */
  readonly output: string;
}

export class ServerPair {
  readonly folder = makeTestFolder();
  #servers: TestServer[] = [];

  async create(settings: Readonly<Record<string, string>> = {}): Promise<void> {
    // The server's user runs the program, and may have no access to this clone.
    for (const name of ['dist', 'package.json'])
      cpSync(join(packageFolder, name), join(this.folder, name), { recursive: true });
    for (const name of ['n1', 'n2']) {
      const host = '127.0.0.1';
      const own = {
        'pg_keeper.node_name': name,
        fsync: 'off',
        autovacuum: 'off',
        wal_retrieve_retry_interval: '100ms',
      };
      const place = { name, folder: this.folder, host, port: await freePort(host), installation };
      this.#servers.push(new TestServer({ ...place, settings: { ...own, ...settings } }));
    }
    await this.master.initialise();
    await this.master.start();
    await this.master.query('create table t (g int)');
    await this.standby.copyOf(this.master, 'postgres');
    await this.standby.start();
  }

  get master(): TestServer {
    return this.#servers[0] ?? assert.fail('no master');
  }

  get standby(): TestServer {
    return this.#servers[1] ?? assert.fail('no standby');
  }

  async untilReplayed(): Promise<void> {
    const [row] = await this.master.query<{ lsn: string }>('select pg_current_wal_flush_lsn()::text as lsn');
    await until('the standby has replayed everything', async () => {
      return (await this.standby.poll('select where pg_last_wal_replay_lsn() >= $1', [row?.lsn])).length > 0;
    });
  }

  /**
   * Promotes the standby and kills the old master, which it returns. `diverge` writes to the old master in
   * between.
   */
  async failOver(diverge?: (old: TestServer) => Promise<unknown>): Promise<TestServer> {
    const [old, next] = [this.master, this.standby];
    await this.untilReplayed();
    if (diverge === undefined) old.kill();
    await next.query('select pg_promote()');
    await diverge?.(old);
    old.kill();
    await until('the old master is dead', () => !old.isRunning());
    this.#servers = [next, old];
    return old;
  }

  /** Rejoins the standby. The command runs as the server's user, as a worker does. */
  async rejoin(...more: readonly string[]): Promise<Rejoined> {
    const { dataDirectory } = this.standby;
    const own = [
      '-D',
      dataDirectory,
      '-d',
      this.standby.conninfo(),
      '--bin-directory',
      installation.binDirectory,
    ];
    const program = join(this.folder, 'dist', 'pgkeeper.js');
    const args = [program, 'rejoin', ...own, '--from', this.master.conninfo(), '--json', ...more];
    let output = '';
    const result = await runProgram(process.execPath, args, {
      timeoutMs: 120_000,
      asOwnerOf: dataDirectory,
      readsAll: true,
      onOutput: (text) => {
        output += text;
      },
    });
    assert.ok(result.ok, output + this.standby.lastLog());
    await this.untilReplayed();
    return {
      ...(JSON.parse(output.slice(output.indexOf('{'), output.lastIndexOf('}') + 1)) as Rejoined),
      output,
    };
  }

  async remove(): Promise<void> {
    await Promise.all(this.#servers.map((server) => server.remove()));
    rmSync(this.folder, { recursive: true, force: true });
  }
}
