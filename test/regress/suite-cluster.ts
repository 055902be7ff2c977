/** The cluster for PostgreSQL's suites: three nodes from `init` and `join`, with the gate and with sync on. */
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestServer } from '../../src/testbed/server.js';
import { until } from '../../src/testbed/until.js';
import { atExit } from '../support/at-exit.js';
import { program } from '../support/command-line.js';
import { gateFolder, gateSettings, whyNoGate } from '../support/gate-module.js';
import { InstalledCluster } from '../support/installed-cluster.js';
import { installation } from '../support/setup-host.js';
import { createDatabase, resultsFolder, runSuite, type Suite, type SuiteResult, suites } from './suite.js';

const crash =
  /^.*(TRAP: |PANIC: |was terminated by signal|terminating any other active server processes).*/gm;

/** A crash restart keeps the postmaster, but replaces the checkpointer. */
const identitySql = `select pg_postmaster_start_time()::text as started, pg_is_in_recovery() as is_standby,
  (select pid from pg_stat_activity where backend_type = 'checkpointer') as checkpointer`;

export class SuiteCluster extends InstalledCluster {
  readonly #label: string;
  #identities: unknown;

  /** `label` names the folders with the results. */
  constructor(label: string, settings: Readonly<Record<string, string>> = {}) {
    const settingsOf: Record<string, Record<string, string>> = {};
    super({
      nodes: 3,
      installation,
      program,
      syncNames: 'ANY 1 (*)',
      settingsOf,
      settings: {
        ...gateSettings(gateFolder(installation) ?? assert.fail(whyNoGate)),
        max_prepared_transactions: '10',
        log_line_prefix: '%m [%p] %a %e ',
        ...settings,
      },
    });
    this.#label = label;
    // A run that hangs is ended by a signal.
    atExit(() => this.#saveLogs());
    for (const name of ['n1', 'n2', 'n3'])
      settingsOf[name] = { log_directory: join(this.folder, name), log_filename: 'postgres.log' };
  }

  /** The suite's subscriptions name no host. They must not reach another server of this machine. */
  protected override commandEnvironment(): Record<string, string> {
    return { PGHOST: this.folder };
  }

  get masterServer(): TestServer {
    return this.node('n1').server;
  }

  override async create(): Promise<void> {
    await super.create();
    const sql = `select current_setting('debug_assertions') as assertions, current_setting('pg_keeper.gate_state') as gate`;
    assert.deepEqual(await this.masterServer.query(sql), [{ assertions: 'on', gate: 'open' }]);
    this.#identities = await this.#readIdentities();
    for (const suite of suites) await createDatabase(suite, this.masterServer);
  }

  /** Runs the suite on the master. It fails if a server is harmed, also by an earlier suite. */
  async runSuite(suite: Suite): Promise<SuiteResult> {
    await this.assertUnharmed();
    const result = await runSuite(suite, this.masterServer, this.#label);
    await this.assertUnharmed();
    return result;
  }

  override remove(): Promise<void> {
    this.#saveLogs();
    return super.remove();
  }

  /** No server has crashed, restarted or changed its role, and the standbys have replayed all WAL. */
  async assertUnharmed(): Promise<void> {
    for (const { name, server } of this.nodes) {
      assert.match(server.log(), /database system is ready to accept/, `${name} logs elsewhere`);
      const crashes = server.log().match(crash) ?? [];
      assert.equal(crashes.length, 0, `${name} has crashed:\n${crashes.join('\n')}`);
    }
    assert.deepEqual(await this.#readIdentities(), this.#identities);
    const [end] = await this.masterServer.query('select pg_current_wal_flush_lsn() as lsn');
    for (const { name, server } of this.nodes.filter((node) => node.server !== this.masterServer)) {
      const sql = 'select where pg_last_wal_replay_lsn() >= $1';
      const hasReplayed = async () => (await server.poll(sql, [end?.['lsn']])).length > 0;
      await until(`${name} has replayed all WAL`, hasReplayed, 120_000);
    }
  }

  #saveLogs(): void {
    if (!existsSync(this.folder)) return;
    const folder = join(resultsFolder, `${this.#label}-logs`);
    mkdirSync(folder, { recursive: true });
    for (const { name, server, worker } of this.nodes) {
      writeFileSync(join(folder, `${name}-server.log`), server.log());
      writeFileSync(join(folder, `${name}-worker.log`), worker.log());
    }
  }

  #readIdentities(): Promise<unknown> {
    return Promise.all(this.nodes.map(({ server }) => server.query(identitySql)));
  }
}
