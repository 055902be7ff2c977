import { sourceOf } from './jobs.mjs';

export const newestMajor = 19;
/** It takes the place of the newest version if that cannot be had. */
export const previousMajor = newestMajor - 1;
export const oldestMajor = 14;
/** What new users install. `--ci`, `--full`, `--all` and the faults run on these. */
export const currentMajor = 18;
export const currentNodeMajor = 24;

/**
 * These files depend on the major version: SQL, views and functions, votes, the gate, logical slots, rewind
 * and the change of master. `--all` repeats them on the other versions.
 */
const versionFiles = [
  'parallel/five-nodes',
  'parallel/logical-leftovers',
  'parallel/logical-slots',
  'parallel/major-upgrade',
  'parallel/rejoin',
  'parallel/rejoin-failures',
  'parallel/session-defaults',
  'parallel/switchover',
  'parallel/switchover-exceptions',
  'serial/later-timeline',
  'servers/assumptions',
  'servers/gate',
  'servers/gate-archive',
  'servers/gate-build',
  'servers/gate-neighbours',
  'servers/gate-permit',
  'servers/gate-registry',
  'servers/gate-secrets',
  'servers/gate-streams',
  'servers/gate-subscription',
  'servers/gate-watcher',
  'servers/glance',
  'servers/half-rewound',
  'servers/harmful-settings',
  'servers/hba-trial',
  'servers/join-access',
  'servers/master-again',
  'servers/poll',
  'servers/proxy/pool-differential',
  'servers/proxy/pooled-sessions',
  'servers/registry-conninfo',
  'servers/registry-defaults',
  'servers/registry-functions',
  'servers/registry-install',
  'servers/registry-polling',
  'servers/registry-rights',
  'servers/registry-settings',
  'servers/registry-upgrade',
  'servers/registry-writers',
  'servers/replacement',
  'servers/resignation',
  'servers/round-trips',
  'servers/schema-drift',
  'servers/subscription-failover',
  'servers/version-facts',
  'servers/vote-sessions',
  'servers/wal-comparison',
  'servers/warm-cache',
];

/** These files test more on this version than on the main one. */
const alsoOn = {
  // Only there can another process hold up a promotion.
  'serial/failover': newestMajor,
  'servers/promotion-watch': newestMajor,
  // Only there does a signal handler find a wrapper, and a second copy of the module its own variables.
  'servers/gate-neighbours': 17,
  'servers/gate-watcher': 17,
  // Parallel apply workers, and failover slots.
  'servers/gate-subscription': newestMajor,
  'parallel/logical-slots': newestMajor,
  // That version comes with the newest pgBackRest.
  'parallel/backup/s3': newestMajor,
  'parallel/restore/damage': newestMajor,
  // The builtin collation provider, and subscriptions that pg_upgrade carries over.
  'parallel/upgrade-contents': 17,
  // pgBackRest does not support the newest version yet.
  'parallel/upgrade-backups': currentMajor - 1,
  // Only there do the workers copy logical slots.
  'parallel/wal-room-logical': 16,
};

/** The versions on which a file has something to test, if not on all. */
const limits = {
  // Failover slots.
  'parallel/logical-leftovers': (major) => major >= 17,
  'parallel/wal-room-logical': (major) => major === 16,
  'parallel/upgrade-backups': (major) => major < currentMajor,
  // Their upgrades go to the newest version.
  ...Object.fromEntries(
    [
      'major-upgrade',
      'restore/copy',
      'run-life',
      'starved-in-pause',
      'upgrade-by-copies',
      'upgrade-fallbacks',
      'upgrade-rehearsal',
    ].map((name) => [`parallel/${name}`, (major, newest) => major < newest]),
  ),
};

/** These files copy data. `--all` repeats them without pg_rewind and pg_basebackup, where other means are used. */
const copyingFiles = [
  'servers/copy-source',
  'parallel/clone',
  'parallel/rejoin',
  'parallel/rejoin-failures',
  'parallel/switchover',
  'parallel/switchover-exceptions',
];

/** Debian's tools know only the system's PostgreSQL, and the packages are built for it. */
export const needsSystemServer = (job) =>
  job.name.startsWith('packages/') || sourceOf(job).includes('/debian-layout.js');

const keyOf = ({ name }) => name.replace(/^integration\//, '');

/** The version to which an upgrade test goes, if not to the newest. */
export function upgradeTargetOf(job, major) {
  if (keyOf(job) === 'parallel/upgrade-backups') return currentMajor;
  return major === 16 ? 17 : undefined;
}

export const majorsUpTo = (newest) =>
  Array.from({ length: newest - oldestMajor + 1 }, (_, back) => newest - back);

export const dependsOnVersion = (job) => versionFiles.includes(keyOf(job));

export const extraMajorOf = (job) => alsoOn[keyOf(job)];

export const appliesTo = (job, major, newest) => limits[keyOf(job)]?.(major, newest) ?? true;

export const copiesData = (job) => copyingFiles.includes(keyOf(job));

/** Whether a file also uses the newest version's programs: as the target of an upgrade, or as the reference libpq. */
export const needsNewest = (job) => /PGKEEPER_TEST_NEWEST_BIN|\/upgrade-scene\.js'/.test(sourceOf(job));
