/** Makes the files of managed proxies that follow from the cluster. `--install` and the worker get the same text. Pure. */

import { proxyMark } from '../../../process/systemd/proxy-units.js';
import { poolKeepaliveLines } from '../../../settings/keepalives.js';
import { requiresTls } from '../../files/client-rules.js';
import { haproxyCfg } from '../../files/haproxy-cfg.js';
import { checksumOf } from '../../files/haproxy-control.js';
import { workerFiles } from '../../files/managed.js';
import { poolAccessOf } from '../../files/pool-access.js';
import { entryLine, limitLines, poolEntryHost, sessionsPerPool } from '../../files/pool-limits.js';
import type { Inspection } from '../inspect.js';
import type { ProxyRequest } from '../options.js';

export const includeLine = `%include ${workerFiles.poolSettings}\n`;

export interface ManagedFiles {
  /** By path. */
  readonly texts: ReadonlyMap<string, string>;
  /** A running HAProxy shows this once it has loaded the file. */
  readonly description: string;
}

export interface PoolFacts {
  /** The pools that share max_connections. */
  readonly pools: number;
  /** The certificates with which the pool verifies the servers. Empty if it does not verify them. */
  readonly serverCa: string;
}

const heading = (reader: string): readonly string[] => [
  `${proxyMark}. ${reader}`,
  'The worker keeps that file current, and undoes edits. Give your own options to pgkeeper proxy-config --install.',
];

export function managedFiles(request: ProxyRequest, found: Inspection, pool: PoolFacts): ManagedFiles {
  const { bind, writePort, poolPort, lines = [] } = request;
  const { nodes, failoverMs, dnsNames } = found;
  const poolSessions = sessionsPerPool(found.capacity, pool.pools);
  const poolEntry = entryLine(poolEntryHost, writePort, poolSessions);
  const cfgWith = (more: readonly string[]): string =>
    haproxyCfg({
      ...request,
      bind: bind ?? '',
      heading: heading(`HAProxy reads ${workerFiles.haproxy}.`),
      nodes,
      failoverMs,
      dnsNames,
      isUnprivileged: true,
      lines: [...(poolPort === null ? [] : [poolEntry]), ...lines, ...more],
    });
  const description = `pgkeeper ${checksumOf(cfgWith([]))}`;
  const texts = new Map([
    [workerFiles.nodes, `${JSON.stringify(nodes, null, 2)}\n`],
    [workerFiles.haproxy, cfgWith([`global: description ${description}`])],
    ...(poolPort === null ? [] : poolFiles(found, pool, poolSessions)),
  ]);
  return { texts, description };
}

function poolFiles(
  { facts, failoverMs }: Inspection,
  { serverCa }: PoolFacts,
  sessions: number,
): readonly (readonly [string, string])[] {
  const { authType, tlsMode, rules } = poolAccessOf(facts);
  const comment = (sign: string, path: string): string =>
    heading(`PgBouncer reads ${path}.`)
      .map((line) => `${sign} ${line}\n`)
      .join('');
  const verifiesServers = serverCa !== '';
  const verification = `verify-ca\nserver_tls_ca_file = ${workerFiles.serverCa}`;
  const settings = `auth_type = ${authType}
auth_hba_file = ${workerFiles.poolRules}
client_tls_sslmode = ${tlsMode}
server_tls_sslmode = ${verifiesServers ? verification : requiresTls(facts) ? 'require' : 'prefer'}
${poolKeepaliveLines}
`;
  const checksum = checksumOf(settings + limitLines(sessions, failoverMs) + rules.join() + serverCa);
  const limits = limitLines(sessions, failoverMs, checksum);
  return [
    ...(verifiesServers ? [[workerFiles.serverCa, `${serverCa}\n`] as const] : []),
    [workerFiles.poolRules, comment('#', workerFiles.poolRules) + rules.map((line) => `${line}\n`).join('')],
    [workerFiles.poolSettings, comment(';', workerFiles.poolSettings) + settings + limits],
  ];
}

/** pgbouncer.ini as PgBouncer reads it. */
export function withIncluded(ini: string, files: ManagedFiles | null): string {
  return ini.replace(includeLine, () => files?.texts.get(workerFiles.poolSettings) ?? includeLine);
}
