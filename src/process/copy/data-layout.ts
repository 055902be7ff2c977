/** The names that PostgreSQL itself uses in a data directory. */

const folders = `base global pg_commit_ts pg_dynshmem pg_logical pg_multixact pg_notify pg_replslot pg_serial
  pg_snapshots pg_stat pg_stat_tmp pg_subtrans pg_tblspc pg_twophase pg_wal pg_xact`;

/** The folders at the top of a data directory. */
export const postgresFolders: readonly string[] = folders.split(/\s+/);

/** pgkeeper's folder for both clusters of a major upgrade. */
export const upgradeFolder = 'pgkeeper-upgrade';

/** pgkeeper's folder for a copy in progress: inside the data directory, a tablespace, or a linked pg_wal. */
export const insideCopy = 'pgkeeper-copy';

/** Entries of pg_wal. */
export const walNames =
  /^([0-9A-F]{24}(\.partial|\.[0-9A-F]{8}\.backup)?|[0-9A-F]{8}\.history|xlogtemp\.\d+|archive_status|summaries)$/;

/** Files of tables and indexes. */
export const relationNames = /^(t\d+_)?\d+(_fsm|_vm|_init)?(\.\d+)?$/;

/** Does the server need what is at this path? The path is relative to the data directory. */
export function isServerData(path: string): boolean {
  const [top = '', second] = path.split('/');
  if (top === 'pg_wal' && second !== undefined) return walNames.test(second);
  // The server discards the contents of pg_stat_tmp, which is often a link to a memory file system.
  return top !== 'pg_stat_tmp' && postgresFolders.includes(top);
}
