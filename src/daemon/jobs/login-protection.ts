/**
 * On the master: writes the strongest demand that all workers' trial logins have met into the registered conninfos.
 * Whoever gets a server's address later then gets no password. Every worker must report, so none of them is older
 * than the demands.
 */
import type pg from 'pg';
import { type Demand, demands, withDemand } from '../../core/formats/login-demands.js';
import { serverMajorSql } from '../../core/formats/postgres-versions.js';
import type { Registry } from '../../core/model/types.js';
import { queryWithTimeout, withClient } from '../../postgres/client/connect.js';
import { wholeConninfo } from '../../postgres/client/node-address.js';
import { compareMinor } from '../../postgres/registry/schema-version.js';
import {
  allServers,
  type LoginProofs,
  protectedConninfo,
  type ServerProofs,
  serverProofs,
} from '../../postgres/reports/login-proofs.js';
import { fetchWorkerReport } from '../../postgres/reports/worker-report.js';

const timeoutMs = 10_000;
const session = { applicationName: 'pgkeeper trial', connectTimeoutMs: timeoutMs } as const;
const tables = ['node_info', 'witness_info', 'replica_info'];
const storedSql = tables
  .map((table) => `select '${table}' as "table", name, conninfo from pgkeeper.${table}`)
  .join(' union all ');

const updateSql = `with changes as (select * from json_to_recordset($1) c ("table" text, name text, conninfo text, next text)),
  ${tables
    .map(
      (table) => `changed_${table} as (update pgkeeper.${table} t set conninfo = c.next from changes c
    where c."table" = '${table}' and c.name = t.name and c.conninfo = t.conninfo)`,
    )
    .join(', ')} select`;

interface Stored {
  readonly table: string;
  readonly name: string;
  readonly conninfo: string;
}

export const mayBeStrengthened = (registry: Registry, demand: Demand = demands.binding): boolean =>
  allServers(registry).some(({ conninfo }) => withDemand(conninfo, demand) !== conninfo);

/** Returns true if another worker's next trial may allow more. */
export async function protectLogins(
  registry: Registry,
  own: LoginProofs,
  ownConninfo: string,
): Promise<boolean> {
  const strongest = Math.max(demands.nothing, ...(own.proofs.match(/\d/g) ?? []).map(Number)) as Demand;
  if (!mayBeStrengthened(registry, strongest)) return false;
  const others = allServers(registry).filter(
    ({ name, kind }) => kind !== 'witness' && name !== registry.master,
  );
  const fetched = await Promise.all(
    others.map(({ conninfo }) => fetchWorkerReport(conninfo).catch(() => null)),
  );
  const reports = new Map(others.map(({ name }, i) => [name, fetched[i]?.loginProofs]));
  const all = serverProofs(registry, (name) => (name === registry.master ? own : reports.get(name)));
  const proven = all.filter(({ awaited, hasPassword }) => awaited.length === 0 && hasPassword);
  if (proven.some(({ server, met }) => withDemand(server.conninfo, met) !== server.conninfo))
    await withClient(ownConninfo, session, (client) => protect(client, proven, registry.master));
  return all.some(({ awaited, met }) => awaited.length > 0 || met < strongest);
}

async function protect(
  client: pg.Client,
  proven: readonly ServerProofs[],
  master: string | null,
): Promise<void> {
  const rowsOf = async (sql: string, ...values: readonly string[]) =>
    (await queryWithTimeout(client, sql, values, timeoutMs)).rows;
  const [{ release, major }] = await rowsOf(
    `select pgkeeper.version() as release, ${serverMajorSql} as major`,
  );
  // Older SQL objects would hand the demands to a libpq, or to a socket, that cannot meet them.
  if (compareMinor(release, '0.10.0') < 0) return;
  const changes: (Stored & { readonly next: string })[] = [];
  for (const row of (await rowsOf(storedSql)) as readonly Stored[]) {
    // An operator may have changed the row since the trial.
    const found = proven.find(
      ({ server }) => server.name === row.name && server.conninfo === wholeConninfo(row.conninfo),
    );
    const next = found === undefined ? row.conninfo : protectedConninfo(row.conninfo, found.met, major);
    // No node's trial goes to a read replica. A node need not reach its own address.
    if (next !== row.conninfo && (row.name === master || (await works(next)))) changes.push({ ...row, next });
  }
  if (changes.length === 0) return;
  // A statement that waits for a standby may be logged as slow, with the passwords in its parameter.
  await rowsOf('set synchronous_commit = local');
  await rowsOf(updateSql, JSON.stringify(changes));
}

const works = (conninfo: string): Promise<boolean> =>
  withClient(conninfo, { ...session, isLoginOnly: true }, async () => true).catch(() => false);
