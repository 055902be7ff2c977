/**
 * The job that closes a pool which does not reach the master while another pool does. A worker keeps the pool on its own
 * host, which it reaches even when the master does not. The master also keeps the pools on hosts without a node.
 */

import { join } from 'node:path';
import type pg from 'pg';
import { nodeAtPool } from '../../cluster/polls/pool-poll.js';
import { addressOf } from '../../core/detection/suspicion.js';
import { formatHostPort } from '../../core/formats/conninfo.js';
import type { Registry } from '../../core/model/types.js';
import type { Next, WithSession } from '../../jobs/scheduler.js';
import type { Situation } from '../../jobs/situation.js';
import { parseTarget, withClient } from '../../postgres/client/connect.js';
import { queryRows } from '../../postgres/registry/cluster-settings.js';
import { readFileRules } from '../../postgres/registry/hba.js';
import { fetchPoolPassword, isOwnPool } from '../../postgres/upkeep/pool-login.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { lastBinDirectory } from '../../process/start-configuration.js';
import { installedProxyFolder } from '../../process/systemd/proxy-units.js';
import { ruleOfRow } from '../../settings/hba/rules.js';
import type { Settings } from '../../settings/settings.js';
import type { Worker } from '../../worker/worker.js';
import { admitsNoApplication, workerRolesOf } from '../files/client-rules.js';
import { passwordInUserlist } from '../files/pgbouncer-ini.js';
import { poolsOfferTls } from '../files/pool-greeting.js';
import { type KeeperOptions, PoolKeeper } from './pool-keeper.js';
import { repairUserlist } from './userlist-repair.js';

const placesForMs = 60_000;
const connectTimeoutMs = 3000;

export interface PoolClosingOptions extends Pick<KeeperOptions, 'logger' | 'warnings'> {
  readonly nodeName: string;
  readonly worker: Pick<Worker, 'registry' | 'isStarved' | 'isDrill'>;
  readonly settings: () => Pick<Settings, 'pgbouncer' | 'ownConninfo' | 'binDirectory' | 'dataDirectory'>;
  readonly situation: () => Situation;
  readonly masterConninfo: () => string | null;
}

export class PoolClosing {
  readonly #options: PoolClosingOptions;
  /** By the console's conninfo. */
  readonly #keepers = new Map<string, PoolKeeper>();
  /** The node on the host of each pool. Finding it may need DNS. */
  #places = { key: '', until: 0, nodes: [] as readonly (string | null)[] };
  /** The last one that was read. The local server may be down when it is needed. */
  #password: string | null = null;

  constructor(options: PoolClosingOptions) {
    this.#options = options;
  }

  async run(withSession: WithSession): Promise<Next> {
    const { worker, settings } = this.#options;
    const pools = worker.isDrill() ? [] : settings().pgbouncer.filter(isOwnPool);
    const own =
      pools.length === 0 || worker.registry === null ? [] : await this.#ownOf(pools, worker.registry);
    // A former master keeps a pool that it has closed until that pool opens.
    for (const [conninfo, keeper] of this.#keepers)
      if (!own.includes(conninfo) && !(keeper.isClosed && pools.includes(conninfo))) {
        keeper.end();
        this.#keepers.delete(conninfo);
      }
    for (const conninfo of own.filter((one) => !this.#keepers.has(one)))
      this.#keepers.set(conninfo, new PoolKeeper(conninfo, this.#keeperOptions(withSession)));
    for (const [conninfo, { authFile }] of this.#keepers) await this.#repair(conninfo, authFile);
    const results = await Promise.allSettled(
      [...this.#keepers].map(([conninfo, keeper]) => keeper.run(pools.filter((one) => one !== conninfo))),
    );
    for (const result of results) if (result.status === 'rejected') throw result.reason;
    return [...this.#keepers.values()].some(({ isClosed }) => isClosed) ? 'busy' : 'idle';
  }

  stop(): void {
    for (const keeper of this.#keepers.values()) keeper.end();
  }

  /** A pool that a switchover has paused still takes clients, and makes them wait. */
  async takesClients(): Promise<boolean> {
    const { nodeName, worker, settings } = this.#options;
    const pools = settings().pgbouncer.filter(isOwnPool);
    const nodes = worker.registry === null ? [] : await this.#nodesAt(pools, worker.registry);
    const open = pools.filter((one, place) => nodes[place] === nodeName && !this.#keepers.get(one)?.isClosed);
    return (await poolsOfferTls(open)) !== null;
  }

  async #ownOf(pools: readonly string[], registry: Registry): Promise<readonly string[]> {
    const { nodeName, situation } = this.#options;
    const nodes = await this.#nodesAt(pools, registry);
    return pools.filter((_, place) => {
      const node = nodes[place] ?? null;
      return node === null ? situation().isMaster : node === nodeName;
    });
  }

  async #nodesAt(pools: readonly string[], registry: Registry): Promise<readonly (string | null)[]> {
    const nodes = registry.nodes.filter(({ kind }) => kind === 'node');
    const key = [...pools, ...nodes.flatMap(({ name, conninfo }) => [name, conninfo])].join('\n');
    if (key !== this.#places.key || performance.now() > this.#places.until) {
      const found = await Promise.all(pools.map((one) => nodeAtPool(formatHostPort(one), { nodes })));
      this.#places = { key, until: performance.now() + placesForMs, nodes: found };
    }
    return this.#places.nodes;
  }

  #keeperOptions(withSession: WithSession): KeeperOptions {
    const { settings, worker, logger, warnings } = this.#options;
    return {
      logger,
      warnings,
      database: () => parseTarget(settings().ownConninfo).database,
      binDirectory: () => settings().binDirectory ?? lastBinDirectory(settings().dataDirectory ?? '') ?? null,
      mayClose: () => !worker.isStarved(),
      passwords: (authFile) => this.#passwords(authFile),
      isRefused: (source) => this.#isRefused(source, withSession),
    };
  }

  async #readPassword(): Promise<string | null> {
    const { ownConninfo } = this.#options.settings();
    this.#password = (await fetchPoolPassword(ownConninfo).catch(() => null)) ?? this.#password;
    return this.#password;
  }

  async #repair(conninfo: string, authFile: string | null): Promise<void> {
    const file = authFile ?? join(installedProxyFolder(), 'userlist.txt');
    const port = addressOf(conninfo)?.port;
    // A pool that stays without its password is reported elsewhere.
    if (
      port !== undefined &&
      (await repairUserlist(file, port, () => this.#readPassword()).catch(() => false))
    )
      this.#options.logger.warn(`${file} had lost the pool's password, which has been written again`);
  }

  /** On Debian, PgBouncer runs as the server's user, so the worker can read a stale password from the pool's file. */
  async #passwords(authFile: string | null): Promise<readonly string[]> {
    await this.#readPassword();
    const files = [authFile ?? [], join(installedProxyFolder(), 'userlist.txt')].flat();
    const inFiles = files.map((file) => passwordInUserlist(readFileOrEmpty(file)));
    return [this.#password, ...inFiles].filter((one) => one !== null);
  }

  /** The local rules are cheap to read, and usually the same. The master's rules decide. */
  async #isRefused(source: string, withSession: WithSession): Promise<boolean> {
    const { worker, masterConninfo } = this.#options;
    const [registry, master] = [worker.registry, masterConninfo()];
    if (registry === null || master === null) return false;
    const refuses = async (client: pg.Client): Promise<boolean> => {
      const { rules, errors } = await readFileRules(client);
      // The pool admits none of these roles.
      const sql = 'select rolname from pg_roles where rolsuper or rolreplication';
      const admins = (await queryRows<{ rolname: string }>(client, sql)).map(({ rolname }) => rolname);
      const workerRoles = [...workerRolesOf(registry), ...admins];
      const facts = { rules: rules.map((row) => ruleOfRow(row, '')), workerRoles };
      return errors.length === 0 && admitsNoApplication(facts, source);
    };
    if ((await withSession(refuses)) !== true) return false;
    const options = { applicationName: 'pgkeeper pools', connectTimeoutMs };
    return withClient(master, options, refuses).catch(() => false);
  }
}
