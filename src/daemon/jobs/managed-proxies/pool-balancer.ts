/**
 * Lowers the limits of this host's managed pool while several databases are busy, and raises them again afterwards.
 * HAProxy limits the sum in any case. This job only sees to it that every database gets its turn.
 *
 * A short server_lifetime makes the pool give sessions up. RECONNECT would also break off the logins that wait in
 * HAProxy's queue, and their clients would get an error.
 */
import type pg from 'pg';
import type { Logger } from '../../../logging.js';
import { classifyFailure } from '../../../postgres/client/failure.js';
import { KeptSession } from '../../../postgres/client/kept-session.js';
import { askConsole, setCommand } from '../../../postgres/upkeep/pool-closure.js';
import { fetchPoolPassword, poolRole, withPoolPassword } from '../../../postgres/upkeep/pool-login.js';
import type { PoolLimits } from '../../../proxy/managed.js';
import { demandsOf, type PoolRow, type PoolShare, sessionsOf, shareOf } from '../../../proxy/pool-share.js';

export const balanceEveryMs = 2500;
/** A database counts with its highest demand of this time, so that the limits do not swing. */
const memoryMs = 30_000;
const answerMs = 3000;
const shortLifetimeSeconds = 0.5;
const renewalMs = 4000;

export interface PoolBalancerOptions {
  readonly masterConninfo: () => string;
  readonly limits: () => PoolLimits | null;
  readonly logger: Pick<Logger, 'info'>;
}

export class PoolBalancer {
  readonly #options: PoolBalancerOptions;
  readonly #console = new KeptSession('pgkeeper pool limits', { adminConsole: true });
  #samples: readonly { readonly at: number; readonly demands: ReadonlyMap<string, number> }[] = [];
  /** The limits that the pool is known to have unchanged. */
  #inForce: PoolLimits | null = null;
  #renewsUntil = 0;

  constructor(options: PoolBalancerOptions) {
    this.#options = options;
  }

  async run(): Promise<void> {
    const { masterConninfo, limits: limitsOf } = this.#options;
    const limits = limitsOf();
    if (limits === null) return this.stop();
    try {
      const login =
        this.#console.conninfo ?? withPoolPassword(limits.console, await fetchPoolPassword(masterConninfo()));
      await this.#console.run(login, answerMs, (client) => this.#balance(client, limits));
    } catch (error) {
      this.stop();
      // The pool's checks report a PgBouncer that does not run.
      if (classifyFailure(error).kind !== 'refused') throw error;
    }
  }

  /** Moves the pool's sessions to the current process of HAProxy, which alone checks the servers and counts the sessions. */
  renewSessions(): void {
    this.#renewsUntil = performance.now() + renewalMs;
  }

  stop(): void {
    this.#console.end();
    this.#inForce = null;
  }

  async #balance(client: pg.Client, limits: PoolLimits): Promise<void> {
    const now = performance.now();
    const rows = await askConsole<PoolRow>(client, 'SHOW POOLS');
    const demands = demandsOf(rows, poolRole);
    this.#samples = [...this.#samples.filter(({ at }) => now - at < memoryMs), { at: now, demands }];
    const peaks = new Map<string, number>();
    for (const [name, demand] of this.#samples.flatMap((sample) => [...sample.demands]))
      peaks.set(name, Math.max(demand, peaks.get(name) ?? 0));
    const fair = shareOf(limits, [...peaks.values()]);
    // A busy database would keep the sessions that it has.
    const hasSurplus =
      fair !== limits && [...sessionsOf(rows, poolRole).values()].some((count) => count > fair.perDatabase);
    const share =
      hasSurplus || now < this.#renewsUntil ? { ...fair, lifetimeSeconds: shortLifetimeSeconds } : fair;
    if (share === this.#inForce) return;
    await this.#apply(client, share, peaks.size);
    // A reload undoes lowered values, so those are compared again in each run.
    this.#inForce = share === limits ? limits : null;
  }

  async #apply(client: pg.Client, share: PoolShare, databases: number): Promise<void> {
    const shown = await askConsole<{ key: string; value: string }>(client, 'SHOW CONFIG');
    const present = (name: string): number => Number(shown.find(({ key }) => key === name)?.value);
    const wanted = {
      max_db_connections: share.perDatabase,
      default_pool_size: share.perRole,
      server_lifetime: share.lifetimeSeconds,
    };
    const changes = Object.entries(wanted).filter(([name, value]) => present(name) !== value);
    for (const [name, value] of changes) await askConsole(client, setCommand(name, String(value)));
    if (present('max_db_connections') !== share.perDatabase)
      this.#options.logger.info(
        `the pool now gives each database up to ${share.perDatabase || 'all'} sessions; databases in use: ${databases}`,
      );
  }
}
