/** The patroni_* metrics that existing dashboards and alert rules read. */
import type { ServerFigures } from '../../core/model/server-figures.js';
import type { NodeView } from '../../core/node-view.js';
import { isStreaming, patroniVersion } from '../patroni-node.js';
import type { Scrape } from './scrape.js';

/** Patroni's numbers for the state of a server. */
const running = 5;
const stopped = 12;

export function addPatroniMetrics(scrape: Scrape, view: NodeView, figures: ServerFigures | null): void {
  const { server, master, isPrimary } = view;
  const standby = server?.inRecovery === true ? server : null;
  const version = patroniVersion.split('.').reduce((number, part) => number * 100 + Number(part), 0);
  scrape.gauge('version', 'The release of Patroni whose metrics these resemble.', version);
  for (const name of ['primary', 'master'])
    scrape.gauge(name, 'Whether this node holds the lease and acknowledges commits.', isPrimary);
  scrape.gauge('replica', 'Whether the local server is a standby.', standby !== null);
  scrape.gauge('standby_leader', 'Always 0: pgkeeper has no standby clusters.', 0);
  scrape.gauge('sync_standby', 'Whether this standby is in the synchronous set.', view.sync !== null);
  scrape.gauge('quorum_standby', 'Whether this standby is in an ANY list.', view.sync === 'quorum');
  scrape.gauge('failover_priority', 'The priority of this node in an election.', view.priority);

  scrape.gauge('postgres_running', 'Whether the worker has a session on the local server.', server !== null);
  scrape.gauge('postgres_state', `${running} = running, ${stopped} = stopped.`, server ? running : stopped);
  scrape.gauge('postgres_streaming', 'Whether the local server receives WAL.', isStreaming(view));
  scrape.gauge(
    'postgres_in_archive_recovery',
    'Whether this standby has a restore_command and does not stream.',
    standby?.readsArchive === true && !isStreaming(view),
  );
  scrape.gauge('postgres_server_version', 'server_version_num; 0 if unknown.', figures?.version ?? 0);
  scrape.gauge('postgres_timeline', 'The timeline; 0 if unknown.', server?.timeline ?? 0);
  scrape.gauge('postmaster_start_time', 'When the local server started.', (server?.startedAt ?? 0) / 1000);
  scrape.gauge('pending_restart', 'Whether a setting waits for a restart.', figures?.pendingRestart ?? false);

  const written = server?.inRecovery === false ? server.received : 0;
  scrape.counter('xlog_location', 'WAL flushed by a master; 0 on a standby.', Number(written));
  scrape.counter('xlog_received_location', 'WAL received by a standby.', Number(standby?.received ?? 0));
  scrape.counter('xlog_replayed_location', 'WAL replayed by a standby.', Number(standby?.replayed ?? 0));
  scrape.gauge('xlog_replayed_timestamp', 'Time of the last replayed commit.', figures?.replayedAt ?? 0);
  scrape.gauge('xlog_paused', 'Whether WAL replay is paused.', standby?.replayPaused ?? false);

  const seesMaster = isPrimary || (master !== null && view.workingPeers.includes(master));
  scrape.gauge('cluster_unlocked', 'Whether this node sees no working master.', !seesMaster);
  scrape.gauge('is_paused', 'Whether automatic failover is paused.', view.isPaused);
  scrape.gauge('failsafe_mode_is_active', 'Always 0: pgkeeper has no failsafe mode.', 0);
  scrape.gauge(
    'dcs_last_seen',
    'When this node last reached a majority of the voters.',
    majoritySeenAt(view),
  );
}

/** In seconds since 1970; 0 = unknown. The voters take the place of Patroni's configuration store. */
function majoritySeenAt({ peers, server, votes }: NodeView): number {
  const ages = [server === null ? null : 0, ...peers.map(({ lastContactMs }) => lastContactMs)];
  const ageMs = ages.filter((age) => age !== null).sort((a, b) => a - b)[votes.needed - 1];
  return ageMs === undefined ? 0 : Math.round((Date.now() - ageMs) / 1000);
}
