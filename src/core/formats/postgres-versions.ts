/** What differs between the major versions of PostgreSQL. No other file compares a version with a number. */

export const oldestMajor = 14;
export const newestMajor = 19;

export const isKnownMajor = (major: number): boolean => major >= oldestMajor && major <= newestMajor;

/** The major version in a value of server_version_num. */
export const majorOfNumber = (versionNum: number): number => Math.floor(versionNum / 10_000);

/** The same in SQL, for the server that runs the statement. */
export const serverMajorSql = `(current_setting('server_version_num')::int / 10000)`;

/** The first major version that has each feature. */
export const since = {
  /** GRANT ... ON PARAMETER. Before that, the worker's role must be a superuser. */
  parameterPrivileges: 15,
  /** pg_database records the version of a database's collation. */
  databaseCollationVersions: 15,
  /** pg_backup_start() and pg_backup_stop() replace pg_start_backup() and pg_stop_backup(). */
  renamedBackupFunctions: 15,
  /** A walsender runs BASE_BACKUP with the target 'blackhole'. */
  backupTargets: 15,
  /** An extension can have WAL records of its own, and pg_get_wal_resource_managers() lists it. */
  customResourceManagers: 15,
  /** pg_rewind --config-file. */
  rewindConfigFile: 15,
  /** `postgres -C` computes shared_memory_size, and loads the certificate on its way there. */
  computedSharedMemorySize: 15,

  /** A standby can hold a logical slot. */
  decodingOnStandbys: 16,
  /** pg_stat_get_backend_subxact() shows whose list of subtransactions has overflowed. */
  subtransactionStatus: 16,
  /** Membership alone does not allow SET ROLE. */
  setOptionOfMembership: 16,
  /** pg_hba.conf takes regular expressions for databases and roles. */
  hbaRegularExpressions: 16,
  /** libpq has the keyword require_auth. */
  requireAuth: 16,
  /** pg_dump --table-and-children. */
  dumpsTableWithChildren: 16,
  /** pg_rewind knows the timeline of a promoted server that has not made a checkpoint yet. */
  rewindWithoutCheckpoint: 16,

  /** The server synchronizes logical slots that have `failover`, and has synchronized_standby_slots. */
  failoverSlots: 17,
  /** The setting transaction_timeout. */
  transactionTimeout: 17,
  /** Login triggers, and the setting event_triggers. */
  loginTriggers: 17,
  /** pg_upgrade from this version carries logical slots over. */
  upgradeKeepsLogicalSlots: 17,
  /** pg_upgrade from this version carries the state of subscriptions over. */
  upgradeKeepsSubscriptions: 17,

  /** max_active_replication_origins limits the origins, and no longer max_replication_slots. */
  ownLimitOfOrigins: 18,
  /** initdb turns data checksums on, unless it gets --no-data-checksums. */
  checksumsByDefault: 18,
  /** The libraries of plpgsql and dblink are found through dynamic_library_path. */
  extensionsUseLibraryPath: 18,
  /** Text search folds the case by the database's provider, and no longer by the C library. */
  textSearchByProvider: 18,
  /** pg_upgrade to this version carries most statistics over. */
  upgradeKeepsStatistics: 18,

  /** A logical slot raises effective_wal_level, so wal_level may stay `replica`. */
  effectiveWalLevel: 19,
  /** pg_stat_wal_receiver has a row while the receiver is still `connecting`. */
  connectingWalReceiver: 19,
  /** A promotion can wait until every process of the server has answered a signal. */
  promotionBarrier: 19,
  /** The setting wal_sender_shutdown_timeout. */
  walSenderShutdownTimeout: 19,
  /** A subscription with retain_dead_tuples makes the server keep the slot pg_conflict_detection. */
  conflictDetectionSlot: 19,
  /** REPACK (CONCURRENTLY) has temporary slots, which do not count against max_replication_slots. */
  repackSlots: 19,
  /** max_locks_per_transaction needs twice the value for the same number of locks. */
  halvedLockCapacity: 19,
  /** standard_conforming_strings cannot be turned off. */
  onlyStandardStrings: 19,
  /** The name of a database, role or tablespace cannot have a line break. */
  namesWithoutLineBreaks: 19,
  /** pg_upgrade to this version refuses btree_gist's operator classes for inet and cidr. */
  upgradeRefusesGistInet: 19,
  /** json_array() of a query without rows is an empty array, and no longer null. */
  emptyJsonArray: 19,
  /** The server warns a client that logs in with an MD5 password. */
  md5LoginWarnings: 19,
  /** vacuumdb --analyze-only includes partitioned tables. */
  vacuumdbAnalyzesPartitioned: 19,
  /** Text search also asks the database's provider which characters make up a word. */
  wordCharactersByProvider: 19,
} as const;

/** The wait event of a process that needs the only pin on a buffer. PostgreSQL 19 renamed it. */
export const bufferPinWaitsSql = `'BufferPin', 'BufferCleanup'`;

/** The master's first logical slot raises effective_wal_level, and its standbys get that level with the WAL. */
export const hasEffectiveWalLevelSql = `(${serverMajorSql} >= ${since.effectiveWalLevel})`;

/** The slot for retain_dead_tuples. In older versions a user's slot may have this name. */
export const conflictSlot = 'pg_conflict_detection';

/** Conditions on pg_replication_slots, for the slots that the server makes for itself. */
export const isConflictSlotSql = `(slot_name = '${conflictSlot}' and ${serverMajorSql} >= ${since.conflictDetectionSlot})`;
export const isRepackSlotSql = `(temporary and slot_name ~ '^pg_repack_[0-9]+$' and ${serverMajorSql} >= ${since.repackSlots})`;

/** In these versions a standby can hold a logical slot, but the server does not copy it there. */
export const workersCopyLogicalSlots = (major: number): boolean =>
  major >= since.decodingOnStandbys && major < since.failoverSlots;

/** Offsets in ControlFileData (catalog/pg_control.h) that no version has moved. */
export const controlHead = { systemIdentifier: 0, version: 8, state: 16 } as const;

/** The other offsets. `limits` is the first of five integers. `floatFormat` holds a constant, and comes last. */
const controlLayoutOf14 = {
  checkpoint: 32,
  timeline: 48,
  checkpointTime: 104,
  minRecoveryEnd: 136,
  minRecoveryTimeline: 144,
  backupStart: 152,
  walLevel: 172,
  limits: 180,
  commitTimestamps: 200,
  floatFormat: 208,
};

export type ControlLayout = Readonly<typeof controlLayoutOf14>;

const controlLayoutOf19: ControlLayout = {
  checkpoint: 32,
  timeline: 48,
  checkpointTime: 112,
  minRecoveryEnd: 144,
  minRecoveryTimeline: 152,
  backupStart: 160,
  walLevel: 180,
  limits: 188,
  commitTimestamps: 208,
  floatFormat: 216,
};

/**
 * The layout for a PG_CONTROL_VERSION, which is 1300 in 14 to 16. The last two digits count the changes before a
 * release, and most of those move none of our fields. So the reader must find `floatFormat` in its place.
 */
export function controlLayoutOf(controlVersion: number): ControlLayout | null {
  if ([1300, 1700, 1800].includes(controlVersion)) return controlLayoutOf14;
  return Math.floor(controlVersion / 100) === 19 ? controlLayoutOf19 : null;
}

/** The defaults of the settings of which a standby needs as much as its master, in the order of pg_control. */
export const limitDefaults = (major: number) =>
  ({
    max_connections: 100,
    max_worker_processes: 8,
    max_wal_senders: 10,
    max_prepared_transactions: 0,
    max_locks_per_transaction: major >= since.halvedLockCapacity ? 128 : 64,
  }) as const;

/** XLOG_PAGE_MAGIC of each version, and its XLP_FIRST_IS_OVERWRITE_CONTRECORD. The headers are otherwise the same. */
const walFormats = [
  { major: 14, magic: 0xd10d, overwritesRecord: 8 },
  { major: 15, magic: 0xd110, overwritesRecord: 8 },
  { major: 16, magic: 0xd113, overwritesRecord: 8 },
  { major: 17, magic: 0xd116, overwritesRecord: 8 },
  { major: 18, magic: 0xd118, overwritesRecord: 8 },
  { major: 19, magic: 0xd122, overwritesRecord: 4 },
] as const;

export interface WalFormat {
  readonly overwritesRecord: number;
}

/**
 * `major` is the version of the server that wrote the page. The magic of 19 is that of its release candidate. A
 * change of any one record raises it, and the next version counts on from there, so only `major` tells them apart.
 */
export function walFormatOf(magic: number, major: number): WalFormat | null {
  const isRaised = (format: (typeof walFormats)[number]): boolean =>
    format.major === 19 && major === 19 && magic > format.magic && magic < format.magic + 16;
  return walFormats.find((format) => format.magic === magic || isRaised(format)) ?? null;
}

/** Before these releases (May 2025) the first sessions after a start could miss that synchronous_standby_names is set. */
export const firstReleaseThatWaits: ReadonlyMap<number, number> = new Map([
  [14, 140_018],
  [15, 150_013],
  [16, 160_009],
  [17, 170_005],
]);
