/**
 * What each operation does with pgkeeper's files in a data directory. A new file needs a row here.
 * The operation that owns a file also removes it when its work is done.
 */

export interface FileRules {
  /**
   * The node's own file, in a rewind or a fresh copy. lose: the source's file may take its place. by-kind: the
   * rules for logs, links and configuration files decide.
   */
  readonly rewind: 'keep' | 'lose' | 'by-kind';
  /** The source's file, in a copy through SQL. */
  readonly sqlCopy: 'copy' | 'skip';
  /** The file in a finished copy, by any method. same-node: `clone` and `join` remove it for a new node. */
  readonly afterCopy: 'keep' | 'remove' | 'same-node';
  /** The file in a backup, in `init --from-backup` and `restore open`. */
  readonly restore: 'keep' | 'remove';
  /** edit: its paths are corrected if the data directory moves. folder: it goes where its folder goes. */
  readonly upgrade: 'keep' | 'remove' | 'edit' | 'folder';
  /** convert: its values become lines of postgresql.conf. */
  readonly uninstall: 'keep' | 'remove' | 'convert';
  /** ignore: a directory with this file still counts as empty, because a running worker writes it again. */
  readonly emptyCheck: 'count' | 'ignore' | 'folder';
}

function rules(
  rewind: FileRules['rewind'],
  sqlCopy: FileRules['sqlCopy'],
  afterCopy: FileRules['afterCopy'],
  restore: FileRules['restore'],
  upgrade: FileRules['upgrade'],
  uninstall: FileRules['uninstall'],
  emptyCheck: FileRules['emptyCheck'],
): FileRules {
  return { rewind, sqlCopy, afterCopy, restore, upgrade, uninstall, emptyCheck };
}

/** The keys are paths relative to the data directory. */
export const workerFiles: Readonly<Record<string, FileRules>> = {
  'pg_logical/pgsql_tmp_backup': rules('lose', 'skip', 'keep', 'keep', 'folder', 'keep', 'folder'),
  'pg_logical/pgsql_tmp_restore': rules('lose', 'skip', 'keep', 'keep', 'folder', 'keep', 'folder'),
  'pg_stat_tmp/pgkeeper.diagnosis': rules('lose', 'skip', 'keep', 'keep', 'folder', 'keep', 'folder'),
  'pg_stat_tmp/pgkeeper.trial': rules('lose', 'skip', 'keep', 'keep', 'folder', 'keep', 'folder'),
  'pg_wal/archive_status/.pgkeeper.probe': rules('lose', 'skip', 'keep', 'keep', 'folder', 'keep', 'folder'),
  'pgkeeper-copy': rules('lose', 'copy', 'remove', 'remove', 'keep', 'keep', 'count'),
  'pgkeeper-initdb': rules('lose', 'copy', 'keep', 'remove', 'keep', 'keep', 'count'),
  'pgkeeper-initdb-done': rules('lose', 'copy', 'keep', 'remove', 'keep', 'keep', 'count'),
  'pgkeeper-registry-TIME.json': rules('lose', 'copy', 'keep', 'remove', 'keep', 'keep', 'count'),
  'pgkeeper-restore': rules('lose', 'copy', 'keep', 'remove', 'keep', 'keep', 'count'),
  'pgkeeper-restore.alive': rules('lose', 'copy', 'keep', 'remove', 'keep', 'keep', 'count'),
  'pgkeeper-restore.begun': rules('lose', 'copy', 'keep', 'remove', 'keep', 'keep', 'count'),
  'pgkeeper-start.log': rules('by-kind', 'skip', 'keep', 'remove', 'keep', 'keep', 'ignore'),
  'pgkeeper-upgrade': rules('lose', 'copy', 'keep', 'remove', 'keep', 'keep', 'count'),
  'pgkeeper.addresses': rules('keep', 'copy', 'keep', 'remove', 'keep', 'keep', 'count'),
  'pgkeeper.archive': rules('keep', 'copy', 'keep', 'remove', 'keep', 'remove', 'ignore'),
  // With its old path, this file would no longer fence the server after a boot.
  'pgkeeper.boot': rules('lose', 'skip', 'keep', 'remove', 'edit', 'remove', 'ignore'),
  'pgkeeper.creating': rules('lose', 'copy', 'keep', 'remove', 'keep', 'keep', 'count'),
  'pgkeeper.first-start.conf': rules('keep', 'copy', 'keep', 'keep', 'keep', 'keep', 'count'),
  'pgkeeper.formats.json': rules('lose', 'copy', 'keep', 'remove', 'keep', 'remove', 'count'),
  'pgkeeper.gate': rules('lose', 'copy', 'keep', 'remove', 'keep', 'remove', 'count'),
  // With another secret, the next worker would not find the armed guard.
  'pgkeeper.guard': rules('keep', 'skip', 'same-node', 'remove', 'keep', 'remove', 'ignore'),
  'pgkeeper.handover': rules('lose', 'copy', 'keep', 'remove', 'remove', 'remove', 'count'),
  'pgkeeper.hba.json': rules('lose', 'copy', 'keep', 'remove', 'keep', 'remove', 'count'),
  'pgkeeper.http-token': rules('keep', 'copy', 'keep', 'remove', 'keep', 'remove', 'ignore'),
  'pgkeeper.included': rules('by-kind', 'copy', 'keep', 'keep', 'keep', 'keep', 'count'),
  'pgkeeper.joining': rules('lose', 'copy', 'keep', 'remove', 'keep', 'remove', 'count'),
  'pgkeeper.lines.json': rules('keep', 'skip', 'same-node', 'remove', 'remove', 'remove', 'ignore'),
  'pgkeeper.memory.conf': rules('keep', 'copy', 'keep', 'keep', 'keep', 'keep', 'count'),
  'pgkeeper.nodes': rules('keep', 'copy', 'keep', 'remove', 'keep', 'remove', 'ignore'),
  'pgkeeper.password.key': rules('keep', 'copy', 'keep', 'remove', 'keep', 'keep', 'count'),
  'pgkeeper.patroni.json': rules('lose', 'copy', 'keep', 'remove', 'keep', 'remove', 'count'),
  'pgkeeper.pending': rules('by-kind', 'skip', 'keep', 'remove', 'keep', 'keep', 'count'),
  'pgkeeper.private.conf': rules('keep', 'copy', 'keep', 'keep', 'keep', 'keep', 'count'),
  'pgkeeper.probe': rules('lose', 'copy', 'keep', 'remove', 'keep', 'remove', 'ignore'),
  'pgkeeper.proxies': rules('keep', 'copy', 'keep', 'remove', 'keep', 'remove', 'ignore'),
  'pgkeeper.relocate': rules('lose', 'copy', 'keep', 'remove', 'keep', 'keep', 'count'),
  'pgkeeper.restored': rules('lose', 'copy', 'keep', 'remove', 'keep', 'keep', 'count'),
  'pgkeeper.run.access': rules('keep', 'copy', 'keep', 'keep', 'keep', 'keep', 'count'),
  'pgkeeper.run.ca': rules('keep', 'copy', 'keep', 'remove', 'keep', 'keep', 'count'),
  'pgkeeper.run.conf': rules('keep', 'copy', 'keep', 'keep', 'keep', 'keep', 'count'),
  'pgkeeper.run.json': rules('keep', 'copy', 'keep', 'remove', 'keep', 'keep', 'count'),
  'pgkeeper.server.pem': rules('keep', 'copy', 'keep', 'keep', 'keep', 'keep', 'count'),
  'pgkeeper.set.conf': rules('keep', 'copy', 'keep', 'keep', 'keep', 'convert', 'count'),
  'pgkeeper.set.json': rules('lose', 'copy', 'keep', 'remove', 'keep', 'remove', 'count'),
  'pgkeeper.slots': rules('lose', 'copy', 'keep', 'remove', 'remove', 'remove', 'ignore'),
  'pgkeeper.stale': rules('keep', 'copy', 'keep', 'remove', 'keep', 'keep', 'count'),
  'pgkeeper.starting': rules('lose', 'copy', 'keep', 'remove', 'keep', 'remove', 'count'),
  'pgkeeper.stderr': rules('keep', 'skip', 'keep', 'remove', 'edit', 'remove', 'ignore'),
  'pgkeeper.stopped': rules('lose', 'copy', 'keep', 'remove', 'keep', 'remove', 'count'),
  // This is the only record of timelines that the archive lacks, so it outlasts an uninstall.
  'pgkeeper.unarchived': rules('lose', 'copy', 'keep', 'remove', 'keep', 'keep', 'count'),
  'pgkeeper.unfinished': rules('keep', 'skip', 'remove', 'remove', 'keep', 'keep', 'count'),
  'pgkeeper.upgrade': rules('keep', 'copy', 'keep', 'remove', 'keep', 'keep', 'count'),
  'pgkeeper.upgrade.abort': rules('lose', 'copy', 'keep', 'remove', 'keep', 'keep', 'count'),
  'pgkeeper.upgrade.json': rules('lose', 'copy', 'keep', 'remove', 'keep', 'keep', 'count'),
  'pgsql_tmp/pgkeeper.archive-trial': rules('lose', 'skip', 'keep', 'keep', 'keep', 'keep', 'folder'),
  'pgsql_tmp/pgkeeper.marker': rules('lose', 'skip', 'keep', 'keep', 'keep', 'keep', 'folder'),
  'pgsql_tmp/pgkeeper.no-archive': rules('keep', 'skip', 'keep', 'keep', 'keep', 'remove', 'folder'),
  'pgsql_tmp/pgkeeper.wal': rules('lose', 'skip', 'keep', 'keep', 'keep', 'keep', 'folder'),
  pgsql_tmp_upgrade: rules('lose', 'skip', 'keep', 'keep', 'keep', 'keep', 'count'),
  pgsql_tmp_upgrade_check: rules('lose', 'skip', 'keep', 'keep', 'keep', 'keep', 'count'),
  pgsql_tmp_upgrade_logs: rules('lose', 'skip', 'keep', 'keep', 'keep', 'keep', 'count'),
};

export function filesWhere<Operation extends keyof FileRules>(
  operation: Operation,
  rule: FileRules[Operation],
): readonly string[] {
  return Object.keys(workerFiles).filter((path) => workerFiles[path]?.[operation] === rule);
}

/**
 * The paths that a restore removes from a backup with these top-level entries. A backup of another release may
 * have files that the table lacks. They go too, unless they are configuration files.
 */
export function removedByRestore(entries: readonly string[]): readonly string[] {
  const unknown = entries.filter(
    (name) => /^pgkeeper[.-]/.test(name) && !(name in workerFiles) && !name.endsWith('.conf'),
  );
  return [
    ...filesWhere('restore', 'remove').filter((path) => entries.includes(path.split('/')[0] ?? '')),
    ...unknown,
  ];
}
