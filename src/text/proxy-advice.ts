/** Tells an operator that the files of `proxy-config` no longer fit the cluster. */

export function staleProxyAdvice(what: string): string {
  return `If clients use HAProxy, it may not know ${what} yet. Write its files anew and reload it: pgkeeper proxy-config`;
}

export const poolPathFix =
  'see that its HAProxy runs and knows the master, and that a client rule admits the role pgkeeper_pool; on hosts, repeat pgkeeper proxy-config with --apply';
