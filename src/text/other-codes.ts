/** The codes that are no decisions of a worker. The rules of reason-advice.ts apply to their texts. */

export interface CodeText {
  readonly meaning: string;
  readonly advice: string | null;
}

export type CodeTable = Readonly<Record<string, CodeText>>;

export const guardCodes = {
  'guard-ends-server': {
    meaning:
      "The master's deadline has passed and its worker did not renew it, so the guard kills the server.",
    advice:
      'Find out whether the worker was stopped, hung or lost its majority. With `worker_grace`, a healthy master [stays longer](failures.md#a-master-without-its-lease).',
  },
  'guard-ended-server': {
    meaning: 'The guard has killed the server, which can restart only as a standby.',
    advice: 'Start the worker if it does not run. It brings the server back.',
  },
  'guard-spares-server': {
    meaning: "The master's deadline has passed, but the server keeps running while its permit is valid.",
    advice:
      'Start the worker, or let it reach a majority. See [A master without its lease](failures.md#a-master-without-its-lease).',
  },
  'guard-fenced-server': {
    meaning:
      "The master's deadline has passed, and its server has crashed or shut down. It can restart only as a standby.",
    advice: 'Start the worker if it does not run. It brings the server back.',
  },
  'guard-failed': {
    meaning: 'The guard cannot open the data directory, or server processes have survived its kill.',
    advice: 'Check the rights of the data directory, or look for processes that wait for a disk (state D).',
  },
} satisfies CodeTable;

export const registryCodes = {
  'node-added': { meaning: 'A node was registered.', advice: null },
  'node-removed': { meaning: 'A node was removed from the registry.', advice: null },
  'witness-added': { meaning: 'A witness was registered.', advice: null },
  'witness-removed': { meaning: 'A witness was removed from the registry.', advice: null },
  'replica-added': { meaning: 'A replica was registered.', advice: null },
  'replica-removed': { meaning: 'A replica was removed from the registry.', advice: null },
  'upstream-set': { meaning: 'The upstream of a replica was changed.', advice: null },
  'made-node': { meaning: 'A replica was turned into a node.', advice: null },
  'made-replica': { meaning: 'A node was turned into a replica.', advice: null },
  paused: {
    meaning: 'An operator paused automatic promotion and fencing.',
    advice: 'Run `pgkeeper resume` when the work is done.',
  },
  'maintenance-begun': {
    meaning: 'A node is in maintenance: it is not promoted, and its worker leaves its server alone.',
    advice: 'Run `pgkeeper maintenance NODE off` when the work is done.',
  },
  'maintenance-ended': { meaning: 'The maintenance of a node has ended.', advice: null },
  'priority-set': { meaning: 'The priority of a node was changed.', advice: null },
  'rebuild-requested': {
    meaning: 'An operator requested a fresh copy for a standby or replica.',
    advice: null,
  },
  'zone-set': { meaning: 'The zone of a server was changed.', advice: null },
  'replication-host-set': {
    meaning: 'The address at which standbys replicate from a node was changed.',
    advice: null,
  },
} satisfies CodeTable;

export const upgradeCodes = {
  upgraded: { meaning: 'The cluster was upgraded to a new major version of PostgreSQL.', advice: null },
  'upgrade-aborted': {
    meaning: 'A major upgrade was aborted.',
    advice: 'Correct what the message names, and run [the upgrade](major-upgrade.md) again.',
  },
  'upgrade-step-failed': {
    meaning: 'A step of a major upgrade failed on one node.',
    advice:
      'Correct what the message names. See [An interrupted upgrade](troubleshooting.md#an-interrupted-upgrade).',
  },
  'upgrade-warning': {
    meaning: 'A major upgrade found a fault that does not stop it.',
    advice: 'Correct what the message names.',
  },
  'upgrade-statistics-failed': {
    meaning: "The planner's statistics could not be collected after a major upgrade.",
    advice: 'Run `vacuumdb --all --analyze-in-stages` on the master, as a superuser.',
  },
} satisfies CodeTable;

export const historyCodes = {
  crash: {
    meaning: 'The old master dropped its connections and refused new ones, or its worker reported a crash.',
    advice: 'Read its server log for the cause.',
  },
  shutdown: {
    meaning: 'The old master was shut down cleanly, and not started again in time.',
    advice: 'Run `pgkeeper switchover` before planned work on the master.',
  },
  'hung-server': {
    meaning: 'The old master stopped answering, and its worker killed it.',
    advice: 'Look for a disk that hangs, or a host that has run out of memory.',
  },
  'unusable-server': {
    meaning:
      'The old master [served no clients](failures.md#a-master-that-serves-nobody), and its worker killed it.',
    advice: 'Repair the cause, which the event `server-unusable` names.',
  },
  'silent-master': {
    meaning: 'The old master stopped answering.',
    advice: 'Look for a lost host, a network partition or a stall.',
  },
  'silent-worker': {
    meaning: "The old master's worker hung or was not running, so the guard killed the server.",
    advice:
      "Read that worker's log. With `worker_grace`, a healthy master [stays longer](failures.md#a-master-without-its-lease).",
  },
  'lost-lease': {
    meaning: "The old master's worker got no majority of the votes within `worker_grace` or `hold_time`.",
    advice: 'Check the network between that host and the other voters.',
  },
  switchover: { meaning: 'The master was moved on purpose.', advice: null },
  'operator-failover': {
    meaning: 'An operator promoted a standby. `pgkeeper history` prints this as "manual failover".',
    advice: null,
  },
  upgrade: { meaning: 'A major upgrade restarted the master, which stayed the same node.', advice: null },
} satisfies CodeTable;
