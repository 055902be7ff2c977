/** Tests whether one pool of pgkeeper leads to the master. The tests also work while the pool is closed. */
import type pg from 'pg';
import { withKeywords } from '../../core/formats/conninfo.js';
import { queryWithTimeout, withClient } from '../../postgres/client/connect.js';
import { NoPasswordError } from '../../postgres/client/failure.js';
import { KeptSession } from '../../postgres/client/kept-session.js';
import { areLookupsPaused, askConsole, type PoolDatabase } from '../../postgres/upkeep/pool-closure.js';
import { poolAuthDatabase, withPoolPassword } from '../../postgres/upkeep/pool-login.js';
import { isFullError, isPasswordError, pastCachedError } from '../../postgres/upkeep/pool-path.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { noRuleForPool } from '../../text/proxy-advice.js';
import { sessionLimitIn } from './pool-limits.js';

const applicationName = 'pgkeeper pool probe';
const answerMs = 3000;
const pathSql = 'select pg_is_in_recovery() as "isStandby", host(inet_client_addr()) as source';

/** `full`: the pool or the master has refused the login for lack of room. `busy`: the pool's sessions of that database are in use. */
export type Verdict =
  | { readonly kind: 'works' | 'full' | 'busy' }
  | { readonly kind: 'broken'; readonly cause: string };

export interface PoolState {
  /** By a switchover or an operator. That includes a paused or disabled database that the tests need. */
  readonly isPaused: boolean;
  readonly areLookupsPaused: boolean;
  readonly databases: readonly PoolDatabase[];
  readonly settings: ReadonlyMap<string, string>;
}

/** The clients that wait for the lookup of their password. */
export interface LoginQueue {
  readonly clients: number;
  readonly longestMs: number;
  /** The clients that have logged in. They take places of max_client_conn too. */
  readonly otherClients: number;
}

/** A row of SHOW POOLS. */
interface PoolRow {
  readonly database: string;
  readonly cl_active: number;
  readonly cl_waiting: number;
  readonly maxwait: number;
}

export interface ProbeOptions {
  /** The registry's database. */
  readonly database: () => string;
  /** The passwords that the pool may have. `authFile` is its file of users, if the console has named that. */
  readonly passwords: (authFile: string | null) => Promise<readonly string[]>;
  /** Whether the master's client rules refuse every application from that address. */
  readonly isRefused: (source: string) => Promise<boolean>;
}

/** Whether a new login in that database must wait for the end of a session. Logins that wait count as connections. */
function isAtLimit({ databases, settings }: PoolState, dbname: string): boolean {
  const { max_connections: max = 0, current_connections: used = 0 } =
    databases.find(({ name }) => name === dbname) ?? {};
  const lookupHost = databases.find(({ name }) => name === poolAuthDatabase)?.host;
  const limited = databases.filter(({ host }) => lookupHost && host && host !== lookupHost);
  const inAll = limited.reduce((sum, one) => sum + Number(one.current_connections ?? 0), 0);
  // A server_check_query of --set hides the limit.
  const limit = sessionLimitIn(settings) ?? (Number(settings.get('default_pool_size')) || 1);
  return inAll >= limit || (Number(max) > 0 && Number(used) >= Number(max));
}

export class PoolProbe {
  readonly #conninfo: string;
  readonly #options: ProbeOptions;
  readonly #console = new KeptSession(applicationName, { adminConsole: true });
  readonly #lookups = new KeptSession(applicationName, { adminConsole: true });
  #password: string | null = null;
  #authFile: string | null = null;

  /** `conninfo` is that of the console, without a password. */
  constructor(conninfo: string, options: ProbeOptions) {
    this.#conninfo = conninfo;
    this.#options = options;
  }

  /** The console's conninfo, with the password that the pool has accepted last. */
  get login(): string {
    return withPoolPassword(this.#conninfo, this.#password);
  }

  /** The pool's file of users, once its console has named that. */
  get authFile(): string | null {
    return this.#authFile;
  }

  /** The console's session outlives a change of the pool's password, even to one that the worker cannot know. */
  command<Row>(text: string): Promise<readonly Row[]> {
    const ask = (login: string): Promise<readonly Row[]> =>
      this.#console.run(this.#console.conninfo ?? login, answerMs, (client) => askConsole<Row>(client, text));
    return this.#withPassword(ask);
  }

  /** Rejects if the console does not answer. */
  async state(): Promise<PoolState> {
    const pairs = (what: string): Promise<readonly { key: string; value: string }[]> =>
      this.command(`SHOW ${what}`);
    const isActive = (await pairs('STATE')).some(({ key, value }) => key === 'active' && value === 'yes');
    const databases = await this.command<PoolDatabase>('SHOW DATABASES');
    const settings = new Map((await pairs('CONFIG')).map(({ key, value }) => [key, value]));
    this.#authFile = settings.get('auth_file') ?? null;
    const isHeld = ({ name, paused, disabled }: PoolDatabase): boolean =>
      name === poolAuthDatabase
        ? Number(disabled) === 1
        : name === this.#options.database() && Number(paused) + Number(disabled) > 0;
    return {
      isPaused: !isActive || databases.some(isHeld),
      areLookupsPaused: areLookupsPaused(databases),
      databases,
      settings,
    };
  }

  async loginQueue(): Promise<LoginQueue> {
    const pools = await this.command<PoolRow>('SHOW POOLS');
    const pool = pools.find(({ database }) => database === poolAuthDatabase);
    const clients = Number(pool?.cl_waiting ?? 0);
    const all = pools.reduce((sum, one) => sum + Number(one.cl_active) + Number(one.cl_waiting), 0);
    return { clients, longestMs: 1000 * Number(pool?.maxwait ?? 0), otherClients: all - clients };
  }

  /** One query in the database of the password lookups. It is cheap, because both sessions stay open. */
  async testLookup(): Promise<Verdict> {
    const verdict = await this.#judge((login) =>
      this.#lookups.run(withKeywords(login, { dbname: poolAuthDatabase }), answerMs, (client) =>
        this.#askServer(client, pathSql, false),
      ),
    );
    if (verdict.kind !== 'full') return verdict;
    // Behind a frozen HAProxy, the waiting logins themselves fill the pool.
    const { longestMs } = await this.loginQueue().catch(() => ({ longestMs: 0 }));
    return longestMs < answerMs ? verdict : { kind: 'broken', cause: 'its logins wait for the master' };
  }

  /**
   * A new login on the master, which an open session says nothing about. PgBouncer closes a server's session whose
   * client leaves within a transaction, so the next test needs a new session too.
   */
  async testLogin(): Promise<Verdict> {
    const dbname = this.#options.database();
    const options = { applicationName, connectTimeoutMs: answerMs, adminConsole: true };
    const verdict = await this.#judge((login) =>
      withClient(withKeywords(login, { dbname }), options, (client) =>
        this.#askServer(client, `begin; ${pathSql}`, true),
      ),
    );
    if (verdict.kind !== 'broken') return verdict;
    const state = await this.state().catch(() => null);
    return state !== null && isAtLimit(state, dbname) ? { kind: 'busy' } : verdict;
  }

  /** Both tests, for an open pool. If applications use all sessions of the registry's database, the lookup decides. */
  async testPath(): Promise<Verdict> {
    const lookup = await this.testLookup();
    if (lookup.kind !== 'works') return lookup;
    const login = await this.testLogin();
    return login.kind === 'busy' ? lookup : login;
  }

  end(): void {
    this.#console.end();
    this.#lookups.end();
  }

  /** Returns why applications do not get to the master, or null. */
  async #askServer(client: pg.Client, sql: string, isLogin: boolean): Promise<string | null> {
    const results = await queryWithTimeout(client, sql, [], answerMs);
    const { isStandby, source } = [results].flat().at(-1)?.rows[0] ?? {};
    if (isStandby) return 'it leads to a standby';
    // The pool's own role has a rule above the user's rules, so its login proves nothing about those.
    return isLogin && source && (await this.#options.isRefused(source)) ? `${noRuleForPool} ${source}` : null;
  }

  #judge(test: (login: string) => Promise<string | null>): Promise<Verdict> {
    return this.#withPassword((login) => pastCachedError(() => test(login))).then(
      (cause): Verdict => (cause === null ? { kind: 'works' } : { kind: 'broken', cause }),
      (error: unknown) =>
        isFullError(error) ? { kind: 'full' } : { kind: 'broken', cause: maskedMessageOf(error) },
    );
  }

  /** A pool with a stale password accepts only that password, also on its console. */
  async #withPassword<T>(work: (login: string) => Promise<T>): Promise<T> {
    let failure: unknown = new NoPasswordError();
    const attempt = (password: string): Promise<{ value: T } | null> =>
      work(withPoolPassword(this.#conninfo, password)).then(
        (value) => ({ value }),
        (error: unknown) => {
          if (!isPasswordError(error)) throw error;
          failure = error;
          return null;
        },
      );
    const known = this.#password;
    let result = known === null ? null : await attempt(known);
    if (result !== null) return result.value;
    for (const password of new Set(await this.#options.passwords(this.#authFile))) {
      if (password === known) continue;
      this.#password = password;
      result = await attempt(password);
      if (result !== null) return result.value;
    }
    this.#password = known;
    throw failure;
  }
}
