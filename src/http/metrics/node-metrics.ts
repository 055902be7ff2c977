/** The pgkeeper_* gauges: the state of this node, of its server and of the cluster as this node sees it. */
import type { Lsn } from '../../core/formats/lsn.js';
import type { ServerFigures } from '../../core/model/server-figures.js';
import { holdNames } from '../../core/model/types.js';
import type { NodeView, ServerView } from '../../core/node-view.js';
import { isStreaming } from '../patroni-node.js';
import type { Scrape } from './scrape.js';

export function addNodeMetrics(scrape: Scrape, view: NodeView, figures: ServerFigures | null): void {
  addRole(scrape, view);
  addQuorum(scrape, view);
  addMasterLapse(scrape, view);
  scrape.gauge('server_up', 'Whether the worker has a session on the local server.', view.server !== null);
  scrape.gauge(
    'server_overloaded',
    'Whether this master is slow to answer logins, or its worker lacks CPU time.',
    view.isOverloaded === true,
  );
  scrape.gauge('streaming', 'Whether the local server receives WAL from another.', isStreaming(view));
  scrape.gauge('replay_lag_bytes', "How far this standby's replay trails the master.", view.lagBytes);
  if (view.server !== null) addServer(scrape, view.server, view.waitsStrictly);
  if (figures !== null) addFigures(scrape, figures);
}

export function addHostMetrics(scrape: Scrape, conditions: readonly string[]): void {
  scrape.gauge(
    'server_program_replaced',
    'Whether the program of the running server was replaced on disk.',
    conditions.includes('replaced'),
  );
  scrape.gauge(
    'server_outside_unit',
    'Whether the server runs outside its systemd unit.',
    conditions.includes('outside'),
  );
  scrape.gauge(
    'server_unit_stopped',
    "Whether root or the package manager has stopped the server's unit.",
    conditions.includes('stopped'),
  );
}

function addRole(scrape: Scrape, view: NodeView): void {
  scrape.gauge('is_master', 'Whether this node holds the lease and acknowledges commits.', view.isPrimary);
  scrape.gauge('is_standby', 'Whether this node is a standby that is fit for reads.', view.isReplica);
  scrape.gauge('is_sync_standby', 'Whether this standby is in the synchronous set.', view.sync !== null);
  scrape.gauge('state_info', 'The state of this node, as pgkeeper status shows it.', [
    [{ state: view.state }, 1],
  ]);
  scrape.gauge('epoch', 'The newest epoch that this node knows.', view.epoch);
  scrape.gauge('paused', 'Whether automatic failover is paused.', view.isPaused);
  scrape.gauge('priority', 'The priority of this node in an election.', view.priority);
}

function addQuorum(scrape: Scrape, { leaseLeftMs, votes, syncSet, isInTwoZones, peers }: NodeView): void {
  scrape.gauge(
    'lease_remaining_seconds',
    'Time until the lease ends unless it is renewed.',
    leaseLeftMs / 1000,
  );
  scrape.gauge('votes_held', 'Votes that this node holds.', votes.held);
  scrape.gauge('votes_needed', 'Votes that make a majority.', votes.needed);
  scrape.gauge('voters', 'Nodes and witnesses that vote.', votes.voters);
  scrape.gauge('sync_standbys_configured', 'Standbys that should confirm each commit.', syncSet.wished);
  scrape.gauge('sync_standbys_required', 'Standbys that must confirm each commit now.', syncSet.needed);
  scrape.gauge(
    'commits_in_two_zones',
    'Whether the synchronous set puts every commit into two zones.',
    isInTwoZones,
  );
  scrape.gauge(
    'last_contact_seconds',
    'Time since another voter last answered this node.',
    peers.map(({ name, lastContactMs }) => [
      { peer: name },
      lastContactMs === null ? null : lastContactMs / 1000,
    ]),
  );
}

function addMasterLapse(scrape: Scrape, { masterLapse = null }: NodeView): void {
  const leftMs = masterLapse?.graceLeftMs ?? null;
  scrape.gauge(
    'master_without_lease',
    'Whether this node sees the master go on without its lease.',
    masterLapse !== null,
  );
  scrape.gauge(
    'master_grace_remaining_seconds',
    'Time until a master without its lease is replaced.',
    leftMs === null ? null : leftMs / 1000,
  );
}

function addServer(scrape: Scrape, server: ServerView, waitsStrictly: boolean): void {
  const { received, replication, inRecovery } = server;
  const behind = (lsn: Lsn | null) => (lsn === null ? null : Math.max(0, Number(received - lsn)));
  scrape.gauge('timeline', 'The timeline of the local server.', server.timeline);
  scrape.gauge('wal_position_bytes', 'WAL flushed by a master, or received by a standby.', Number(received));
  scrape.gauge('server_start_time_seconds', 'When the local server started.', server.startedAt / 1000);
  scrape.gauge(
    'commits_held',
    'Whether the local server is writable, and under the commit hold or waiting in a strict mode.',
    !inRecovery && (server.names === holdNames || waitsStrictly),
  );
  if (server.gate !== undefined) {
    const { state } = server.gate;
    scrape.gauge('gate_info', 'The state of the commit gate of the local server.', [[{ state }, 1]]);
    scrape.gauge(
      'gate_refuses_commits',
      'Whether the local server is writable and its commit gate is closed.',
      !inRecovery && state === 'closed',
    );
  }
  scrape.gauge(
    'standby_flush_lag_bytes',
    'WAL of this server that a connected standby has not flushed.',
    replication.map(({ name, flushLsn }) => [{ standby: name }, behind(flushLsn)]),
  );
  scrape.gauge(
    'standby_replay_lag_bytes',
    'WAL of this server that a connected standby has not replayed.',
    replication.map(({ name, replayLsn }) => [{ standby: name }, behind(replayLsn)]),
  );
}

function addFigures(scrape: Scrape, { version, pendingRestart, slots, replayLags }: ServerFigures): void {
  scrape.gauge('server_version', 'server_version_num of the local server.', version);
  scrape.gauge(
    'pending_restart',
    'Whether a changed setting waits for a restart of the server.',
    pendingRestart,
  );
  scrape.gauge(
    'slot_retained_wal_bytes',
    'WAL that a replication slot retains on the local server.',
    slots.map(({ name, bytes }) => [{ slot: name }, bytes]),
  );
  scrape.gauge(
    'standby_replay_lag_seconds',
    'replay_lag of a connected standby in pg_stat_replication.',
    replayLags.map(({ name, seconds }) => [{ standby: name }, seconds]),
  );
}
