/** Tells an operator that the files of `proxy-config` no longer fit the cluster. */

/** The command remembers its options, so this line also renews a pool. */
export const renewProxies = "on each proxy's host, run: pgkeeper proxy-config --install";

export function staleProxyAdvice(what: string): string {
  return `If clients use HAProxy, it may not know ${what} yet. Then, ${renewProxies}`;
}

export const poolPathFix =
  "see that its HAProxy runs and knows the master, and that a client rule admits the role pgkeeper_pool; except in containers, run on the pool's host: pgkeeper proxy-config --pooler --install";
