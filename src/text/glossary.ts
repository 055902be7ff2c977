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
    'A notification of a failover or a lasting fault. pgkeeper [sends alerts](alerts.md) by running your `event_command`. Some commands, such as `pgkeeper test-page`, call an alert a page.',
    ['page', 'pager'],
  ),
  term(
    'cluster state',
    'The record of which node is master, which servers vote, and which standbys are synchronous. It is the single row of the table `pgkeeper.cluster_state`.',
  ),
  term(
    'commit gate',
    "pgkeeper's optional [module inside PostgreSQL](gate.md). The module rejects commits on a server that is no longer entitled to be master, even if the worker has died.",
    ['gate'],
  ),
  term(
    'commit hold',
    'A way to make commits wait while reads continue. The worker sets `synchronous_standby_names` to `pgkeeper_hold`, a name that no standby has.',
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
    "The procedure in which a node collects the votes of a majority to become master. A running master's election to stay master is called a claim.",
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
    '[How long the master may be unreachable](failover-timeout.md) before a standby replaces it. The timeout is `keepalive_time` times `keepalive_count`: 5 seconds in a cluster made by `pgkeeper init`, and otherwise 15 seconds by default. Some messages call it T.',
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
    "An automatic switchover just before the master's [systemd unit](systemd.md) or container stops. In codes such as `handover-stopped`, the word means the last part of any switchover.",
  ),
  term('high availability', "Writes resume without an operator's help after a node fails.", ['HA']),
  term(
    'lease',
    "The master's right to be master, for a limited time. The master keeps its lease by renewing the votes of a majority every few seconds.",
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
    'A time-limited permission for the master to [keep committing without its lease](losing-a-worker.md), for example while its worker restarts. Standbys must still confirm each commit. The setting `worker_grace` sets the time limit.',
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
    'The value of `synchronous_standby_names` that you configured. The worker adapts the active setting to the standbys that are available.',
    ['wish'],
  ),
  term(
    'synchronous set',
    'The standbys that can confirm a commit. Each acknowledged commit is stored on the required number of these standbys.',
  ),
  term(
    'vote',
    "A server's support for one node as master. A vote is an advisory lock on that server, so only one worker can hold it at a time.",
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
