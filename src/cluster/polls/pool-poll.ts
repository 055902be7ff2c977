/** Asks each configured PgBouncer whether it accepts admin commands, and whether it leads to the master. */

import { addressOf } from '../../core/detection/suspicion.js';
import { formatHostPort, withKeywords } from '../../core/formats/conninfo.js';
import type { Registry } from '../../core/model/types.js';
import { queryWithTimeout, withClient } from '../../postgres/client/connect.js';
import type { PoolFault } from '../../postgres/reports/worker-report.js';
import { areLookupsPaused, closureCause, type PoolDatabase } from '../../postgres/upkeep/pool-closure.js';
import {
  examineConsole,
  isStopped,
  noConsolePassword,
  show,
  targetsOfConsole,
} from '../../postgres/upkeep/pool-console.js';
import {
  fetchPoolPassword,
  isOwnPool,
  poolAuthDatabase,
  withPoolPassword,
} from '../../postgres/upkeep/pool-login.js';
import { moduleVersionSql, servesPools } from '../../postgres/upkeep/pool-module.js';
import { pastCachedError } from '../../postgres/upkeep/pool-path.js';
import { resolveAddresses } from '../../settings/hba/known-logins.js';
import type { LoadedSettings } from '../../settings/load.js';
import { loadSettings } from '../../settings/load.js';
import { type ParsedConsoles, parseConsoles } from '../../settings/pgbouncer.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { lacksPoolModule } from '../../text/pool-module-advice.js';
import { poolPathText } from '../../text/proxy-advice.js';
import { loadRequestOf } from '../connection/settings-options.js';
import { needsModule } from './pool-safety.js';
import { readFailureOf } from './read-failure.js';

export interface PoolPoll {
  readonly ok: boolean;
  readonly text: string;
  readonly isStopped?: boolean;
  /** The console's conninfo with its password, if it works. */
  readonly login?: string;
}

export function consolesOf(settings: LoadedSettings): ParsedConsoles {
  return parseConsoles(settings.values.get('pgbouncer')?.text ?? '');
}

/** `server` is the conninfo of a node, which has the password for the pools of `proxy-config`. */
export async function pollEach(conninfos: readonly string[], server: string): Promise<readonly PoolPoll[]> {
  const password = conninfos.some(isOwnPool) ? await fetchPoolPassword(server).catch(readFailureOf) : null;
  return Promise.all(
    conninfos.map(async (conninfo) => {
      const place = `PgBouncer ${formatHostPort(conninfo)}`;
      if (isOwnPool(conninfo) && password === null)
        return {
          ok: true,
          text: `${place} was not tested: only a superuser or the workers' role may read its password`,
        };
      const login = withPoolPassword(conninfo, typeof password === 'string' ? password : null);
      const problem = await examineConsole(login, 'pgkeeper');
      if (problem === null) return { ok: true, text: `${place} answers and accepts admin commands`, login };
      if (
        isOwnPool(conninfo) &&
        typeof password === 'object' &&
        password !== null &&
        problem.includes(noConsolePassword)
      ) {
        const cause = `it was not tested, because its password could not be read from the server: ${password.error}`;
        return { ok: false, text: problem.replace(noConsolePassword, () => cause), isStopped: false };
      }
      return { ok: false, text: problem, isStopped: await isStopped(login) };
    }),
  );
}

/** The master's worker pauses the pools, so the master's settings count. An invalid setting is one failed result. */
export async function pollPools(master: string): Promise<readonly PoolPoll[]> {
  const consoles = consolesOf(
    await loadSettings(loadRequestOf(master === '' ? {} : { dbname: master }, true)),
  );
  return consoles.kind === 'problem'
    ? [{ ok: false, text: `pg_keeper.pgbouncer: ${consoles.message}` }]
    : pollEach(consoles.conninfos, master);
}

const pathTimeoutMs = 4000;

/** Logs in through a pool of pgkeeper as its clients do. Returns why the node `master` does not answer there, or null. */
export async function pathProblem(
  login: string,
  database: string,
  master: string | null,
): Promise<string | null> {
  const why = await whyNoPath(login, database, master);
  return why && poolPathText(formatHostPort(login), why);
}

/** Runs a query on the server to which the pool leads. `databases` are the pool's. */
function askThroughPool<Row>(
  login: string,
  database: string,
  databases: readonly PoolDatabase[],
  sql: string,
): Promise<Row> {
  // The usual settings of a session would stay in the pool.
  const options = { applicationName: 'pgkeeper', connectTimeoutMs: pathTimeoutMs, adminConsole: true };
  const hasOwn = databases.some(({ name }) => name === poolAuthDatabase) && !areLookupsPaused(databases);
  return pastCachedError(() =>
    withClient(
      withKeywords(login, { dbname: hasOwn ? poolAuthDatabase : database }),
      options,
      async (client) => (await queryWithTimeout(client, sql, [], pathTimeoutMs)).rows[0],
    ),
  );
}

async function whyNoPath(login: string, database: string, master: string | null): Promise<string | null> {
  const sql = `select pg_is_in_recovery() as "isStandby", nullif(current_setting('pg_keeper.node_name', true), '') as name, ${moduleVersionSql} as version`;
  const databases = await show<PoolDatabase>(login, 'DATABASES');
  const cause = areLookupsPaused(databases) ? await closureCause(login) : null;
  if (cause !== null) return `it is closed to new clients until it works again: ${cause}`;
  const closed = databases.find(({ paused, disabled }) => Number(paused) || Number(disabled));
  if (closed !== undefined)
    return `its database ${closed.name} is ${Number(closed.paused) ? 'paused; RESUME it' : 'disabled; ENABLE it'}`;
  type Row = { isStandby: boolean; name: string | null; version: string | null };
  return askThroughPool<Row>(login, database, databases, sql).then(async ({ isStandby, name, version }) => {
    if (isStandby || (name ?? master) !== master) return `it leads to ${name ?? 'a standby'}`;
    // The lookup of passwords works on any server, and the clients' sessions do not.
    return !servesPools(version) && (await needsModule(login)) ? `${master} ${lacksPoolModule}` : null;
  }, maskedMessageOf);
}

/** The address from which the master sees that pool connect. Null if the pool does not reach it. */
export async function sourceOfPool(login: string, database: string): Promise<string | null> {
  const sql = 'select host(inet_client_addr()) as address';
  const databases = await show<PoolDatabase>(login, 'DATABASES');
  return askThroughPool<{ address: string | null }>(login, database, databases, sql).then(
    ({ address }) => address,
    () => null,
  );
}

/** Where a pool should lead. */
export interface PoolTarget {
  readonly registry: Registry;
  /** The registry's database. */
  readonly database: string;
  /** False if the master takes no sessions now, so that no pool can reach it. */
  readonly hasMaster: boolean;
}

/** `poll` is the result of `pollEach` for that console. Without a target, only the console is judged. */
export async function faultOfPool(
  conninfo: string,
  poll: PoolPoll,
  target: PoolTarget | null,
): Promise<PoolFault | null> {
  const [address, isOwn] = [formatHostPort(conninfo), isOwnPool(conninfo)];
  const fault = (kind: PoolFault['kind'], detail: string | null): PoolFault | null =>
    detail === null ? null : { address, kind, isOwn, detail };
  if (!poll.ok)
    return fault(poll.isStopped ? 'stopped' : 'console', poll.text.replace(`PgBouncer ${address}: `, ''));
  if (target === null || !target.hasMaster || poll.login === undefined) return null;
  return isOwn
    ? fault('path', await whyNoPath(poll.login, target.database, target.registry.master))
    : fault('standby', await standbyBehind(conninfo, target.registry));
}

/** Null if any of its databases leads to the master: the others may be meant for reads. */
async function standbyBehind(conninfo: string, { nodes, master }: Registry): Promise<string | null> {
  const placesOf = async ({ host, port }: { host: string; port: number }): Promise<readonly string[]> =>
    (await resolveAddresses(host)).flatMap((address) => (address === null ? [] : `${address} ${port}`));
  const targets = new Set((await Promise.all((await targetsOfConsole(conninfo)).map(placesOf))).flat());
  let standby: string | null = null;
  for (const { name, conninfo: registered, kind } of nodes) {
    const address = kind === 'node' ? addressOf(registered) : null;
    if (address === null || !(await placesOf(address)).some((place) => targets.has(place))) continue;
    if (name === master) return null;
    standby = name;
  }
  return standby;
}

/** The one node on the host of that pool, or null. A node may be registered by name, and its pool by address. */
export async function nodeAtPool(
  address: string,
  { nodes }: Pick<Registry, 'nodes'>,
): Promise<string | null> {
  const ofPool = await resolveAddresses(address.replace(/:\d+$/, '').replace(/^\[(.*)\]$/, '$1'));
  const found = await Promise.all(
    nodes.map(async ({ name, conninfo }) => {
      const ofNode = await resolveAddresses(addressOf(conninfo)?.host ?? '');
      return ofNode.some((one) => one !== null && ofPool.includes(one)) ? [name] : [];
    }),
  );
  const [node = null, other] = found.flat();
  return other === undefined ? node : null;
}
