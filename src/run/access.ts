/**
 * --access: whether a node demands TLS, and from where it admits the superuser and the workers' role. The choice is a
 * file in the data directory, so a copy and a restore inherit it. A node without that file stays as it is.
 */
import { lookup } from 'node:dns/promises';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { keywordOf } from '../core/formats/conninfo.js';
import { isOwnAddress } from '../host/machine/address.js';
import { editFile, fileText } from '../host/machine/marked-block.js';
import { workerRole } from '../host/machine/password.js';
import { isRunning } from '../host/node/local-server.js';
import { replaceFile } from '../process/files/durable.js';
import { knownNodes } from '../process/known-nodes.js';
import { accessFileName } from '../process/platform.js';
import { readFileOrEmpty } from '../process/read-file-or-empty.js';
import { reloadBySignal } from '../process/reload.js';
import { type WorkerSources, withWorkerLimits } from '../settings/hba/access-rules.js';
import { networkOf } from '../settings/hba/pool-rules.js';
import type { Run } from './context.js';
import type { Access, RunOptions } from './options.js';
import { reasonOf } from './tasks.js';

/** A replaced container has a new address, and its server needs longer than this to start. */
const everyMs = 1000;

/** Null for a cluster from before release 0.10.0 that was never given the option. */
export function accessOf(folder: string, { access }: RunOptions): Access | null {
  const stored = readFileOrEmpty(join(folder, accessFileName)).trim();
  return access ?? (stored === '' ? null : stored === 'open' ? 'open' : 'restricted');
}

export function storeAccess(folder: string, access: Access | null): void {
  const [path, text] = [join(folder, accessFileName), `${access}\n`];
  if (access !== null && readFileOrEmpty(path) !== text) replaceFile(path, text);
}

async function addressesOf(host: string): Promise<readonly string[]> {
  const found = await lookup(host, { all: true }).catch(() => []);
  return found.map(({ address }) => address.replace(/%.*/, ''));
}

/** A failure of DNS must lock no node out. So a peer keeps its last addresses in `known`, and a proxy does not. */
export async function workerSources(
  {
    dataDirectory,
    peers,
    self,
    proxies,
    givenNetworks,
  }: Pick<RunOptions, 'dataDirectory' | 'peers' | 'self' | 'proxies' | 'givenNetworks'>,
  known: Map<string, readonly string[]>,
): Promise<WorkerSources | null> {
  if (proxies.length > 0)
    return { allBut: (await Promise.all(proxies.map(addressesOf))).flat().map(networkOf) };
  const registered = knownNodes(dataDirectory).flatMap(({ conninfo, replicationHost }) =>
    [keywordOf(conninfo, 'host') ?? [], replicationHost ?? []].flat(),
  );
  const hosts = [...new Set([...peers.map(({ host }) => host), ...registered])];
  const found = await Promise.all(hosts.map(addressesOf));
  for (const [i, host] of hosts.entries()) if (found[i]?.length) known.set(host, found[i]);
  // Behind a published port or a Service, a node connects from another address than the one at which it is reached.
  const isDirect = (await Promise.all((known.get(self.host) ?? []).map(isOwnAddress))).includes(true);
  if (!isDirect && givenNetworks.length === 0) return null;
  return { only: [...givenNetworks, ...hosts.flatMap((host) => known.get(host) ?? []).map(networkOf)] };
}

/**
 * Keeps the rules for the workers' role in step with the addresses, until `ended` is aborted. It also runs while the
 * node starts, because two starting nodes may wait for each other. Never rejects.
 */
export async function followAddresses({ options, logger }: Run, ended: AbortSignal): Promise<void> {
  const { dataDirectory } = options;
  const file = join(dataDirectory, 'pg_hba.conf');
  const known = new Map<string, readonly string[]>();
  const round = async (): Promise<void> => {
    const isRestricted = accessOf(dataDirectory, options) === 'restricted';
    const sources = isRestricted ? await workerSources(options, known) : null;
    // A copy or a rewind may be writing the files of a stopped server.
    if (ended.aborted || !isRunning(dataDirectory)) return;
    const edit = (text: string): string => withWorkerLimits(text, workerRole, sources);
    const before = fileText(file);
    if (before === '' || edit(before) === before) return;
    editFile(file, edit);
    await reloadBySignal(dataDirectory);
  };
  for (let logged = ''; !ended.aborted; await delay(everyMs, null, { ref: false })) {
    const reason = await round().then(() => '', reasonOf);
    if (reason !== '' && reason !== logged)
      logger.warn(`could not write the addresses of the peers into pg_hba.conf: ${reason}`);
    logged = reason;
  }
}
