/** The codes that are no decisions of a worker. The rules of reason-advice.ts apply to their texts. */

/** Without advice, nobody needs to act. */
export type CodeText = readonly [meaning: string, advice: string | null];

export type CodeTable = Readonly<Record<string, CodeText>>;

export const seeCheck = 'Run `pgkeeper check` for the fix.';

export const guardCodes = {
  'guard-ends-server': [
    "The master's worker did not renew its right to be master in time, so the guard process kills PostgreSQL.",
    'Find out whether the worker was stopped, hung, or could not reach a majority of the servers. [`worker_grace`](losing-a-worker.md) gives the worker more time.',
  ],
  'guard-ended-server': [
    "pgkeeper's guard process has killed PostgreSQL, which can now restart only as a standby.",
    'Make sure that the worker runs. The worker then restarts PostgreSQL.',
  ],
  'guard-spares-server': [
    "The master's worker did not renew its right to be master. pgkeeper's guard process [lets PostgreSQL keep running](losing-a-worker.md) for a limited time.",
    "Start the master's worker, or repair its network.",
  ],
  'guard-fenced-server': [
    'PostgreSQL on the master is down, and its right to be master has expired. The server can restart only as a standby.',
    'Make sure that the worker runs. The worker then restarts PostgreSQL.',
  ],
  'guard-failed': [
    "pgkeeper's guard process cannot open the data directory, or could not kill all PostgreSQL processes.",
    "Check the directory's permissions, or look for processes that wait for a disk (state D).",
  ],
} satisfies CodeTable;

export const registryCodes = {
  'node-added': ['A node was added to the cluster.', null],
  'node-removed': ['A node was removed from the cluster.', null],
  'witness-added': ['A [witness](witness.md) was added to the cluster.', null],
  'witness-removed': ['A [witness](witness.md) was removed from the cluster.', null],
  'replica-added': ['A read replica was added to the cluster.', null],
  'replica-removed': ['A read replica was removed from the cluster.', null],
  'upstream-set': ['A read replica was set to stream from another server.', null],
  'made-node': ['A read replica was turned into a node, which votes and can become master.', null],
  'made-replica': ['A node was turned into a read replica.', null],
  paused: ['An operator paused automatic failover.', 'Run `pgkeeper resume` when the work is done.'],
  'maintenance-begun': [
    'A node was put into maintenance.',
    'Run `pgkeeper maintenance NODE off` when the work is done.',
  ],
  'maintenance-ended': ['A node was taken out of maintenance.', null],
  'priority-set': ['The failover priority of a node was changed.', null],
  'rebuild-requested': ["An operator requested a fresh copy of a standby's data.", null],
  'zone-set': ['The [zone](zones.md) of a server was changed.', null],
  'replication-host-set': ['The address at which standbys replicate from a node was changed.', null],
} satisfies CodeTable;

export const upgradeCodes = {
  upgraded: ['The cluster was upgraded to a new major version of PostgreSQL.', null],
  'upgrade-aborted': [
    'A major upgrade was aborted.',
    'Correct the error shown in the message, and run [the upgrade](major-upgrade.md) again.',
  ],
  'upgrade-step-failed': [
    'A step of a major upgrade failed on one node.',
    'See [A major upgrade was interrupted](upgrade-interrupted.md).',
  ],
  'upgrade-warning': [
    'A major upgrade found a fault, but continues.',
    'Correct the fault shown in the message.',
  ],
  'upgrade-statistics-failed': [
    "The planner's statistics could not be collected after a major upgrade.",
    'Run `vacuumdb --all --analyze-in-stages` on the master, as a superuser.',
  ],
} satisfies CodeTable;

export const historyCodes = {
  crash: ['PostgreSQL crashed on the old master.', 'Read its log to find the cause.'],
  shutdown: [
    'The old master was shut down cleanly, and not started again in time.',
    'Run `pgkeeper switchover` before planned work on the master.',
  ],
  'hung-server': [
    'PostgreSQL hung on the old master, so the worker killed it.',
    "Check that host's disks and memory.",
  ],
  'unusable-server': [
    '[Clients could not use](failures.md#the-master-rejects-all-new-sessions) the old master, so the worker killed it.',
    'The event `server-unusable` shows the fault to repair.',
  ],
  'silent-master': [
    'The old master stopped answering.',
    'Check whether its host went down, stalled, or lost its network.',
  ],
  'silent-worker': [
    "The old master's worker hung or was not running, so pgkeeper's guard process killed PostgreSQL.",
    "Read that worker's log. [`worker_grace`](losing-a-worker.md) gives a worker more time.",
  ],
  'lost-lease': [
    "The old master's worker could not reach a majority of the servers in time.",
    'Check the network between that host and the other nodes.',
  ],
  switchover: ['The master was changed on purpose, by a switchover.', null],
  'operator-failover': [
    'An operator forced the failover with `pgkeeper failover` or `failover_here()`. `pgkeeper history` prints this reason as "manual failover".',
    null,
  ],
  upgrade: ['A major upgrade restarted the master. The same node stayed master.', null],
} satisfies CodeTable;
