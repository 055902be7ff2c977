/**
 * The places and the formats of managed proxies: an HAProxy and a PgBouncer whose files the local worker keeps current.
 * Root owns the options, and the worker owns the files that follow from the cluster.
 */
import { join } from 'node:path';
import { managedProxyFolder } from '../../process/systemd/proxy-units.js';

/** The server's user writes these files. Root never parses them, and writes them only with that user's rights. */
export const workerFolder = join(managedProxyFolder, 'worker');
/** Only the server's user and HAProxy's group may enter it. */
export const controlFolder = join(managedProxyFolder, 'control');
export const controlSocket = join(controlFolder, 'haproxy.sock');

export const workerFiles = {
  haproxy: join(workerFolder, 'haproxy.cfg'),
  poolSettings: join(workerFolder, 'pool-settings.ini'),
  poolRules: join(workerFolder, 'pool-rules.conf'),
  serverCa: join(workerFolder, 'servers.crt'),
  nodes: join(workerFolder, 'nodes.json'),
} as const;

/** `settings` are those of a running PgBouncer, or of its file. */
export const isManagedPool = (settings: ReadonlyMap<string, string>): boolean =>
  settings.get('auth_hba_file') === workerFiles.poolRules;

/** The file in which the folder of `proxy-config` remembers the operator's options. */
export const savedFileName = 'proxy-config.json';

/** What root has recorded about its installation. Null if there is none, or if the file is damaged. */
function installationIn(savedText: string): { readonly managedBy?: string; readonly loaded?: object } | null {
  try {
    return JSON.parse(savedText).installation ?? null;
  } catch {
    return null;
  }
}

/** The data directory of the worker that manages the proxies. Null if they are manual, or if the file is damaged. */
export const managerIn = (savedText: string): string | null => installationIn(savedText)?.managedBy ?? null;

/** Whether root's saved options record a running PgBouncer. */
export const hasPoolIn = (savedText: string): boolean =>
  Object.hasOwn(installationIn(savedText)?.loaded ?? {}, 'pgbouncer');

/** The worker passes it to `update-proxies` as JSON in this variable, because a conninfo may have a password. */
export const requestVariable = 'PROXY_UPDATE_OF_PGKEEPER_WORKER';

export interface UpdateRequest {
  /** Of the master. */
  readonly conninfo: string;
  readonly dataDirectory: string;
}

/** The output of `update-proxies`. `postponed`: it would not be safe now, as during a switchover. */
export type UpdateResult =
  | { readonly state: 'current'; readonly changes: readonly string[] }
  | { readonly state: 'postponed' | 'failed'; readonly why: string };
