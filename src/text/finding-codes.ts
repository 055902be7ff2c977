/** The codes of the findings that alerts and metrics show. Each finding has its own fix, so the advice is general. */
import { type CodeTable, seeCheck } from './other-codes.js';

const seeStatus = 'Run `pgkeeper status` for the fix.';
const seeExplain = 'Run `pgkeeper explain` for details.';

/** A finding whose code is also a reason code has no row: that of the reason code explains both. */
export const findingCodes: CodeTable = {
  failover: ['A failover might not work if the master failed now.', seeExplain],
  'former-master-runs': [
    'A node that you removed because it was lost is running as a master again.',
    'Stop one of the two masters.',
  ],
  'no-master': ['The cluster has no master, so writes fail.', seeExplain],
  'no-candidate': [
    'No standby is allowed to become master.',
    'Give a standby a priority above 0, or end its maintenance.',
  ],
  'lag-limit': [
    'Every standby is further behind than `max_failover_lag` allows, which blocks a failover.',
    seeExplain,
  ],
  'stale-data': [
    'The only standby that could take over has not caught up since pgkeeper began to rewind or recopy its data.',
    seeExplain,
  ],
  'lacks-commits': [
    'A node is missing acknowledged commits.',
    'Do not fail over to that node. Its worker repairs it automatically.',
  ],
  'elections-fail': ['A standby keeps failing to get elected.', "Read the log of that standby's worker."],
  'slow-election': ['A failover would take longer than usual.', seeExplain],
  'startup-grace': [
    'The standbys have just started, so they give the master extra time to boot (`pg_keeper.startup_grace`) before they replace it.',
    'Wait. If the master will not come back, run `pgkeeper failover NODE`.',
  ],
  'apply-delay': [
    'A standby has `recovery_min_apply_delay` set, which can hold up a failover.',
    'Set the delay to 0 on that standby.',
  ],
  archive: ["A failover would have to wait for a standby's `restore_command`.", seeExplain],
  'recovery-conflict': ['A query on a standby blocks the replay of WAL.', 'End that query.'],
  'replay-paused': [
    'WAL replay is paused on a standby.',
    'Run `pgkeeper check` for the fix. If a limit such as `max_connections` is lower than on the master, resuming replay shuts the standby down.',
  ],
  'vote-lock': [
    'Another application holds the advisory lock that pgkeeper uses to elect a master.',
    'End the sessions that `pgkeeper explain` lists.',
  ],
  'other-history': [
    "A node's WAL has diverged from the master's, and the node's worker is not running.",
    'Start that worker, which rewinds the server.',
  ],
  unreachable: [
    'A PostgreSQL server does not answer, or its own pgkeeper worker cannot connect to it.',
    seeStatus,
  ],
  'unreachable-from-here': [
    'This host cannot reach a server that the other nodes can reach.',
    "Run `pgkeeper check` on that server's host.",
  ],
  full: [
    'A server has few or no free connections.',
    'End the sessions that the message lists, or raise `max_connections` with `pgkeeper set`.',
  ],
  'role-limit': [
    'A database role that pgkeeper or PgBouncer uses has reached, or nearly reached, its `CONNECTION LIMIT`.',
    'Remove the limit with `ALTER ROLE`.',
  ],
  'few-wal-senders': [
    'So many WAL senders are in use that a standby may be unable to connect.',
    'Stop the replication clients that the message lists, or raise `max_wal_senders`.',
  ],
  'few-slots': [
    'A server has too few free replication slots to add or rebuild a node.',
    'Drop unused slots, or raise `max_replication_slots`.',
  ],
  'disk-low': [
    'A disk is low on space or inodes, or will be full within hours.',
    '[Free up space](disk-full.md). The message lists what uses the disk.',
  ],
  'no-session': ["A standby's worker is not connected to one of the other servers.", seeCheck],
  'no-worker': [
    'The pgkeeper worker is not running on a node.',
    'Start the worker on that host, and read its log.',
  ],
  'no-vote': [
    'A server does not vote for the master. Either the server is new, or the master cannot get its vote.',
    "A new node votes once it streams from the master, and a new [witness](witness.md) once it answers. Otherwise read the log of the master's worker.",
  ],
  'without-lease': [
    "The master's worker is down or cannot reach a majority of the servers, but the master [still runs](losing-a-worker.md).",
    "Start the master's worker, or repair its network.",
  ],
  lease: [
    'The master lacks the votes of a majority of the servers, which it needs to stay master.',
    "Read the log of the master's worker.",
  ],
  quorum: [
    'The cluster has too few voting servers or an even number of them, or its nodes have different values of `pg_keeper.quorum`.',
    seeCheck,
  ],
  'two-strict-nodes': [
    'With two nodes and `quorum = strict`, writes stop when either node fails.',
    'Add a third node or a [witness](witness.md), or run `pgkeeper set pg_keeper.quorum=auto`. See [Run two nodes](two-nodes.md).',
  ],
  'foreign-witness': [
    'An unexpected server answers at the address of a witness (a server that only votes).',
    '[Replace the witness](witness.md#replace-a-witness).',
  ],
  'second-writable': [
    'A node other than the master accepts writes.',
    'Keep clients away from that node, and start its worker.',
  ],
  registry: ["pgkeeper's tables are inconsistent, or do not match the servers.", seeCheck],
  unregistered: ['This server is not registered as a node.', 'Run `pgkeeper join` or `pgkeeper add-node`.'],
  node_name: ["A server's `pg_keeper.node_name` differs from its registered name.", seeCheck],
  'shared-name': [
    'Two servers replicate with the same `application_name`.',
    'Stop the server that is not the real node.',
  ],
  'archive-discarded': [
    '`archive_command` throws the WAL away, for example because it is `/bin/true`.',
    'Correct the command with `pgkeeper set`, and take a backup.',
  ],
  'standby-cannot-archive': [
    'A standby would be unable to archive WAL or take backups if it became master.',
    'On that host, repair the mount, key or file shown in the error.',
  ],
  'unchecked-stream': [
    'A server replicates under the name of a node that is down.',
    'If that server is a copy of the node, stop it.',
  ],
  'last-contact': [
    'A standby has lost contact with the master.',
    'Run `pgkeeper explain` to see why no standby has taken over.',
  ],
  'far-behind': [
    'A standby or read replica lags by 128 MB or more.',
    'Check its network and disk, and look for long queries on it.',
  ],
  degraded: [
    'No synchronous standby is available, so new commits are stored only on the master.',
    'Start a standby, or repair its replication.',
  ],
  'sync-weakened': [
    'Synchronous replication is off or weaker than configured, so a failover can lose commits.',
    'Run the command that `pgkeeper check` prints.',
  ],
  'too-few-standbys': [
    'Commits are confirmed by fewer standbys than you configured.',
    'Bring the missing standbys back.',
  ],
  'slow-commits': ['Commits are slow, because they wait for a standby.', seeStatus],
  'idle-strict-mode': [
    '`sync_mode = strict` has no effect, because synchronous replication is off.',
    seeStatus,
  ],
  'idle-zone-mode': [
    '`zone_mode = strict` should make commits wait for a standby in another [zone](zones.md). It has no effect, because no node has a zone or synchronous replication is off.',
    seeStatus,
  ],
  replica: ['A read replica is down, or receives no WAL.', seeStatus],
  overloaded: [
    'The master is [overloaded](failures.md#the-master-is-overloaded).',
    'Reduce the load on the master.',
  ],
  'lacks-cpu': [
    'There is no master, and hosts get [too little CPU time](no-master.md#the-hosts-lack-cpu-time) to elect one quickly.',
    'Stop other work on those hosts, or raise their CPU limit.',
  ],
  disk: ['A disk is full, or has stopped accepting writes.', 'See [A disk is full or hangs](disk-full.md).'],
  'gate-closed': [
    "pgkeeper's server module (the [commit gate](gate.md)) rejects commits on the master, because it has no proof that this server is still the master.",
    "Start the master's worker. If it already runs, read its log.",
  ],
  'gate-unarmed': [
    "pgkeeper's [module that stops a former master from committing](gate.md) is not active on a node yet.",
    "Start that node's worker. If it already runs, its log says why.",
  ],
  'gate-off': [
    "pgkeeper's [module that stops a former master from committing](gate.md) is turned off on a node.",
    'Run `pgkeeper set pg_keeper.gate=on`.',
  ],
  'gate-outdated': [
    "A server still runs an older version of pgkeeper's server module.",
    'Install the current `pg_keeper.so` there, and run `pgkeeper restart NODE`.',
  ],
  'unknown-version': [
    "This pgkeeper release does not know a server's PostgreSQL version.",
    'Upgrade pgkeeper.',
  ],
  replaced: [
    'PostgreSQL was updated on disk, but the server still runs the old program.',
    'Run `pgkeeper restart --pending`.',
  ],
  outside: [
    'A PostgreSQL server runs outside its systemd unit, so `systemctl` cannot restart it.',
    seeStatus,
  ],
  stopped: ["An administrator or a package upgrade stopped PostgreSQL's systemd unit.", 'Start that unit.'],
  'lost-settings': [
    "Lines that `pgkeeper init` or `pgkeeper join` wrote are missing from a server's configuration.",
    '[Put back the lines](missing-files.md) that `pgkeeper check` shows.',
  ],
  'not-applied': [
    '`pgkeeper run`, which runs a node in a container, could not apply an option or a file, such as its settings, password or certificate file.',
    'Run `pgkeeper status` to see what failed.',
  ],
  'not-ready': ['A standby has a fault that could make a failover fail.', seeCheck],
  'login-in-doubt': ["A worker's test login fails, perhaps only because of high load.", seeStatus],
  'slow-lookup': ["Resolving a node's host name is slow.", 'Repair your DNS servers, or use `/etc/hosts`.'],
  'socket-lost': [
    'A server runs, but its Unix socket is missing or denies access.',
    'Run `pgkeeper status` for the fix. Only a restart of PostgreSQL recreates a missing socket.',
  ],
  'listener-closed': ["A worker's HTTP port is closed, so HAProxy cannot check that node.", seeStatus],
  'unknown-to-proxy': ['A node is missing from the configuration of an HAProxy.', seeStatus],
  'unreached-by-proxy': [
    'An HAProxy cannot reach a node, so its clients are cut off whenever that node is master.',
    "Check the firewalls, and the node's address, HTTP port and PostgreSQL port in `haproxy.cfg`.",
  ],
  'pool-fails': [
    'A PgBouncer pool is down, paused or full, or cannot reach the master.',
    '`pgkeeper check` tests each pool, and says what to do.',
  ],
  maintenance: [
    'A node is in maintenance, so it cannot become master.',
    'Run `pgkeeper maintenance NODE off` when your work is done.',
  ],
  'pending-restart': [
    'A changed setting takes effect only after a restart of PostgreSQL.',
    'Run `pgkeeper restart --pending`.',
  ],
  'request-open': [
    'A requested switchover or failover has not finished yet.',
    'Run `pgkeeper events` to see its progress.',
  ],
  'password-change-open': [
    "A [change of pgkeeper's database password](change-password.md) is not finished.",
    seeStatus,
  ],
  'archive-failing': [
    '`archive_command` fails, so WAL piles up and a restore would miss the newest commits.',
    'Look for the error in the message or the PostgreSQL log. Repair the archive, or correct the command.',
  ],
  'archive-foreign-timeline': [
    'Another server has written a later timeline into the WAL archive, so archiving could stop after a failover.',
    'Stop that server, and [move its files out of the archive](wal-archive.md#another-servers-timeline-in-the-archive).',
  ],
  'archive-stalled': ['`archive_command` hangs, or its program is missing.', 'Read the PostgreSQL log.'],
  'archive-behind': [
    'Archiving is slower than the writes, so WAL waits more than 4 minutes to be archived.',
    'Check the backup repository and the network, or archive in parallel.',
  ],
  'archive-suspended': [
    '`archive_mode` is on but `archive_command` is empty, so WAL piles up.',
    'After a major upgrade, run `pgkeeper upgrade` again. Otherwise set `archive_command`.',
  ],
  'old-transaction-ids': [
    'Transaction ID wraparound is approaching, at which point PostgreSQL stops accepting writes.',
    'End whatever blocks vacuum, and run `VACUUM` in the database shown in the message.',
  ],
  'slot-keeps-wal': [
    'One of your own replication slots keeps more than 5 GB of WAL on the master.',
    'Let the client that uses the slot catch up, or drop the slot. Set `max_slot_wal_keep_size` to protect the disk.',
  ],
  'vacuum-blocked': [
    'A replication slot or an old transaction prevents vacuum from removing dead rows on the master.',
    'End the old transaction, or bring back the node or client that uses the slot.',
  ],
  'many-subtransactions': [
    'An open transaction has over 64 subtransactions. If a standby starts now, it refuses connections until that transaction ends.',
    'Do not restart a standby until the transaction has ended. `pgkeeper restart` waits automatically.',
  ],
  'read-only-master': [
    '`default_transaction_read_only` is on for the master, or for all your databases.',
    'Turn the setting off with `pgkeeper set` or `ALTER DATABASE`.',
  ],
  'event-command-fails': [
    '`event_command` failed on a node, so you may miss alerts.',
    'Correct the command, and run `pgkeeper test-page`.',
  ],
  'failed-check': [
    "A worker's periodic check has found a fault.",
    "Run `pgkeeper check` on that node's host.",
  ],
  unverified: [
    'pgkeeper could not read some information from a server.',
    'Correct the error shown in the message.',
  ],
};
