/**
 * What each reason code means and what to do, in Markdown with links relative to docs/. The reader knows none of
 * pgkeeper's terms. After a change, run `node scripts/reason-page.mjs`.
 */
import type { ReasonCode } from '../core/model/reasons.js';
import { type CodeText, seeCheck } from './other-codes.js';

export const reasonAdvice: Readonly<Record<ReasonCode, CodeText>> = {
  'worker-started': ['The worker has started.', null],
  'not-registered': [
    'This server is not registered as a node.',
    '`pgkeeper init` and `pgkeeper join` register it in a moment. After an installation by hand, run `pgkeeper add-node`.',
  ],
  'standby-connected': ['This node is a standby of the master named in the message.', null],
  'replica-started': ['This server runs as a read replica, which does not vote.', null],
  'replica-follows': ['This read replica was told to stream from another server.', null],
  'replica-diverged': [
    'A read replica can no longer follow the master. The worker does not repair a replica that has a replay delay or was promoted by hand, because you may need its data.',
    "Save any data that you need from the replica. Then run `pgkeeper rejoin` on its host, which discards the replica's old data.",
  ],
  'replica-promoted': [
    'A read replica was promoted. Writes to that replica do not reach the cluster.',
    "If you promoted the replica with `pgkeeper take-over`, do nothing. If the promotion was a mistake, run `pgkeeper del-replica`, or run `pgkeeper rejoin` on the replica's host. A rejoin discards the replica's own writes.",
  ],
  'former-master': ['This node was the most recent master, but now runs as a standby.', null],
  'server-lost': [
    'The worker lost its connection to the local PostgreSQL server.',
    'The next log message says whether the server was stopped, crashed or hangs.',
  ],
  'server-stopped': [
    'PostgreSQL on the master was shut down cleanly.',
    'To avoid a failover, start the server again within the [failover timeout](failover-timeout.md).',
  ],
  'smart-shutdown': [
    'PostgreSQL is in a [smart shutdown](failures.md#a-smart-shutdown): it waits for clients to disconnect, and refuses new sessions.',
    'Finish the shutdown with `pg_ctl stop -m fast`. If the server is a standby, it then stays down until you start it.',
  ],
  'shutdown-escalated': [
    'A shutdown of PostgreSQL took too long, so the worker switched to a faster shutdown mode.',
    'If the new mode is `immediate`, look in the PostgreSQL log for what delayed the shutdown.',
  ],
  'server-crashed': [
    'The local PostgreSQL server crashed.',
    'The worker restarts the server. Read the PostgreSQL log to find the cause.',
  ],
  'server-found-fenced': [
    'PostgreSQL is down, and pgkeeper allows it to restart only as a standby.',
    "The worker starts the server. To find the cause, look for `guard-ends-server` or `guard-fenced-server` in the worker's log. If neither is there, read the PostgreSQL log.",
  ],
  'server-frozen': [
    'PostgreSQL on the master hangs, so the worker kills it.',
    'Check whether a disk hangs, or whether the host has run out of memory.',
  ],
  'server-overloaded': [
    'The master is [overloaded](failures.md#the-master-is-overloaded) but still answers, so there is no failover.',
    'Reduce the load, or look for a lock that blocks new logins.',
  ],
  'overload-ended': ['The master is no longer overloaded.', null],
  'renewal-late': [
    'The master was late in renewing its lease (its right to be master). A longer delay could cause a failover.',
    'Find out what stalled the hosts or the network, or [raise the failover timeout](settings.md#change-the-failover-timeout).',
  ],
  'server-unusable': [
    'The master runs, but clients cannot use it. The worker kills the server so that a standby takes over.',
    'Repair [the fault](failures.md#the-master-rejects-all-new-sessions) that the message reports.',
  ],
  'unusable-master-kept': [
    'Clients cannot use the master, but pgkeeper does not fail over. The message says why.',
    'Repair the fault on every node, starting with the master.',
  ],
  'disk-stalled': [
    'A disk has [stopped accepting writes](disk-full.md).',
    'Look for a frozen file system or a storage device that hangs.',
  ],
  'disk-full': [
    'A disk that PostgreSQL uses is full.',
    '[Free up space](disk-full.md), but never delete files from `pg_wal`.',
  ],
  'slot-given-up': [
    'The disk was nearly full, so the worker released the WAL that a replication slot was keeping.',
    '[Free up space](slots.md#when-the-disk-runs-short). A standby that used the slot may need a fresh copy of the data.',
  ],
  'wal-room-short': [
    'The disk that holds the WAL is nearly full, and the worker cannot free any space.',
    'Run `pgkeeper status` at once, and apply the fix that it shows.',
  ],
  'server-retired': [
    'The worker has stopped the former master, which can now restart only as a standby.',
    null,
  ],
  'server-retire-failed': [
    'The worker cannot kill some processes of the former master, usually because they wait for a disk (state D).',
    'Restart the host. The worker blocks the election of a new master until those processes are gone.',
  ],
  'server-started': ['The worker restarted PostgreSQL as a standby.', null],
  'server-start-failed': [
    'The worker [could not start PostgreSQL](node-down.md), and will try again.',
    'Correct the error shown in the message or the PostgreSQL log.',
  ],
  'limits-raised': [
    'The worker raised limits such as `max_connections` in `postgresql.auto.conf`, because a standby cannot start with lower limits than its master.',
    'Give every node the same values with `pgkeeper set`, which also removes what the worker wrote into `postgresql.auto.conf`.',
  ],
  'gate-missing': [
    'The server module `pg_keeper.so` is not installed, so the worker removed it from `shared_preload_libraries` to let PostgreSQL start.',
    'Install the module, and add `pg_keeper` back to `shared_preload_libraries` with `pgkeeper set`. Then run `pgkeeper restart --pending`.',
  ],
  'server-refuses': [
    "PostgreSQL runs but refuses the worker's connections, so the worker cannot manage it.",
    'Depending on the error, free up disk space, close some connections, or correct the password.',
  ],
  'server-back': ['The local PostgreSQL server answers again.', null],
  'master-suspected': [
    'The master has stopped answering this standby. The standby asks the other nodes whether they can still reach the master.',
    "If this happens often, check the master's load and the network.",
  ],
  'master-crashed': [
    'The master dropped its connections and refuses new ones. If no other node can reach the master either, the standbys elect a new master.',
    "Read the master's PostgreSQL log to find the cause.",
  ],
  'master-seen-by-peer': [
    'Another node still reaches the master, so there is no failover.',
    'If this repeats, check the network between this node and the master.',
  ],
  'master-back': ['The master answers again.', null],
  'master-without-lease': [
    "The master's worker is down or cannot reach a majority of the servers. For now, the master [still accepts commits](losing-a-worker.md) that its standbys confirm.",
    "Start the master's worker, or repair its network.",
  ],
  'master-lease-back': ['The master has the votes of a majority again.', null],
  'election-started': ['No node can reach the master, so this standby starts an election.', null],
  'election-first': ['This standby is the best candidate to become master.', null],
  'election-waits': ['This standby waits to let a better candidate go first.', null],
  'election-aborted': [
    'This standby gave up its attempt to become master.',
    'A standby with priority 0 always gives up. If no other standby becomes master, see [There is no master](no-master.md).',
  ],
  'no-majority': [
    '[Too few voting servers are reachable](no-master.md#most-servers-are-unreachable) to elect a master.',
    'Start the missing servers, or repair the network.',
  ],
  'no-tie-break': [
    'The master of two nodes does not answer. The standby cannot tell a lost host from a failed network, behind which the master goes on, so it waits.',
    "Repair the network, or start the master's host. If that host is down for good, run the command in the message. See [Run two nodes](two-nodes.md).",
  ],
  'awaits-fencing': [
    'The master of two nodes has lost its standby. Commits wait, because the standby may be running its `fencing_command` to take over.',
    'None, because commits go on after the time in the message. Check the standby and the network.',
  ],
  'votes-held': ['This node has won the votes of a majority.', null],
  'votes-refused': [
    'This standby got too few votes to become master, and will try again.',
    'A few of these messages are normal. If they continue, see [There is no master](no-master.md).',
  ],
  'vote-lock-freed': [
    'An application used the advisory lock that pgkeeper uses for votes, so the worker ended that session.',
    "Make the application use another advisory lock key. pgkeeper uses the cluster's system identifier as its key.",
  ],
  'operator-failover': [
    'An operator promoted a standby with `pgkeeper failover`.',
    'If servers were unreachable during the failover, never start them with their old data unless they can reach the new master. Cut off from the new master, they could [elect a second master](force-failover.md).',
  ],
  'peer-ahead': ['This standby wants to become master, but another standby has more WAL.', null],
  'nodes-frozen': [
    'The other standbys now replicate from this standby, which is about to become master.',
    null,
  ],
  'election-blocked': [
    'No standby is promoted, because acknowledged commits may exist only on servers that are down.',
    'Start one of the servers that the message lists. `pgkeeper explain` shows [your other choices](no-master.md#acknowledged-commits-could-be-missing).',
  ],
  'election-left-behind': [
    'This standby is not promoted, because its data is out of date. The standby was away for a long time while synchronous replication was off.',
    'Get the old master running again.',
  ],
  'election-stale': [
    'This standby is not promoted, because it [has not caught up](rebuild.md#if-the-master-is-lost-during-a-copy) since pgkeeper began to rewind or recopy its data.',
    'Get the old master running again.',
  ],
  'election-lagging': [
    'This standby is not promoted, because it may be further behind than [`max_failover_lag`](durability.md#limit-data-loss-with-asynchronous-replication) allows.',
    'Get the old master running again, or accept the loss of commits with `pgkeeper failover`.',
  ],
  'election-outwaits': [
    'The promotion is delayed until the old master can no longer accept commits. This wait is needed without synchronous replication, or when you accepted data loss.',
    null,
  ],
  'election-rivals': [
    'Another standby became unreachable while trying to become master, and may have succeeded. This standby delays its own promotion to avoid two masters.',
    null,
  ],
  'fencing-command-failed': [
    'Your `fencing_command` failed, so this standby is not promoted.',
    'Fix the command. The worker keeps retrying it, except [with two nodes](two-nodes.md#make-that-failover-automatic).',
  ],
  'command-done': ['One of your hook commands ran successfully.', null],
  'command-failed': [
    'One of your hook commands failed. The cluster is not affected.',
    'Fix the command. The worker retries only [`role_command`](hooks.md#write-a-role_command-script).',
  ],
  promoting: ['The worker is promoting this standby.', null],
  promoted: ['PostgreSQL has finished the promotion.', null],
  'epoch-established': ['A majority has recorded that this node is the new master.', null],
  'master-ready': ['This node is now the master, and accepts writes.', null],
  'no-transaction-ids': [
    'This node cannot become master, because PostgreSQL has run out of transaction IDs.',
    'Follow [the steps](wraparound.md) that `pgkeeper status` prints. The node then becomes master automatically.',
  ],
  'promotion-failed': [
    'The promotion of this standby did not finish, so another standby takes over.',
    'Read the PostgreSQL log to find the cause.',
  ],
  'promotion-void': [
    "This node's promotion was cancelled, because another node became master first.",
    'The node rejoins as a standby automatically.',
  ],
  'lease-kept': ['This node won the votes of a majority again, and stays master.', null],
  'lease-lapsed': [
    'The master could not renew its lease (its right to be master) with a majority of the servers in time.',
    "Check whether other servers were down or unreachable, or the master's worker hung. The setting [`worker_grace`](losing-a-worker.md) can keep the master running through short interruptions.",
  ],
  'claim-failed': [
    'This server was running as a master, but could not get the votes to stay master. The worker stops the server to prevent two masters.',
    'If no other node has become master, check the network.',
  ],
  'master-behind': [
    'The master has less WAL than a standby, for example because it was [restored from a backup](restored-master.md). The worker stops this outdated master. Any commits that the outdated master accepted since its restart are lost.',
    'If no standby takes over, run `pgkeeper explain`.',
  ],
  'master-behind-seen': [
    'This standby does not stream, because the master has less WAL than the standby.',
    "The master's data is outdated, so stop PostgreSQL on the master. Or start the master's worker, which then stops PostgreSQL.",
  ],
  'wal-differs': [
    'A standby has replayed WAL that the master lacks, so it cannot follow the master.',
    "Start the master's worker. If that worker logs `master-behind`, it handles the fault itself. If not, [choose which server's data to keep](restored-master.md#if-pgkeeper-reports-wal-differs).",
  ],
  'newer-master': ['This node has learned that another node was elected master.', null],
  'under-notice': [
    "The master's worker did not answer another node, so that node is preparing to replace the master.",
    "Unless you just restarted the worker, check the load and the network of the master's host.",
  ],
  outvoted: ['An election took place without this master, so another node may be master now.', null],
  'rejoin-waits': [
    'This node delays its [rejoin as a standby](rebuild.md), because stopping PostgreSQL would leave too few running servers for a majority.',
    'Start the servers that are down. After a limited time, the node rejoins anyway.',
  ],
  'rejoin-started': ['The worker has started to bring this server back as a standby.', null],
  'not-streaming': [
    'A standby is [not receiving WAL](node-down.md) from the master.',
    'Run `pgkeeper status`, and correct the error that it shows.',
  ],
  rejoined: ['This server is a standby again.', null],
  'wal-set-aside': [
    'A former master had WAL that no other node received. The worker saved that WAL before turning the server into a standby.',
    'You can [inspect the saved WAL](rebuild.md#inspect-commits-that-only-the-old-master-had).',
  ],
  'wal-thrown-away': [
    'A former master had WAL that no other node received, and the worker could not save that WAL.',
    "For next time, make sure that PostgreSQL's user can write to the parent of the data directory. If the WAL was too large to save, raise `pg_keeper.lost_wal_limit`.",
  ],
  'wal-archived': ['The worker archived WAL segments that were missing from the archive.', null],
  'archive-gap': [
    'The WAL archive may have [a gap](wal-archive.md#a-gap-in-the-archive). Point-in-time recovery cannot get past a gap.',
    'Take a new backup. If `pg_keeper.backup_command` is set, the worker takes that new backup for you.',
  ],
  'backup-failed': [
    'A [scheduled backup](backup-schedule.md#scheduled-backups) failed, and will be retried.',
    'Correct the error shown in the message.',
  ],
  'backup-overdue': [
    'No backup has succeeded within the [expected time](backup-schedule.md#watch-the-backups).',
    'Look for failed runs in the table `pgkeeper.backups`, or in the log of your own backup job.',
  ],
  'backup-lost': [
    'Files that the newest backup depends on have disappeared from the repository. pgkeeper requests a full backup.',
    'Stop whatever deletes files from the repository. If you schedule backups yourself, take a full backup.',
  ],
  'backup-damaged': [
    "The backup tool found damaged pages in the master's data.",
    '[Repair the damage](restore-tests.md#damaged-pages) soon, while a standby and an older backup are still intact.',
  ],
  'restore-test-failed': [
    'A scheduled [restore test](restore-tests.md) failed, so your backups may be unusable.',
    'Correct the error shown in the message, and run `pgkeeper restore test` on that node.',
  ],
  'restore-test-overdue': [
    'A scheduled [restore test](restore-tests.md) is overdue.',
    'Look for interrupted runs in the table `pgkeeper.restore_tests`.',
  ],
  'clone-command-failed': [
    '`pg_keeper.clone_command` could not restore a backup onto this node, so the worker copies the master with `pg_basebackup` instead.',
    'Repair `clone_command`, or take [a new backup](copy-a-node.md).',
  ],
  'logical-slot-lost': [
    'A logical replication slot [was lost](logical-replication.md#when-a-slot-is-lost) when the master changed.',
    'Create the slot on the new master, and resynchronize its consumer.',
  ],
  'user-slot-lost': [
    'One of [your physical replication slots](change-of-master.md#your-physical-slots) was lost when the master changed.',
    'If you still need the slot, create it on the new master.',
  ],
  'logical-slot-left': [
    'A standby has logical slots that the master lacks. These slots keep WAL until you drop them.',
    "On that standby, run `SELECT pg_drop_replication_slot('NAME')` for each slot.",
  ],
  'rejoin-refused': [
    "The worker refuses to rewind or recopy this server's data, because pgkeeper does not know this [PostgreSQL version](limits.md#an-unknown-major-version).",
    'Upgrade pgkeeper, and restart the worker.',
  ],
  'rejoin-failed': [
    'The worker could not bring this server back as a standby, and will try again.',
    'Correct the error shown in the message. If a rewind or copy has already begun, this node [cannot become master](rebuild.md#if-the-master-is-lost-during-a-copy) until it has caught up.',
  ],
  'sync-wish': ['The worker has read the `synchronous_standby_names` that you configured.', null],
  'sync-setting-lost': [
    '`synchronous_standby_names` disappeared from `postgresql.auto.conf`, so the worker set it again.',
    'To turn synchronous replication off, run `pgkeeper set synchronous_standby_names=`.',
  ],
  'sync-wish-unknown': [
    '`synchronous_standby_names` lists no registered node, so a failover can lose commits.',
    'Correct the names, unless you meant to list only Barman or `pg_receivewal`.',
  ],
  'sync-wish-refused': [
    'The worker rejected your new `synchronous_standby_names`, and keeps the old value.',
    'Correct the setting as the message says.',
  ],
  'sync-change': ['The worker is changing which standbys are synchronous.', null],
  'sync-changed': ['The worker has finished changing which standbys are synchronous.', null],
  'sync-change-abandoned': [
    'The worker could not finish a change of the synchronous standbys, and will try again. The attempt delayed commits by at most 3 seconds.',
    'If this repeats, look for a standby that does not flush its WAL, or end the session shown in the message.',
  ],
  'went-async': [
    'No synchronous standby is available, so new commits are stored only on the master.',
    'Start a standby, or repair its replication. `pgkeeper status` shows what is wrong.',
  ],
  'back-to-sync': ['Synchronous replication works again.', null],
  'commits-wait': [
    'Commits hang, for example because [`sync_mode = strict`](durability.md#strict-mode) requires a standby and none is available.',
    'Bring a standby back. To accept commits that only the master stores, run `pgkeeper set pg_keeper.sync_mode=auto`.',
  ],
  'commits-resumed': ['Commits no longer wait for a missing standby.', null],
  'strict-without-sync': [
    '`sync_mode = strict` has no effect, because synchronous replication is off.',
    'Turn synchronous replication on with `pgkeeper set pg_keeper.auto_sync=on`.',
  ],
  'one-zone': [
    "Commits do not wait for a standby in another [zone](zones.md) (such as a data centre), so losing the master's zone can lose commits.",
    seeCheck,
  ],
  'two-zones': ['Every commit is stored in two [zones](zones.md).', null],
  'zone-wait': [
    'Commits hang, because [`zone_mode = strict`](zones.md#strict-mode) needs a standby in another zone and none is available.',
    'Bring such a standby back. To accept commits in one zone only, run `pgkeeper set pg_keeper.zone_mode=auto`.',
  ],
  'standby-behind': [
    'A synchronous standby stays at least 16 MB behind, which can slow down commits.',
    'Check the disk and the network of that standby.',
  ],
  'standby-caught-up': ['A standby has caught up, and can be synchronous again.', null],
  'name-disputed': [
    "Another server replicates with a node's name as its `application_name`, so that node cannot be a synchronous standby.",
    'Stop the other server, or give it [its own name](failures.md#a-standbys-host-is-cloned).',
  ],
  'name-restored': ["The second server that replicated under a node's name has stopped doing so.", null],
  'slot-freed': [
    "An unknown server was using a node's replication slot, so the worker disconnected it.",
    'Stop that server, or clear its `primary_slot_name`.',
  ],
  'stream-stalled': [
    'Replication was stuck although both servers answer, so the worker made the standby reconnect.',
    'If this repeats, look for a firewall that [drops connections](failures.md#a-standby-fails).',
  ],
  'voter-added': ['A server now votes in elections of the master.', null],
  'voter-removed': ['A server no longer votes in elections of the master.', null],
  'node-following': ['A standby has started to follow this master.', null],
  'node-lost': [
    'A server of the cluster does not answer.',
    'Check that PostgreSQL runs there, and check the network.',
  ],
  'cannot-connect': [
    'The worker cannot connect to another server of the cluster.',
    'Correct the password, certificate, `pg_hba.conf` or address, as the error says. `pgkeeper check` tests every connection.',
  ],
  'login-fails': [
    "A worker's periodic [test login](connections.md#trial-logins-and-end-dates) to a server failed. Open connections still work, but a failover may fail.",
    'Correct the error shown in the message.',
  ],
  'failover-at-risk': [
    'A standby has a fault that could make a failover fail.',
    'Run `pgkeeper check` for the fix. The view [`pgkeeper.health`](sql.md#health-and-the-next-master) shows whether a failover would still work.',
  ],
  'failover-risk-ended': ['A standby no longer has the fault that could have made a failover fail.', null],
  'login-works': ["The worker's test login succeeds again.", null],
  'expires-soon': [
    'A certificate or password that the cluster uses expires soon.',
    'Renew the certificate or password before new connections start to fail. [Rotate certificates](rotate-certificates.md) has the steps for PostgreSQL and PgBouncer.',
  ],
  'expiry-ended': ['A certificate or password is no longer about to expire.', null],
  'address-changed': [
    'A new address from [`pgkeeper set-address`](change-address.md) has been registered.',
    null,
  ],
  'node-back': ['A server of the cluster answers again.', null],
  'leftover-held': [
    'A former master still accepted writes, so pgkeeper blocked its commits and ended its sessions.',
    "Start the worker on the former master's host.",
  ],
  'next-master': ['The message says which standby would take over if the master failed.', null],
  'two-nodes': [
    "The cluster has two nodes and no witness (a server that only votes). If the master's host is lost, you must run the failover yourself. With `quorum = survivor` the standby takes over by itself, but a network split can result in two masters and lost data.",
    'Add a [witness](witness.md), or set `fencing_command` on both nodes. See [Run two nodes](two-nodes.md).',
  ],
  'foreign-server': [
    "An unexpected server answers at a node's address, so pgkeeper ignores that node.",
    "Correct the node's address. If you renamed the server, restore its old `pg_keeper.node_name` and reload.",
  ],
  'witness-changed': [
    'An unexpected server answers at the address of a witness (a server that only votes), so that vote does not count.',
    '[Replace the witness](witness.md#replace-a-witness).',
  ],
  'master-left': [
    "The master's worker is stopping. If the worker stays down, a failover can follow.",
    'Start the worker again, or see [how to take a host down](host-maintenance.md).',
  ],
  'commits-left-behind': [
    "A removed node has commits that the current master lacks. The number of commits in the message includes pgkeeper's own.",
    '[Save the data that you need](force-failover.md#bring-the-lost-hosts-back) from the removed node before it joins again.',
  ],
  'replica-took-over': [
    'A read replica at your second site became master while the first site still runs, so both sites accept writes.',
    '[Choose one site](second-site.md#when-both-sites-run), and stop the other.',
  ],
  'removed-master-runs': [
    'A node that you removed because it was lost is running as a master again, so two masters may accept writes.',
    '[Choose which master to keep](second-site.md#when-both-sites-run), and stop the other.',
  ],
  'site-replaced': [
    'Your second site (the disaster recovery site) took over while this node was down. This node therefore accepts no writes.',
    '[Keep your clients at the second site](second-site.md#when-the-first-site-comes-back).',
  ],
  removed: [
    "The worker cannot find its node in pgkeeper's tables, so it does not manage the server.",
    'If you [removed the node](remove-node.md), stop its worker. If the role `pgkeeper` has lost a privilege, run `deploy/grants.sql` on the master.',
  ],
  'switchover-started': ['A switchover has started.', null],
  'target-warmed': ['The standby has warmed its cache before the switchover.', null],
  'target-not-warmed': [
    'The standby that will take over may not have warmed its cache. The switchover continues anyway.',
    null,
  ],
  'switchover-refused': [
    'A switchover was refused, because a safety check failed.',
    'Run `pgkeeper switchover --dry-run` to see every check.',
  ],
  'switchover-failed': [
    'A switchover failed.',
    'Run `pgkeeper status` to see which node is master. Correct the error shown in the message, and try again.',
  ],
  'switchover-done': ['The switchover is complete.', null],
  'handing-over': ['The master is shutting down cleanly for a switchover.', null],
  'handover-stopped': ['The old master has shut down for a switchover.', null],
  'handed-over': ['The chosen standby has received all WAL from the old master.', null],
  'handover-broken-off': [
    'A switchover was aborted, and the old master restarts as master.',
    'Look for `switchover-failed` in `pgkeeper events`.',
  ],
  'handover-not-resumed': [
    'The old master could not be restarted after an aborted switchover, so an election follows.',
    'Check whether a service manager started PostgreSQL during the switchover. If so, configure the service manager not to restart PostgreSQL after a clean shutdown.',
  ],
  'pools-pausing': ['PgBouncer is paused while the master restarts in place, so clients wait.', null],
  'pools-paused': ['PgBouncer was paused for a switchover, so clients wait.', null],
  'pools-resumed': ['PgBouncer was resumed.', null],
  'pools-resume-failed': [
    'The worker could not resume [PgBouncer](pool-problems.md#errors-and-what-to-do), so clients may still be waiting.',
    "Correct the error shown in the message, or run `RESUME` in PgBouncer's admin console.",
  ],
  'pools-paused-too-long': [
    'No new master appeared while PgBouncer was paused, so the worker resumes PgBouncer.',
    'Run `pgkeeper explain` to see why [there is no master](no-master.md).',
  ],
  'handover-received': ['This standby was chosen for a switchover, and starts its election.', null],
  'cluster-paused': [
    'The cluster is paused, so there is no automatic failover.',
    'Run `pgkeeper resume` when your work is done.',
  ],
  'cluster-resumed': ['The pause has ended, and automatic failover is on again.', null],
  'pause-overruled': [
    'The master failed while automatic failover was paused, and an operator allowed this standby to take over.',
    'After the failover, check in `pgkeeper status` whether the cluster is still paused.',
  ],
  'lease-lapsed-paused': [
    'The master lost contact with a majority of the servers while automatic failover was [paused](pause.md). The node stays master, because a paused cluster promotes no standby.',
    'Start the servers that are down, or repair the network.',
  ],
  'server-left-alone': [
    'PostgreSQL is down, and the worker does not start it, because the node is in maintenance or the cluster is paused.',
    'When your work is done, start the server, or end the maintenance or pause.',
  ],
  'crash-recovery': [
    'A PostgreSQL process crashed, so the server ended all sessions and ran crash recovery.',
    'The PostgreSQL log shows the process and its statement. If the process was killed by signal 9, check the kernel log for a lack of memory.',
  ],
  'failed-over': [
    'A failover has finished: a standby is the new master.',
    'The old master rejoins as a standby automatically. `pgkeeper history` shows the details.',
  ],
  'cluster-whole': ['The cluster is healthy again after a fault.', null],
  'finding-lasts': [
    'A problem or warning has lasted long enough to send [an alert](alerts.md).',
    'Apply the fix in the message.',
  ],
  'finding-ended': ['A problem or warning that caused an alert has ended.', null],
  'test-page': ['Somebody sent a test alert with `pgkeeper test-page`.', null],
};
