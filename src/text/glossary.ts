/** The terms of `pgkeeper help` and docs/glossary.md. After a change, run `node scripts/reason-page.mjs`. */

export interface Term {
  readonly name: string;
  /** Markdown, with links relative to docs/. */
  readonly meaning: string;
  /** Other words under which `pgkeeper help` finds the term. */
  readonly aliases: readonly string[];
}

function term(name: string, meaning: string, aliases: readonly string[] = []): Term {
  return { name, meaning, aliases };
}

export const glossary: readonly Term[] = [
  term(
    'alert',
    'A notification of a failover or a lasting fault. pgkeeper [sends alerts](alerts.md) by running your `event_command`. In names such as `pgkeeper test-page`, "page" means alert.',
    ['page', 'pager'],
  ),
  term(
    'cluster state',
    'The record of which node is master, which servers vote, and which standbys are synchronous. It is the single row of the table `pgkeeper.cluster_state`.',
  ),
  term(
    'commit gate',
    "Part of pgkeeper's [module inside PostgreSQL](gate.md), which is optional unless you use connection pools. The commit gate rejects commits on a server that has lost the right to be master. It works even if the pgkeeper worker has died.",
    ['gate'],
  ),
  term(
    'commit hold',
    'A way to make commits wait while reads continue. The worker sets `synchronous_standby_names` to `pgkeeper_hold`. No standby has that name, so no commit is confirmed.',
    ['pgkeeper_hold'],
  ),
  term(
    'degraded',
    'Synchronous replication is configured, but no synchronous standby is available. New commits are then stored only on the master.',
  ),
  term(
    'disaster recovery',
    'Getting the database running again after all nodes are lost, [from a backup](disaster-recovery.md) or [at a second site](second-site.md).',
    ['DR'],
  ),
  term(
    'election',
    'The procedure in which a node collects the votes of a majority to become master. If the node is already running as master, messages call the election a claim.',
    ['claim'],
  ),
  term(
    'epoch',
    'A number that rises with every election of a master, sometimes by more than one. The master with the highest epoch is the current one.',
  ),
  term(
    'failover',
    'Promoting a standby because [the master has failed](failures.md). pgkeeper does this automatically.',
  ),
  term(
    'failover timeout',
    '[How long the master may be unreachable](failover-timeout.md) before a standby replaces it. The timeout is `keepalive_time` multiplied by `keepalive_count`. The default is 15 seconds, but `pgkeeper init` sets 5 seconds. Some messages call it T.',
    ['T', 'failover time'],
  ),
  term(
    'fenced',
    'A fenced server is prevented from accepting writes. The server can start only as a standby, and does not replicate until its worker connects it to the master.',
    ['fence', 'fencing'],
  ),
  term(
    'finding',
    'A [problem or warning](monitoring.md) that `pgkeeper status` or `pgkeeper check` reports, together with its fix. JSON output calls the fix `mend`.',
  ),
  term(
    'guard',
    "A small process beside the master's worker. If the worker dies or hangs for too long, [the guard kills PostgreSQL](losing-a-worker.md), so that a standby can take over safely.",
    ['watchdog'],
  ),
  term(
    'handover',
    "The switchover that pgkeeper makes automatically when you stop the master's [systemd unit](systemd.md) or container. Log codes such as `handover-stopped` appear in all other switchovers too.",
  ),
  term('high availability', "Writes resume without an operator's help after a node fails.", ['HA']),
  term(
    'lease',
    "The master's right to be master, for a limited time. The master must renew its lease with a majority of the servers every few seconds.",
  ),
  term('majority', 'More than half of the nodes and witnesses, such as two out of three.', ['quorum']),
  term(
    'master',
    'The one server that accepts writes. PostgreSQL calls it the primary, and Patroni the leader.',
    ['leader'],
  ),
  term('node', 'A PostgreSQL server with its worker. A node votes in elections, and can become master.', [
    'member',
  ]),
  term(
    'permit',
    'A permit lets the master [keep committing for a limited time](losing-a-worker.md) when it cannot renew its lease (its right to be master), for example while its worker restarts. Standbys must still confirm each commit. The setting `worker_grace` sets the time limit.',
  ),
  term(
    'PITR',
    'Point-in-time recovery: restoring [a table](restore.md) or [the whole cluster](go-back-in-time.md) to a past moment.',
    ['point-in-time recovery'],
  ),
  term(
    'pool',
    'A [PgBouncer](pgbouncer.md) between your applications and the master. pgkeeper pauses the pool during a switchover, so that clients wait instead of getting errors.',
    ['pooler'],
  ),
  term('primary', 'The name that PostgreSQL uses for the master: the one server that accepts writes.'),
  term(
    'read replica',
    'A standby [for read-only queries](replicas.md). Unlike a node, a read replica does not vote, is never synchronous, and is never promoted automatically.',
    ['replica'],
  ),
  term(
    'registry',
    "pgkeeper's own tables, in the schema `pgkeeper`. These tables replicate with your data, so you need no etcd or similar store.",
  ),
  term(
    'rejoin',
    'Turning a former master or a diverged server back into a standby, with `pg_rewind` or a fresh copy of the data.',
  ),
  term(
    'RPO',
    'Recovery point objective: how much committed data you can lose [in a failover](durability.md) or [in a restore](backup-schedule.md).',
    ['recovery point objective'],
  ),
  term('RTO', 'Recovery time objective: [how long writes can be unavailable](failures.md) after a failure.', [
    'recovery time objective',
  ]),
  term('split brain', 'Two servers both act as master and acknowledge commits, so their data diverges.'),
  term(
    'standby',
    "A server that replays the master's WAL by streaming replication, and accepts only reads.",
    ['secondary'],
  ),
  term(
    'switchover',
    'A [planned change of master](switchover.md), which loses no commits. Run `pgkeeper switchover` to start one.',
  ),
  term(
    'sync wish',
    'The value of `synchronous_standby_names` that you configured. The value in effect can differ, because the worker adjusts it when standbys fail or return.',
    ['wish'],
  ),
  term(
    'synchronous set',
    'The standbys that can confirm a commit. Your `synchronous_standby_names` says how many of them must store each commit.',
  ),
  term(
    'vote',
    'Each node and witness has one vote in the election of a master. A vote is an advisory lock on the voting server, so only one worker can hold it at a time.',
  ),
  term('voter', 'A server that has a vote: a node or a witness.'),
  term(
    'witness',
    'A separate PostgreSQL server that [only votes](witness.md), and holds none of your data. A witness gives a cluster of two nodes its third vote.',
    ['arbiter'],
  ),
  term(
    'worker',
    'The pgkeeper process that runs beside each PostgreSQL server. The workers monitor the master, and carry out failovers.',
    ['agent'],
  ),
  term('zone', 'A group of servers that [can fail together](zones.md), such as a data centre.', [
    'failure domain',
  ]),
];
