/** What the cluster still needs for a proxy: the changes of --apply, and those that are left to the operator. */

import { formatHostPort } from '../../core/formats/conninfo.js';
import { isOwnPool, poolRole } from '../../postgres/upkeep/pool-login.js';
import { withPoolMark } from '../../settings/hba/pool-rules.js';
import { splitConsoles } from '../../settings/pgbouncer.js';
import { missingClientRules, missingPoolRules } from '../files/client-rules.js';
import { type ClusterChanges, consoleAt } from './changes.js';
import type { Written } from './files.js';
import type { Inspection } from './inspect.js';
import { usualListener } from './nodes.js';
import type { ProxyRequest } from './options.js';
import type { Progress } from './report.js';

/** A change that the cluster needs. `make` returns why it is not possible yet, or nothing. */
export interface Need {
  readonly text: string;
  readonly make: (changes: ClusterChanges) => Promise<readonly string[] | undefined> | Promise<void>;
}

/** The console of the pool as the workers reach it. Null without a pool, or if they cannot. */
export function consoleOf({ poolPort }: ProxyRequest, { poolHost }: Inspection): string | null {
  return poolPort === null || poolHost === null ? null : consoleAt({ host: poolHost, port: poolPort });
}

/** As HOST:PORT. Only those of `proxy-config`. */
export function registeredPools({ consoles }: Inspection): readonly string[] {
  return splitConsoles(consoles).filter(isOwnPool).map(formatHostPort);
}

export function preparationsOf(request: ProxyRequest, found: Inspection, { pool }: Written): readonly Need[] {
  const needs: Need[] = [];
  if (found.lacksListeners)
    needs.push({
      text: `set pg_keeper.http_listen = '${usualListener}', where HAProxy asks each node for its role; with a token, that port also serves the dashboard`,
      make: (changes) => changes.startListeners(),
    });
  if (pool === null) return needs;
  if (found.password === undefined || found.isLoginBroken)
    needs.push({
      text: `${found.password === undefined ? 'create' : 'repair'} the role and the schema ${poolRole}, by which the pool checks the passwords of clients`,
      make: (changes) => changes.installLogin(pool.password),
    });
  const authority = pool.tls?.newAuthority;
  if (authority)
    needs.push({
      text: "create the cluster's certificate authority, with which clients verify every pool",
      make: (changes) => changes.installAuthority(authority),
    });
  const lines = missingPoolRules(found.facts);
  const place = consoleOf(request, found);
  // With its pool's name, `hba --file` removes the rule once that pool is retired.
  const marked = lines.map((line) => (place === null ? line : withPoolMark(line, formatHostPort(place))));
  if (lines.length > 0)
    needs.push({
      text: `add the client rule "${lines.join('" and "')}"`,
      make: (changes) => changes.addRules(marked),
    });
  return needs;
}

export function registrationOf(conninfo: string): Need {
  return {
    text: `register the pool ${formatHostPort(conninfo)}, so that a switchover pauses it; it must be running, and every worker must reach it`,
    make: (changes) => changes.register(conninfo),
  };
}

/** What --apply leaves to the operator. */
export function manualNeedsOf(
  { poolPort }: ProxyRequest,
  { facts, poolHost, closedListeners }: Inspection,
): Progress['manual'] {
  const lines = missingClientRules(facts);
  const rules = {
    text: 'no client rule admits an application from the proxy; add lines like these with pgkeeper hba --file',
    details: lines,
  };
  const address = {
    text: 'the workers cannot pause a pool on a loopback address, so its clients get errors in a switchover; give --bind an address that the nodes reach',
    details: [],
  };
  const listeners = {
    text: 'HAProxy cannot ask every node for its role; stop the program that has the port, or correct pg_keeper.http_listen, and repeat this command',
    details: closedListeners,
  };
  return [
    ...[listeners, rules].filter(({ details }) => details.length > 0),
    ...(poolPort !== null && poolHost === null ? [address] : []),
  ];
}
