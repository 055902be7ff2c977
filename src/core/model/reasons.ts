/**
 * All reason codes, each with the sentence that an operator reads. The same code appears in the log and in
 * `events.code`, and tests wait for it. `{x}` stands for the detail named x.
 */
export const reasons = {
  'worker-started': 'worker started beside {role}',
  'not-registered': 'this server is not in the registry yet; its worker waits until it is',
  'standby-connected': 'this node is a standby of {master} (epoch {epoch}, {voters} voters)',
  'replica-started': 'this server is a replica: it does not vote, and the master is {master}',
  'replica-follows': 're-pointed this replica to {source}',
  'replica-diverged':
    '{why}; it is delayed or was promoted by hand, so it is left as it is: rescue the data that you need, then run pgkeeper rejoin on its host',
  'replica-promoted':
    'this replica was promoted; unless pgkeeper take-over did that, it is left alone, and nothing that is written here reaches the cluster',
  'former-master': 'this node was the last master and is now a standby (epoch {epoch}, {voters} voters)',
  'server-lost': 'lost the connection to the local PostgreSQL server ({failure}: {detail})',
  'server-stopped':
    'the local PostgreSQL server was shut down cleanly; keeping the lease for up to {waitMs} ms in case it restarts',
  'smart-shutdown': 'the local PostgreSQL server is in a smart shutdown, and refuses new sessions; {action}',
  'shutdown-escalated':
    'the shutdown of the local PostgreSQL server has lasted {forMs} ms; changed its mode to {mode}',
  'server-crashed': 'the local PostgreSQL server crashed',
  'server-found-fenced':
    'the local PostgreSQL server is down and marked as fenced: its guard or an earlier worker killed it, or it stopped after being fenced',
  'server-frozen': 'the local PostgreSQL server has made no progress for {silentMs} ms; killing it',
  'server-overloaded': 'the local PostgreSQL server is overloaded: {sign}; it stays master',
  'overload-ended': 'the local PostgreSQL server is no longer overloaded',
  'renewal-late':
    'the lease was renewed {lateMs} ms late, and it ends after a delay of {slackMs} ms; a failover timeout of {comfortableMs} ms would have left enough margin',
  'server-unusable':
    'for {forMs} ms now, the local PostgreSQL server {fault}; killing it, so that a standby takes over',
  'unusable-master-kept': 'for {forMs} ms now, the local PostgreSQL server {fault}; it stays master: {why}',
  'disk-stalled': 'the disk of {path} has accepted no write for {forMs} ms; {action}',
  'disk-full': 'the disk of {path} is full ({free} free)',
  'slot-given-up':
    'gave up the slot {slot}, which held {held} of WAL, because only {free} are left for WAL; {effect}',
  'wal-room-short': 'only {free} are left for WAL, and the worker cannot free any space: {why}',
  'server-retired':
    'the local PostgreSQL server is fenced and can restart only as a standby; released the votes',
  'server-retire-failed':
    'could not confirm that the local PostgreSQL server has stopped: {detail}; retrying',
  'server-started': 'restarted the local PostgreSQL server as a standby',
  'server-start-failed': 'could not start the local PostgreSQL server: {detail}; retrying in {retryMs} ms',
  'limits-raised':
    'raised {changes} in postgresql.auto.conf: a standby cannot start with lower values than its master',
  'gate-missing':
    'took pg_keeper out of shared_preload_libraries in postgresql.auto.conf: pg_keeper.so is not installed, and the server would not start',
  'server-refuses': "the local PostgreSQL server is running but refuses this worker's connections: {detail}",
  'server-back': 'the local PostgreSQL server answers again',
  'master-suspected':
    'master {master} has not answered for {silentMs} ms ({misses} failed polls, {failure}); asking {asked} other node(s)',
  'master-crashed':
    'master {master} dropped its connections and refuses new ones; asking {asked} other node(s)',
  'master-seen-by-peer': '{peer} still reaches master {master}; no failover',
  'master-back': '{master} answers again',
  'master-without-lease':
    'master {master} has had no lease for {forMs} ms, and accepts only commits that its standbys confirm; {outlook}',
  'master-lease-back': 'master {master} holds its lease again',
  'election-started':
    'starting an election: no node reports contact with master {master} (asked for {askedMs} ms)',
  'election-first': 'this node is the best candidate: {ranking}',
  'election-waits': 'waiting up to {waitMs} ms to let {first} stand for election first: {ranking}',
  'election-aborted': 'election aborted: {why}',
  'no-majority': 'no majority: {reachable} of {voters} voters reachable, {needed} needed to elect a master',
  'no-tie-break':
    '{master} does not answer, and may still be master beyond a network failure; if it is down for good, run: pgkeeper failover {self} --accept-data-loss',
  'awaits-fencing':
    "the standby is lost; commits wait {waitMs} ms more, in which the standby's fencing_command may power off this host",
  'votes-held': 'got a majority: {held} of {voters} votes, {needed} needed, after {tookMs} ms',
  'votes-refused':
    'got only {held} of the {needed} votes needed after {tookMs} ms; released them, retrying in {pauseMs} ms',
  'vote-lock-freed':
    'terminated what held or awaited the vote lock on {voter}, and was no worker: {sessions}',
  'operator-failover':
    'an operator requested a failover to this node (data loss accepted: {acceptLoss}); voters present: {here}; going on without {without}',
  'peer-ahead': '{peer} has more WAL than this node ({theirs} > {ours}); {what}',
  'nodes-frozen': 'now replicating from this node, after {tookMs} ms: {nodes}',
  'election-blocked':
    'not promoted, because commits could be lost: {need} of the synchronous standbys {members} must take part, and only {have} did; waiting for {awaited}',
  'election-left-behind':
    'not promoted: the master went on without this node (witness {witness} has cluster state {theirs}, this node has {ours}); waiting for {awaited}',
  'election-stale':
    'not promoted: this node began a rewind or copy, and has not caught up since; waiting for {awaited}, or for pgkeeper failover',
  'election-lagging':
    'not promoted: max_failover_lag is {limit} bytes, and {why}; waiting for {awaited}, or for pgkeeper failover',
  'election-outwaits':
    '{master} may not know yet that it has lost its votes; waiting {waitMs} ms for its lease to expire',
  'election-rivals':
    '{rivals} may have been promoted in another election; waiting {waitMs} ms for its lease to expire',
  'fencing-command-failed': 'fencing_command failed ({detail}); not promoting',
  'command-done': '{hook}_command ran for {event}',
  'command-failed': '{hook}_command for {event} failed ({detail})',
  promoting: 'promoting this node in epoch {epoch} at {lsn} with {held} of {voters} votes; {commits}',
  promoted: 'the local PostgreSQL server left recovery after {tookMs} ms',
  'epoch-established': 'epoch {epoch} is stored on a majority of the voters, after {tookMs} ms',
  'master-ready':
    'this node is master of epoch {epoch}, {tookMs} ms after {since}; synchronous replication: {sync}',
  'no-transaction-ids':
    'this node cannot begin its epoch, because PostgreSQL has run out of transaction ids ({detail}); the server stays up for a VACUUM',
  'promotion-failed': 'promotion did not finish: {why}; fencing this server',
  'promotion-void':
    'this server has a pending promotion, but {master} has become master of epoch {epoch}; fencing this server to cancel the promotion',
  'lease-kept': 'this node stays master of epoch {epoch}: got the lease with {held} of {voters} votes',
  'lease-lapsed': 'the lease expired: {held} of {voters} votes valid, {needed} needed; {what}',
  'claim-failed': 'this server accepts writes without holding the lease: {why}; fencing it',
  'master-behind':
    '{peer} has WAL that this master lacks (it is at {theirs}, the master at {ours}): the data directory was restored or lost writes; fencing this server, which needs a fresh copy; commits that it acknowledged since its restart are lost',
  'master-behind-seen':
    '{master} has less WAL than this standby ({theirs} < {ours}): it was restored or lost writes; not streaming from it',
  'wal-differs': '{standby} has replayed WAL that {master} lacks, and cannot follow it: {why}',
  'newer-master': '{master} is master of epoch {epoch}',
  'under-notice':
    'another node found this worker silent on {voter} and is waiting for its lease to expire; that vote counts again once the node sees this worker',
  outvoted:
    '{voter} took part in an election for epoch {ballot} while this node did not hold its vote; another node may be master',
  'rejoin-waits':
    'postponing the rejoin: without this node only {staying} of {voters} voters would remain, {needed} needed',
  'rejoin-started': 'rejoining as standby of {master}: {why} ({mode})',
  'not-streaming':
    'this standby has not streamed from {master} for {forMs} ms; look for the error in pgkeeper status and in the PostgreSQL log',
  rejoined: 'this server rejoined as a standby after {tookMs} ms: {detail}',
  'wal-set-aside':
    'only this server had the WAL from {from} to {to} ({commits} commits); it is saved in {folder}',
  'wal-thrown-away':
    'only this server had the WAL from {from} to {to} ({commits} commits); it was not saved: {why}',
  'wal-archived': 'archived {count} WAL segments that the archive lacked: {segments}',
  'archive-gap':
    'the WAL archive may lack {segments}: {why}; point-in-time recovery cannot cross a gap, so a new backup is needed; with backup_command, the master takes it by itself',
  'backup-failed': 'the backup failed, and will be retried: {detail}',
  'backup-overdue': 'backup overdue: {detail}',
  'backup-lost':
    'the repository has lost the files of the backup {label}, on which the newest backup depends; a full backup is requested. Find out what deletes files there',
  'backup-damaged': 'the backup tool has found {detail}',
  'restore-test-failed': 'the restore test failed {detail}',
  'restore-test-overdue': 'restore test overdue: {detail}',
  'clone-command-failed': '{detail}; copying the master directly instead',
  'logical-slot-lost':
    'the logical slot {slot} of database {database} did not survive the change of master from {master}; create it again and resynchronize its consumer',
  'user-slot-lost':
    'the physical slot {slot} did not survive the change of master, because this node had given up its copy; create it again if its consumer still needs it',
  'logical-slot-left':
    'this standby still has logical slots that master {master} lacks: {slots}; they keep WAL until you drop them',
  'rejoin-refused': 'this server is neither rewound nor copied, and keeps its data and its vote: {detail}',
  'rejoin-failed': 'rejoin failed: {detail}; retrying in {retryMs} ms',
  'sync-wish': 'synchronous_standby_names is configured as: {wish}',
  'sync-setting-lost':
    "the worker's synchronous_standby_names has disappeared from postgresql.auto.conf, as by ALTER SYSTEM RESET; setting it to {names} again",
  'sync-wish-unknown':
    'synchronous_standby_names = {wish} names no registered node: commits wait for those standbys only while they stream, and a failover ignores them',
  'sync-wish-refused': 'synchronous_standby_names = {wish} is refused: {why}; keeping {kept}',
  'sync-change': 'changing the synchronous standbys from {from} to {to} (method: {path})',
  'sync-changed': 'the synchronous standbys are now {to}, after {tookMs} ms',
  'sync-change-abandoned': 'gave up changing the synchronous standbys in phase {phase}: {why}',
  'went-async':
    'synchronous replication is degraded: {wished} standby(s) configured, {alive} available; commits no longer wait for a standby',
  'back-to-sync': 'synchronous replication is restored: {to}',
  'commits-wait':
    'no synchronous standby is available and sync_mode is strict, so commits wait; bring back a standby, or run pgkeeper set pg_keeper.sync_mode=auto',
  'commits-resumed': 'commits no longer wait for a missing standby: {why}',
  'strict-without-sync':
    'sync_mode = strict has no effect, because synchronous replication is not configured; run pgkeeper set pg_keeper.auto_sync=on',
  'one-zone': 'commits are in one zone only: they do not wait for a standby in another zone',
  'two-zones': 'every commit is in two zones',
  'zone-wait':
    'no standby in another zone can confirm commits and zone_mode is strict, so commits wait; bring one back, or run pgkeeper set pg_keeper.zone_mode=auto',
  'standby-behind':
    '{voter} has been at least 16 MB behind for {forMs} ms; commits that need it wait for it, and it leaves the synchronous set only if another standby can take its place',
  'standby-caught-up': '{voter} has caught up, and may be a synchronous standby again',
  'name-disputed':
    'another server confirms commits as {voter} (streams from {addresses}); {voter} is no synchronous standby until only its own server streams',
  'name-restored': 'only its own server streams as {voter} again',
  'slot-freed': 'ended the stream to {address}: it held the slot {slot}, but did not lead to {voter}',
  'stream-stalled':
    'ended the WAL receiver, so that it connects again: WAL from {master} was outstanding for {forMs} ms, although both servers answer',
  'voter-added': '{voter} is a voter now; voters: {voters}, votes needed: {needed}',
  'voter-removed': '{voter} is no longer a voter; voters: {voters}, votes needed: {needed}',
  'node-following': '{voter} follows this node',
  'node-lost': '{voter} does not answer ({failure})',
  'cannot-connect': 'cannot use {voter}: {detail}',
  'login-fails': 'this node cannot open {what}, so a failover may fail: {detail}',
  'failover-at-risk': 'this standby has a fault that can harm a failover: {detail}',
  'failover-risk-ended': 'this standby no longer has this fault: {detail}',
  'login-works': 'this node can open {what} again',
  'expires-soon': '{fact}; renew it, because new connections fail after that time',
  'expiry-ended': '{what} is no longer about to expire',
  'address-changed': 'the registry has the new address of {server} now: {address}',
  'node-back': '{voter} answers again',
  'leftover-held':
    'former master {voter} (epoch {epoch}) still accepts writes; blocked its commits and terminated its sessions',
  'next-master': 'next master is {next}',
  'two-nodes': 'two nodes with quorum = survivor: a network split can result in two masters and lost data',
  'foreign-server':
    'another server answers in the place of {voter} (system identifier {identifier}, pg_keeper.node_name {name}); ignoring its state and its vote',
  'witness-changed':
    'another server answers in the place of witness {voter} (system identifier {identifier}, timeline {timeline}, address {address}, in recovery: {inRecovery}); its vote is void: add it under another name, then remove {voter}',
  'master-left':
    "the master's worker is stopping: unless it is restarted within {leftMs} ms, the guard kills this server for a failover, if {condition}",
  'commits-left-behind':
    'this removed node has {commits} commits that {master} lacks, from {from} to {to}; keep its data until you have saved them',
  'replica-took-over':
    'a replica has taken over while this site runs: {master} is master of epoch {epoch}, so both sites take writes; stop one of them',
  'removed-master-runs':
    '{server} was removed as lost, but answers as master at {address}, so two masters may take writes; stop one of them',
  'site-replaced':
    'the cluster went on at a second site while this one was down: {master} is master of epoch {epoch}; this node takes no writes and stands for no election',
  removed:
    'the worker cannot find this node in the registry and does not manage it: the node was removed, a privilege was revoked, or the registry is locked; run pgkeeper check',
  'switchover-started': 'switchover to {target} started (request {request})',
  'target-warmed': '{target} is warm: {detail}',
  'target-not-warmed': 'the switchover goes on although {target} may be cold: {detail}',
  'switchover-refused': 'switchover refused (request {request}): {why}',
  'switchover-failed': 'switchover to {target} failed (request {request}): {why}',
  'switchover-done': 'switchover is done (request {request}): {target} is master of epoch {epoch}',
  'handing-over': 'handing over to {target}, which is {lag} bytes behind; shutting this server down cleanly',
  'handover-stopped': 'this server shut down after {tookMs} ms; checking that {target} has all its WAL',
  'handed-over': '{target} has all WAL up to {end}; releasing the votes to it',
  'handover-broken-off': 'the handover to {target} was aborted: {why}; restarting this server as master',
  'handover-not-resumed': 'could not restart the local PostgreSQL server as master: {detail}',
  'pools-pausing': 'pausing PgBouncer for a restart of the master',
  'pools-paused': 'paused PgBouncer after {tookMs} ms; clients are waiting',
  'pools-resumed': 'resumed PgBouncer: {resumed} of {named} were paused',
  'pools-resume-failed': 'could not resume PgBouncer: {detail}; retrying',
  'pools-paused-too-long': 'PgBouncer has been paused for {forMs} ms and no new master is known; resuming it',
  'handover-received': '{master} is handing over to this node; starting the election now',
  'cluster-paused': 'the cluster is paused: there is no automatic failover',
  'cluster-resumed': 'the cluster is no longer paused',
  'pause-overruled': 'an operator overruled the pause on this node because the master is gone',
  'lease-lapsed-paused':
    'the lease expired during a pause: {held} of {voters} votes valid, {needed} needed; staying master, because no node is promoted during a pause',
  'server-left-alone': 'the local PostgreSQL server is {what}; leaving it alone ({why})',
  'crash-recovery':
    'a process of the local PostgreSQL server crashed, so the server ended all sessions and went through crash recovery',
  'failed-over': '{master} has taken over from {former} after {took}, because {why}',
  'cluster-whole': 'the cluster is healthy again: {master} is master, and {next} could take over',
  'finding-lasts': '{severity}: {message}; {fix}',
  'finding-ended': 'resolved: {message}',
  'test-page': 'this is a test alert from {node}; nothing is wrong',
} as const;

export type ReasonCode = keyof typeof reasons;

export type ReasonValue = string | number | boolean | null;

/** One decision: its code and every number behind it. */
export interface ReasonRecord {
  readonly code: ReasonCode;
  /** When it was decided, by the worker's monotonic clock, ms. */
  readonly at: number;
  readonly epoch: number;
  /** A repetition during a long outage. It is left out of the events table and the normal log. */
  readonly again: boolean;
  readonly details: Readonly<Record<string, ReasonValue>>;
}

/** A reason code with the values for its sentence. */
export type Note = Pick<ReasonRecord, 'code' | 'details'>;

/** The operator's sentence, its placeholders filled. */
export function sentence(record: Note): string {
  return reasons[record.code].replace(/\{(\w+)\}/g, (_, key: string) => String(record.details[key] ?? '-'));
}

const warnings: ReadonlySet<ReasonCode> = new Set<ReasonCode>([
  'replica-diverged',
  'replica-promoted',
  'server-lost',
  'smart-shutdown',
  'shutdown-escalated',
  'server-crashed',
  'server-found-fenced',
  'server-frozen',
  'server-overloaded',
  'renewal-late',
  'server-unusable',
  'unusable-master-kept',
  'server-refuses',
  'server-retire-failed',
  'server-start-failed',
  'master-suspected',
  'master-crashed',
  'master-without-lease',
  'operator-failover',
  'no-majority',
  'no-tie-break',
  'awaits-fencing',
  'votes-refused',
  'election-blocked',
  'election-left-behind',
  'election-stale',
  'election-lagging',
  'witness-changed',
  'lease-lapsed',
  'claim-failed',
  'wal-set-aside',
  'wal-thrown-away',
  'rejoin-refused',
  'rejoin-failed',
  'not-streaming',
  'sync-wish-refused',
  'sync-wish-unknown',
  'sync-change-abandoned',
  'went-async',
  'commits-wait',
  'strict-without-sync',
  'one-zone',
  'zone-wait',
  'standby-behind',
  'name-disputed',
  'slot-freed',
  'vote-lock-freed',
  'stream-stalled',
  'node-lost',
  'leftover-held',
  'two-nodes',
  'foreign-server',
  'fencing-command-failed',
  'command-failed',
  'no-transaction-ids',
  'promotion-failed',
  'promotion-void',
  'master-left',
  'removed',
  'commits-left-behind',
  'site-replaced',
  'replica-took-over',
  'removed-master-runs',
  'switchover-refused',
  'switchover-failed',
  'handover-broken-off',
  'handover-not-resumed',
  'pools-resume-failed',
  'pools-paused-too-long',
  'cluster-paused',
  'pause-overruled',
  'lease-lapsed-paused',
  'server-left-alone',
  'limits-raised',
  'gate-missing',
  'master-behind-seen',
  'master-behind',
  'wal-differs',
  'cannot-connect',
  'login-fails',
  'failover-at-risk',
  'expires-soon',
  'archive-gap',
  'backup-failed',
  'backup-overdue',
  'backup-lost',
  'backup-damaged',
  'restore-test-failed',
  'restore-test-overdue',
  'clone-command-failed',
  'logical-slot-lost',
  'logical-slot-left',
  'user-slot-lost',
  'slot-given-up',
  'wal-room-short',
  'disk-full',
  'disk-stalled',
  'crash-recovery',
  'finding-lasts',
]);

export function isWarning(code: ReasonCode): boolean {
  return warnings.has(code);
}
