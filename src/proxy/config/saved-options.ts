/** The file in which the folder of `proxy-config` remembers the operator's options. */

import { join } from 'node:path';
import { poolAuthQuery } from '../../postgres/upkeep/pool-login.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { refused, wrongUsage } from '../../terminal/exit-codes.js';
import { printStderr } from '../../terminal/output.js';
import { withoutByteOrderMark } from '../../text/byte-order-mark.js';
import { messageOf } from '../../text/error-text.js';
import { savedFileName } from '../files/managed.js';
import { settingLines } from '../files/pool-settings.js';
import type { ProxyOptions } from './options.js';

const remembered = [
  'bind',
  'writePort',
  'readPort',
  'poolPort',
  'checkInterval',
  'tcpTimeout',
  'maxLag',
  'balance',
  'replicas',
  'dns',
  'pooler',
] as const;

/** What --install remembers. */
export interface Installation {
  /** The bind address is that of this host's node, and changes with it. */
  readonly followsNode: boolean;
  /** Where this host's pool is or was registered, as HOST:PORT. */
  readonly pools: readonly string[];
  /** For each program, the hash of the files with which it has passed the last test. */
  readonly loaded: Readonly<Record<string, string>>;
  /** The data directory of the worker that keeps the proxies current. Missing if they are manual. */
  readonly managedBy?: string;
  /** With `managedBy`: the program of HAProxy's unit, which validates the worker's files. */
  readonly haproxyProgram?: string;
}

export interface Saved {
  readonly options: Partial<Pick<ProxyOptions, (typeof remembered)[number] | 'set' | 'haproxy'>>;
  /** The SHA-256 of each file as it was written, which reveals an edit. */
  readonly hashes: Readonly<Record<string, string>>;
  /** The hashes of earlier versions. An installed copy may still be one of them. */
  readonly formerHashes: readonly string[];
  readonly installation: Installation | null;
}

export function readSaved(folder: string): Saved {
  const path = join(folder, savedFileName);
  const text = withoutByteOrderMark(readFileOrEmpty(path));
  if (text === '') return fromOldFiles(folder);
  try {
    const { options, hashes, formerHashes = [], installation = null } = JSON.parse(text);
    return {
      options: { ...options },
      hashes: { ...hashes },
      formerHashes: [...formerHashes],
      installation,
    };
  } catch (error) {
    throw refused(`${path} is damaged: ${messageOf(error)}`, [
      'Correct it, or remove it and give the options again.',
    ]);
  }
}

export const formatSaved = (saved: Saved): string => `${JSON.stringify(saved, null, 2)}\n`;

/** Release 0.5.0 saved no options. */
function fromOldFiles(folder: string): Saved {
  const [cfg, ini] = [
    readFileOrEmpty(join(folder, 'haproxy.cfg')),
    readFileOrEmpty(join(folder, 'pgbouncer.ini')),
  ];
  const [, bind, writePort] = /^listen write\s+bind (\S*):(\d+)/m.exec(cfg) ?? [];
  const found = {
    bind: bind === '' ? '*' : bind,
    writePort,
    readPort: /^listen read\s+bind \S*:(\d+)/m.exec(cfg)?.[1],
    checkInterval: /^ *timeout connect (\d+ms)/m.exec(cfg)?.[1],
    maxLag: /HEAD \/replica\?lag=(\w+)/.exec(cfg)?.[1],
    poolPort: /^listen_port = (\d+)/m.exec(ini)?.[1],
    pooler: ini.includes(poolAuthQuery),
  };
  return {
    options: Object.fromEntries(Object.entries(found).filter(([, value]) => value)),
    hashes: {},
    formerHashes: [],
    installation: null,
  };
}

/** A given option replaces the saved one. --set and --haproxy add to theirs. */
export function withGiven(saved: Saved, given: ProxyOptions, isGiven: (name: string) => boolean): Saved {
  const { set = [], haproxy = [] } = saved.options;
  const { unset = [] } = given;
  const settings = new Map(
    settingLines([...set, ...(given.set ?? [])]).map((line) => [line.split(' ')[0], line.trim()]),
  );
  const lines = new Set([...haproxy, ...(given.haproxy ?? [])].map(spaced));
  for (const name of unset)
    if (!settings.delete(name.toLowerCase()) && !lines.delete(spaced(name)))
      printStderr(`note: "${name}" was not set`);
  const values = remembered.map((name) => [
    name,
    isGiven(name) ? given[name] : (saved.options[name] ?? given[name]),
  ]);
  const options = { ...Object.fromEntries(values), set: [...settings.values()], haproxy: [...lines] };
  if (given.set !== undefined && options.pooler !== true)
    throw wrongUsage('--set is for PgBouncer, so it needs --pooler');
  const installation = saved.installation && {
    ...saved.installation,
    followsNode: saved.installation.followsNode && !isGiven('bind'),
  };
  return { ...saved, options, installation };
}

const spaced = (line: string): string => line.trim().replace(/: */, ': ');
