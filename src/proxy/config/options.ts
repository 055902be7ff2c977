/** The options of `pgkeeper proxy-config`, and their checks. */

import { isIP } from 'node:net';
import { resolve } from 'node:path';
import type { ConnectionOptions } from '../../cluster/connection/connection-options.js';
import type { Account } from '../../process/accounts.js';
import { wrongUsage } from '../../terminal/exit-codes.js';
import { parseDuration } from '../../text/duration.js';
import { parseSize } from '../../text/setting-values.js';
import { type HaproxyPlan, haproxySections } from '../files/haproxy-cfg.js';
import { settingLines } from '../files/pool-settings.js';

export interface ProxyOptions extends ConnectionOptions {
  readonly out?: string;
  readonly bind: string;
  readonly writePort: string;
  readonly readPort: string;
  readonly checkInterval: string;
  readonly tcpTimeout?: string;
  readonly maxLag?: string;
  readonly balance?: string;
  readonly dns?: boolean;
  readonly replicas?: boolean;
  readonly haproxy?: readonly string[];
  readonly set?: readonly string[];
  readonly unset?: readonly string[];
  readonly renewPools?: boolean;
  readonly pooler?: boolean;
  readonly poolPort: string;
  readonly tlsCert?: string;
  readonly tlsKey?: string;
  readonly apply?: boolean;
  readonly install?: boolean;
  readonly restart?: boolean;
  readonly dryRun?: boolean;
  readonly removePool?: string;
  readonly timeout: string;
  readonly json?: boolean;
  /** The user whose login root takes (root-login.ts). */
  readonly actsAs?: Account;
}

export const defaultProxyOptions = {
  bind: '127.0.0.1',
  writePort: '5000',
  readPort: '5001',
  poolPort: '6432',
  checkInterval: '100ms',
} as const;

type Tuning = Pick<HaproxyPlan, 'tcpTimeoutMs' | 'maxLagBytes' | 'balance' | 'lines'>;

export interface ProxyRequest extends Tuning {
  readonly folder: string;
  /** Undefined decides for each host name. */
  readonly usesDns: boolean | undefined;
  readonly withReplicas: boolean;
  /** Lines for pgbouncer.ini. */
  readonly poolLines: readonly string[];
  /** An address or a host name. Null = every address. */
  readonly bind: string | null;
  readonly writePort: number;
  readonly readPort: number;
  /** Null = no pool. */
  readonly poolPort: number | null;
  readonly checkMs: number;
  readonly certificate: { readonly certFile: string; readonly keyFile: string } | null;
  /** With --apply or --install. */
  readonly changesCluster: boolean;
}

/** Both programs read such a host as one word. */
export const isPlainHost = (host: string): boolean => isIP(host) !== 0 || /^\w[\w.-]*$/.test(host);

export function portOf(flag: string, text: string): number {
  if (!/^\d+$/.test(text) || Number(text) < 1 || Number(text) > 65_535)
    throw wrongUsage(`${flag}: "${text}" is no port; give a number from 1 to 65535`);
  return Number(text);
}

/** pgbouncer.ini has no way to quote a value. */
function pathOf(flag: string, text: string): string {
  const path = resolve(text);
  if (text === '' || /\p{Cc}|\s$/u.test(path))
    throw wrongUsage(`${flag}: give a path without control characters, and without a space at its end`);
  return path;
}

export function folderOf({ out }: ProxyOptions): string {
  if (out === undefined)
    throw wrongUsage('name the directory for the files: --out DIRECTORY', [
      'Or give --install, which also runs the programs on this host.',
    ]);
  return pathOf('--out', out);
}

function tuningOf({
  tcpTimeout = '15s',
  maxLag = 'off',
  balance,
  haproxy: lines = [],
}: ProxyOptions): Tuning {
  const timeout = parseDuration(tcpTimeout);
  if (timeout.kind === 'problem' || timeout.ms > 86_400_000)
    throw wrongUsage('--tcp-timeout: give a duration of up to a day');
  const maxLagBytes = maxLag === 'off' ? undefined : parseSize(maxLag);
  if (maxLagBytes === null) throw wrongUsage('--max-lag: give a size such as 16MB, or off');
  const form = new RegExp(`^(${haproxySections.join('|')}): *\\w\\P{Cc}*$`, 'u');
  if (!lines.every((line) => form.test(line)))
    throw wrongUsage("--haproxy takes SECTION:LINE, such as 'read: maxconn 500'", [
      `The sections are ${haproxySections.join(', ')}.`,
    ]);
  return { tcpTimeoutMs: timeout.ms, maxLagBytes, balance, lines };
}

export function requestOf(options: ProxyOptions): ProxyRequest {
  const { pooler, tlsCert, tlsKey } = options;
  const bind = options.bind.replace(/^\[(.*)\]$/, '$1');
  if (bind !== '*' && !isPlainHost(bind))
    throw wrongUsage(
      `--bind: "${options.bind}" is no address; give one address or host name without a port, or *`,
    );
  if (bind === '::') throw wrongUsage('--bind: give one IPv6 address, or * for every IPv4 address');
  const writePort = portOf('--write-port', options.writePort);
  const readPort = portOf('--read-port', options.readPort);
  const poolPort = portOf('--pool-port', options.poolPort);
  if (writePort === readPort || (pooler === true && [writePort, readPort].includes(poolPort)))
    throw wrongUsage('the ports for writes, for reads and for the pool must differ');
  const interval = parseDuration(options.checkInterval);
  if (interval.kind === 'problem' || interval.ms < 20 || interval.ms > 5000)
    throw wrongUsage('--check-interval: give a duration from 20ms to 5s');
  if ((tlsCert === undefined) !== (tlsKey === undefined) || (tlsCert !== undefined && pooler !== true))
    throw wrongUsage('give --tls-cert and --tls-key together, and with --pooler');
  return {
    ...tuningOf(options),
    usesDns: options.dns,
    withReplicas: options.replicas === true,
    poolLines: settingLines(options.set ?? []),
    folder: folderOf(options),
    bind: ['*', '0.0.0.0'].includes(bind) ? null : bind,
    writePort,
    readPort,
    poolPort: pooler === true ? poolPort : null,
    checkMs: Math.round(interval.ms),
    changesCluster: options.apply === true || options.install === true,
    certificate:
      tlsCert === undefined || tlsKey === undefined
        ? null
        : { certFile: pathOf('--tls-cert', tlsCert), keyFile: pathOf('--tls-key', tlsKey) },
  };
}
