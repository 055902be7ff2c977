/** Tests whether a running pool keeps its clients apart, and finds the nodes that could not serve such a pool. */
import { readConsoleSettings } from '../../postgres/upkeep/pool-console.js';
import {
  isSameList,
  readPoolMark,
  servesPools,
  throughPool,
  trackedIn,
} from '../../postgres/upkeep/pool-module.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { answered, type ClusterPoll } from './cluster-poll.js';

/** `unverified`: its settings are right, and no session through it has confirmed that. */
export type PoolSafety =
  | { readonly kind: 'safe' | 'silent' }
  | { readonly kind: 'unsafe' | 'unverified'; readonly why: string };

/** `login` is the conninfo of the pool's console, and `database` that of the registry. */
export async function poolSafety(login: string, database: string): Promise<PoolSafety> {
  const settings = await readConsoleSettings(login);
  if (settings.size === 0) return { kind: 'silent' };
  const tracked = trackedIn(settings);
  // A reload takes over connect_query, but not the tracked list.
  if (tracked === null)
    return { kind: 'unsafe', why: 'it was started with the configuration of release 0.9.0 or older' };
  return throughPool(login, database, readPoolMark).then(
    (mark): PoolSafety => {
      if (isSameList(tracked, mark)) return { kind: 'safe' };
      const why =
        mark === ''
          ? "its pgbouncer.ini lacks pgkeeper's connect_query"
          : 'it has not been restarted since track_extra_parameters was changed';
      return { kind: 'unsafe', why };
    },
    (error: unknown) => ({ kind: 'unverified', why: maskedMessageOf(error) }),
  );
}

/** Whether that PgBouncer serves only from a server with the module. False if it does not answer. */
export async function needsModule(login: string): Promise<boolean> {
  return trackedIn(await readConsoleSettings(login)) !== null;
}

/** The nodes that answer, and have not loaded the module that pools need. */
export function nodesWithoutPoolModule({ nodes }: ClusterPoll): readonly string[] {
  return nodes.flatMap((node) => {
    const poll = answered(node);
    return node.voter.kind === 'node' && poll && !servesPools(poll.gateVersion) ? [node.voter.name] : [];
  });
}
