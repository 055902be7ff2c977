/** Finds the pools whose TLS no longer fits the client rules. A manual pool gets its TLS mode when its files are written. Pure. */

import type { Advice } from '../../cluster/diagnosis/finding.js';
import { requiresTlsIn } from '../../postgres/upkeep/pool-console.js';
import { type Rule, ruleText } from '../../settings/hba/rules.js';
import type { Platform } from '../../text/platform-advice.js';
import { isManagedPool } from './managed.js';

export interface PoolSettings {
  /** HOST:PORT. */
  readonly name: string;
  /** Of the running PgBouncer. Empty if it does not answer. */
  readonly settings: ReadonlyMap<string, string>;
}

/** `rule` asks clients for TLS. Null if every pool that answers does so too. */
export function poolTlsAdvice(rule: Rule, pools: readonly PoolSettings[], platform: Platform): Advice | null {
  // The worker of a managed pool applies the rule there, or reports that it cannot.
  const lax = pools.filter(
    ({ settings }) =>
      !isManagedPool(settings) && !requiresTlsIn(settings.get('client_tls_sslmode') ?? 'require'),
  );
  if (lax.length === 0) return null;
  // The server sees only whether the pool has TLS, and not whether its client has.
  const passes = lax.some(({ settings }) => settings.get('server_tls_sslmode') !== 'disable');
  const names = lax.map(({ name }) => name).join(', ');
  const place = `the ${lax.length === 1 ? 'pool' : 'pools'} ${names}`;
  return {
    text: `the client rule "${ruleText(rule)}" asks for TLS, but ${passes ? 'clients without TLS pass it through' : 'no client can have TLS through'} ${place}`,
    fix:
      platform === 'run'
        ? 'give the pools the image of this release, and start the nodes with PGKEEPER_ACCESS (in the Helm chart: access). Or give run-pool a certificate and --require-tls'
        : "make sure that all clients of the pools use TLS. Then run on each pool's host: pgkeeper proxy-config --pooler --install",
  };
}
