/**
 * The options that `join` takes over from the master's proxies. The server's user can forge the answer, and root acts on
 * it. So only numbers and switches are taken, and the other options are named.
 */

import { join } from 'node:path';
import type { Session } from '../../cluster/connection/session.js';
import { queryRows } from '../../postgres/registry/cluster-settings.js';
import { haproxyService, installedProxyFolder } from '../../process/systemd/proxy-units.js';
import { savedFileName } from '../files/managed.js';
import { settingLines } from '../files/pool-settings.js';
import { lowestUnprivilegedPort } from './managed/manager.js';
import type { Saved } from './saved-options.js';

export interface TakenOptions {
  readonly options: Saved['options'];
  /** The flags that the master's host has too, and that only root may give here. */
  readonly others: readonly string[];
}

const isPort = (value: unknown): boolean =>
  typeof value === 'string' &&
  /^\d{4,5}$/.test(value) &&
  Number(value) >= lowestUnprivilegedPort &&
  Number(value) <= 65_535;
const matching =
  (pattern: RegExp) =>
  (value: unknown): boolean =>
    typeof value === 'string' && pattern.test(value);
const isQuantity = matching(/^(\d{1,12}(\.\d{1,3})? ?[a-z]{0,3}|off)$/i);
const isSwitch = (value: unknown): boolean => typeof value === 'boolean';

const takenIf: Readonly<Record<string, (value: unknown) => boolean>> = {
  writePort: isPort,
  readPort: isPort,
  poolPort: isPort,
  checkInterval: isQuantity,
  tcpTimeout: isQuantity,
  maxLag: isQuantity,
  balance: matching(/^(leastconn|source)$/),
  replicas: isSwitch,
  dns: isSwitch,
};

/** A number must not become the name of a file or a user. */
const isNumberSetting = (line: unknown): boolean => {
  if (!matching(/^(?!\w*(file|dir|user|socket))[a-z_]{1,40} = \d{1,12}(\.\d{1,6})?$/)(line)) return false;
  try {
    return settingLines([String(line)]).length === 1;
  } catch {
    return false;
  }
};

/** `text` is the master's proxy-config.json. Pure. */
export function takenOptions(text: string): TakenOptions {
  let saved: { options?: Record<string, unknown>; installation?: { followsNode?: unknown } } | null;
  try {
    saved = JSON.parse(text);
  } catch {
    saved = null;
  }
  const given = (name: string): unknown => saved?.options?.[name] ?? undefined;
  const listOf = (name: string): readonly unknown[] => [given(name) ?? []].flat();
  const present = Object.keys(takenIf).filter((name) => given(name) !== undefined);
  const taken = present.filter((name) => takenIf[name]?.(given(name)));
  const set = listOf('set').filter(isNumberSetting).map(String);
  const flagOf = (name: string): string => `--${name.replace(/[A-Z]/g, (one) => `-${one.toLowerCase()}`)}`;
  return {
    options: { ...Object.fromEntries(taken.map((name) => [name, given(name)])), set },
    others: [
      ...present.filter((name) => !taken.includes(name)).map(flagOf),
      ...(saved?.installation?.followsNode === false ? ['--bind'] : []),
      ...(listOf('set').length > set.length ? ['--set'] : []),
      ...(listOf('haproxy').length > 0 ? ['--haproxy'] : []),
    ],
  };
}

const maxFileBytes = 65_536;

/** Takes nothing if the master's host has no proxies. Null if the workers' role may not read the files there. */
export async function readMasterOptions({ client }: Session): Promise<TakenOptions | null> {
  const read = async (path: string): Promise<string> => {
    const sql = 'select pg_read_binary_file($1, 0, $2, true) as bytes';
    return (
      (await queryRows<{ bytes: Buffer | null }>(client, sql, [path, maxFileBytes]))[0]?.bytes?.toString() ??
      ''
    );
  };
  try {
    const dropIn = await read(haproxyService.dropIn);
    const folder = installedProxyFolder(() => dropIn);
    const { options, others } = takenOptions(await read(join(folder, savedFileName)));
    const certificate = (await read(join(folder, 'pool.crt'))).replace(/-----.*|\s/g, '');
    const isOwn = certificate !== '' && !Buffer.from(certificate, 'base64').includes('pgkeeper-pool');
    return { options, others: [...others, ...(isOwn ? ['--tls-cert', '--tls-key'] : [])] };
  } catch {
    return null;
  }
}
