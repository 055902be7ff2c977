/** The options of `pgkeeper run-pool`, and the files of PgBouncer that follow from them. */

import { join, resolve } from 'node:path';
import { type PoolTls, pgbouncerIni } from '../../proxy/files/pgbouncer-ini.js';
import { limitLines, poolEntryHost } from '../../proxy/files/pool-limits.js';
import { safeSettings } from '../../proxy/files/pool-safety.js';
import { settingLines } from '../../proxy/files/pool-settings.js';
import { parseListenAddress } from '../../settings/http.js';
import { wrongUsage } from '../../terminal/exit-codes.js';
import { type Peer, parsePeers } from '../peer-list.js';

export interface PoolFlags {
  readonly target: string;
  readonly listen: string;
  readonly passwordFile: string;
  readonly tlsCert?: string;
  readonly tlsKey?: string;
  readonly tlsNames?: string;
  readonly serverCaFile?: string;
  readonly requireTls?: boolean;
  readonly sessions?: string;
  readonly set?: readonly string[];
}

/** The HAProxy of the image waits 30 s for a master, as it does for this T. */
const failoverMs = 15_000;

export const userlistIn = (folder: string): string => join(folder, 'userlist.txt');

export function tlsOf({ tlsCert, tlsKey, serverCaFile, requireTls = false }: PoolFlags): PoolTls | null {
  if (tlsCert !== undefined && tlsKey !== undefined)
    return {
      isRequired: requireTls,
      certFile: resolve(tlsCert),
      keyFile: resolve(tlsKey),
      serverCaFile: serverCaFile === undefined ? null : resolve(serverCaFile),
    };
  if (requireTls || (tlsCert ?? tlsKey ?? serverCaFile) !== undefined)
    throw wrongUsage('TLS needs both --tls-cert and --tls-key');
  return null;
}

export function listenerOf(flags: PoolFlags): Peer {
  const listen = parseListenAddress(flags.listen);
  if (listen === null) throw wrongUsage(`--listen "${flags.listen}": give ADDRESS:PORT`);
  return { host: listen.host ?? '*', port: listen.port };
}

/** Null if HAProxy does not limit the pool's sessions. */
function sessionsOf({ sessions }: PoolFlags): number | null {
  if (sessions === undefined) return null;
  if (!/^[1-9]\d*$/.test(sessions) || Number(sessions) < 2)
    throw wrongUsage(`--sessions or POOL_SESSIONS is "${sessions}": give a whole number, 2 or more`);
  return Number(sessions);
}

export function targetOf(flags: PoolFlags): Peer {
  const [target, ...more] = parsePeers(flags.target, '--target');
  if (target === undefined || more.length > 0)
    throw wrongUsage("--target takes one address: HAProxy's write port");
  return target;
}

/** In pgbouncer.ini, the last line for a name counts. */
export function formatIni(flags: PoolFlags, folder: string, tls = tlsOf(flags)): string {
  const target = targetOf(flags);
  const sessions = sessionsOf(flags);
  const { tracked, lines } = safeSettings(settingLines(flags.set ?? []));
  const ini = pgbouncerIni({
    heading: ['Written by "pgkeeper run-pool" at each start.'],
    listen: listenerOf(flags),
    target,
    ...(sessions !== null && { entryHost: poolEntryHost }),
    database: 'postgres',
    userlistFile: userlistIn(folder),
    takesMd5: false,
    tls,
    tracked,
    failoverMs,
  });
  const limits = sessions === null ? '' : limitLines(sessions, failoverMs);
  return [ini, '\n', limits, ...lines].join('');
}
