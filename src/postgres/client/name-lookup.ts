/**
 * Looks up the names of servers. One silent name server makes each lookup take 5 s, which is longer than most
 * connections may take. So while a lookup is slow, the result of the previous one stands.
 */
import { ADDRCONFIG, type LookupAddress } from 'node:dns';
import { lookup } from 'node:dns/promises';
import { isIP, type LookupFunction } from 'node:net';
import { isSocketHost } from '../../core/formats/conninfo-rules.js';
import { ConnectionError } from './failure.js';
import { onTimeout } from './timeout.js';

/** How long a connection waits for a newer result. */
const freshWaitMs = 250;
/** Node.js runs two lookups at a time, so a third name waits for two timeouts of the resolver. */
const firstWaitMs = 11_000;
const slowMs = 2000;

export interface SlowLookup {
  readonly host: string;
  readonly ms: number;
}

/** `addresses` is null if the lookup has failed. */
const results = new Map<string, { readonly addresses: LookupAddress[] | null; readonly ms: number }>();
const running = new Map<string, Promise<LookupAddress[]>>();

/** A lookup cannot be cancelled, so all connections to a name share one. */
function sharedLookup(host: string): Promise<LookupAddress[]> {
  const shared = running.get(host);
  if (shared !== undefined) return shared;
  const began = performance.now();
  const finish = (addresses: LookupAddress[] | null): void => {
    results.set(host, { addresses, ms: performance.now() - began });
    running.delete(host);
  };
  const started = lookup(host, { all: true, hints: ADDRCONFIG });
  started.then(finish, () => finish(null));
  running.set(host, started);
  return started;
}

/** Null after the timeout. */
function lookUpWithin(host: string, timeoutMs: number): Promise<LookupAddress[] | null> {
  return new Promise((resolve, reject) => {
    const cancel = onTimeout(timeoutMs, () => resolve(null));
    sharedLookup(host).finally(cancel).then(resolve, reject);
  });
}

export function isName(host: string): boolean {
  return !isSocketHost(host) && isIP(host) === 0;
}

export function lookupTimeout(host: string, timeoutMs: number): ConnectionError {
  const text = `timeout: the lookup of ${host} got no answer in ${Math.round(timeoutMs)} ms`;
  return new ConnectionError('timeout', text, 'lookup');
}

/** Call it before a connection's timeout begins. Only the first lookup of a name may take longer than that timeout. */
export async function awaitAddress(host: string, timeoutMs: number): Promise<void> {
  const last = results.get(host);
  if (last?.addresses) return;
  const waitMs = last === undefined ? Math.max(timeoutMs, firstWaitMs) : timeoutMs;
  if ((await lookUpWithin(host, waitMs)) !== null) return;
  if (!results.has(host)) results.set(host, { addresses: null, ms: waitMs });
  throw lookupTimeout(host, waitMs);
}

async function addressesOf(host: string): Promise<LookupAddress[]> {
  const last = results.get(host);
  if (!last?.addresses) return sharedLookup(host);
  return (await lookUpWithin(host, last.ms > freshWaitMs ? 0 : freshWaitMs)) ?? last.addresses;
}

/** For the option `lookup` of a socket. */
export const lookUpServer: LookupFunction = (host, { all }, done) => {
  addressesOf(host).then(
    (addresses) =>
      all ? done(null, addresses) : done(null, addresses[0]?.address ?? '', addresses[0]?.family),
    (error: NodeJS.ErrnoException) => done(error, []),
  );
};

/** Waits for the running lookups of these hosts. Returns one that has succeeded only after seconds. */
export async function findSlowLookup(hosts: readonly string[]): Promise<SlowLookup | undefined> {
  await Promise.allSettled(hosts.map((host) => running.get(host)));
  for (const host of hosts) {
    const last = results.get(host);
    if (last?.addresses && last.ms >= slowMs) return { host, ms: Math.round(last.ms) };
  }
  return undefined;
}
