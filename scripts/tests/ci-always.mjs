// The files that every run of `npm test -- --ci` has. They guard the two guarantees and the upgrades.
// Each is named, so that a new file does not join them by its folder. Their time is taken from the files that run in turn.

const inFolder = (folder, names) => names.split(/\s+/).map((name) => `${folder}/${name}`);

export const alwaysInCi = [
  ...inFolder('simulation', 'failover-cost new-epoch new-desired-sync scenarios spin/protocol storms'),
  ...inFolder('faults', 'busy-master'),
  ...inFolder('integration/parallel', 'major-upgrade rolling-upgrade'),
  ...inFolder(
    'integration/serial',
    'epoch-record gate-cluster guard guard-process kill later-timeline lost-disk notices partitions',
  ),
  ...inFolder(
    'integration/servers',
    `add-node-password assumptions clone-command commands-refused copy-inside copy-source
    former-master gate-build gate-neighbours gate-permit gate-subscription gate-watcher half-rewound
    logical-stop master-again older-source poll proxy/pool-differential proxy/pooled-sessions private-server promotion-watch
    registry-addresses registry-clone-name registry-concurrency registry-conninfo
    registry-locks registry-polling registry-promoted registry-replicas registry-rights
    registry-tables registry-upgrade registry-worker-warning registry-writers replacement resignation
    reused-sessions round-trips schema-drift server-unit version-facts vote-sessions vote-transfer
    wal-comparison`,
  ),
];

/** These also run on the newest version of PostgreSQL. */
export const alwaysOnNewest = [
  // That version comes with the newest pgBackRest.
  ...inFolder('integration/parallel', 'restore/damage'),
  ...inFolder('integration/servers', 'assumptions gate poll version-facts vote-sessions'),
];
