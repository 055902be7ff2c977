/** Tells an operator that the files of `proxy-config` no longer fit the cluster, and how to repair a pool. */

import type { Platform } from './platform-advice.js';
import { lacksPoolModule, loadModuleFix, poolModule } from './pool-module-advice.js';
import { shellWord } from './shell-word.js';

/** The command remembers its options, so this line also renews a pool. */
export const renewProxies = "on each proxy's host, run: pgkeeper proxy-config --install";

export function staleProxyAdvice(what: string): string {
  return `If clients use an HAProxy that no worker keeps current, it may not know ${what} yet. Then, ${renewProxies}`;
}

const poolPathFix =
  "see that its HAProxy runs and knows the master, and that a client rule admits the role pgkeeper_pool; except in containers, run on the pool's host: pgkeeper proxy-config --pooler --install";

/** PgBouncer's refusals of a client beyond max_client_conn, or beyond the like limit of a database or a role. */
export const refusedByFullPool = /no more connections allowed|connections exceeded/;

const poolFullFix =
  "make the applications open fewer connections or spread them over all pools, or raise the limit on the pool's host: pgkeeper proxy-config --install --set max_client_conn=NUMBER (in containers, set it in POOL_SET or pooler.settings)";

/** What to say of a pool through which a new client gets the error `cause`. */
export function poolPathText(address: string, cause: string): string {
  return refusedByFullPool.test(cause)
    ? `the pool ${address} is full, so it refuses further clients: ${cause}`
    : `clients of the pool ${address} do not reach the master: ${cause}`;
}

/** The beginning of a cause, which the address follows. */
export const noRuleForPool = 'the client rules admit no application from its address';

const poolRuleFix =
  "add a rule for that address to the file of your client rules, and run: pgkeeper hba --file FILE. The servers see the pool's address, and not that of the application";

/** `cause` says why the clients of a pool do not reach the master. */
export function poolFixFor(cause: string, master: string | null, platform: Platform): string {
  if (refusedByFullPool.test(cause)) return poolFullFix;
  if (cause.includes(lacksPoolModule))
    return `switch over to a node that has the module, or ${loadModuleFix([master ?? 'the master'], platform)}`;
  return cause.includes(noRuleForPool) ? poolRuleFix : poolPathFix;
}

/** A shell line that sends a command to the console of a pool of pgkeeper. `address` is its host and port. */
export function consoleLine(address: string, command: string): string {
  const password = `$(psql -XAtc 'select pgkeeper_pool.password()')`;
  return `PGPASSWORD=${password} psql ${shellWord(`postgresql://pgkeeper_pool@${address}/pgbouncer`)} -c ${shellWord(command)}`;
}

/** Why a switchover to that node is refused. `proxies` names those that reach the present master. */
export function cutOffRefusal(unreached: {
  readonly node: string;
  readonly cause: 'unlisted' | 'listener' | 'server' | 'module';
  readonly proxies: string;
}): string {
  const { node, cause, proxies } = unreached;
  if (cause === 'module')
    return `${node} has not loaded ${poolModule}, so the clients of the pool ${proxies} would be cut off; repair that as pgkeeper check says, or run: pgkeeper switchover ${node} --force`;
  const fault = {
    unlisted: `does not know ${node}`,
    listener: `does not reach the HTTP listener of ${node}`,
    server: `does not reach the PostgreSQL port of ${node}`,
  };
  return `the proxy ${proxies} ${fault[cause]}, so its clients would be cut off; repair that as pgkeeper status says, or run: pgkeeper switchover ${node} --force`;
}
