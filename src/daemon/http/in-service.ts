/**
 * The route /in-service: yes when the cluster counts on this node again, so that the next one may stop. /readiness
 * says yes earlier, as soon as a standby streams.
 */
import type { NodeView } from '../../core/node-view.js';
import { isStreaming } from '../../http/patroni-node.js';
import { type Route, textAnswer } from '../../http/route.js';
import { withClient } from '../../postgres/client/connect.js';
import { queryRows } from '../../postgres/registry/cluster-settings.js';
import { refusedOptionVariable } from '../../terminal/supervisor.js';
import type { RouteSources } from './route-sources.js';

const session = { applicationName: 'pgkeeper in-service', connectTimeoutMs: 2000 } as const;

/** The master's worker sets is_sync for the standbys that the configuration wants in the synchronous set. */
const countedSql = `select pgkeeper.vote_holder() = c.master and jsonb_path_exists(c.voters, '$[*] ? (@.name == $name)', jsonb_build_object('name', $1::text)) as "hasVote",
  c.sync_wished > 0 and n.is_sync and not $1 = any(c.sync_members) as "lacksSync"
  from pgkeeper.cluster_state c, pgkeeper.node_info n where n.name = $1`;

/** Compose's health check and the chart's hook look for "not applied". The reason is left out, because it may quote a secret. */
const notApplied = 'its options are not applied; its log and pgkeeper status say why';

async function whyNot(view: NodeView, sources: RouteSources): Promise<string | null> {
  if (sources.hostConditions().includes('stopping')) return 'this node is stopping';
  if (view.isPrimary) return null;
  if (!view.isReplica || !isStreaming(view))
    return 'this node is neither a master nor a standby that streams';
  if (view.isNonVoting === true) return null;
  const { ownConninfo, leaseTtlMs } = sources.settings();
  if ((view.server?.birthAgeMs ?? 0) < leaseTtlMs)
    return 'its server votes once it has been up for lease_ttl';
  const [found] = await withClient(ownConninfo, session, (client) =>
    queryRows<{ hasVote: boolean; lacksSync: boolean }>(client, countedSql, [view.name]),
  );
  if (found?.hasVote !== true) return 'the master does not hold its vote';
  return found.lacksSync ? 'it is not in the synchronous set' : null;
}

export function inServiceRoute(sources: RouteSources): Route {
  // Anybody may ask, so requests that come together share one session.
  let running: Promise<string | null> | null = null;
  return {
    isOpen: true,
    answer: async () => {
      running ??= whyNot(sources.view(), sources)
        .catch(() => 'its server does not answer')
        .finally(() => {
          running = null;
        });
      const why = (await running) ?? (refusedOptionVariable in process.env ? notApplied : null);
      return why === null ? textAnswer(200, 'yes') : textAnswer(503, `no: ${why}`);
    },
  };
}
