/** The guards that keep a node's restore_command from running. A guard is a shell command before the operator's own. */

/** Passes only in pg_rewind, and in the temporary server of clone_command. Operators write this one by hand. */
export const onlyForCopies = 'test "$PGKEEPER_EVENT" = clone || exit 1;';

/**
 * Exists in the data directory of a node that must not read the archive. Backup tools skip every folder of this
 * name, so a restored server reads the archive.
 */
export const noArchiveFile = 'pgsql_tmp/pgkeeper.no-archive';

/** Passes everywhere but on a node. extension/src/restore_command.c has the same text. */
export const archiveGuard = `test ! -e ${noArchiveFile} || test -e recovery.signal -a ! -e standby.signal || ${onlyForCopies}`;

export function isUnguarded(command: string): boolean {
  return command !== '' && !command.startsWith(onlyForCopies) && !command.startsWith(archiveGuard);
}

export function withGuard(command: string): string {
  return isUnguarded(command) ? `${archiveGuard} ${command}` : command;
}

export function withoutGuard(command: string): string {
  return command.startsWith(archiveGuard) ? command.slice(archiveGuard.length).trimStart() : command;
}

/** True if the loaded commit gate adds the guard. */
export const gateGuardsSql = `coalesce(current_setting('pg_keeper.gate_version', true), '') not in ('', '2')`;

/** True if this server, as a node, takes WAL from an archive. */
export const readsArchiveSql = `(current_setting('restore_command') <> ''
  and not starts_with(current_setting('restore_command'), '${onlyForCopies}')
  and (not starts_with(current_setting('restore_command'), '${archiveGuard}')
    or coalesce(current_setting('pg_keeper.read_archive', true), '') collate "C" ~* '^(on|t|y|1)'))`;

/** True if this server, as a node, would take WAL from an archive with read_archive on. */
export const isArchiveGuardedSql = `(starts_with(current_setting('restore_command'), '${archiveGuard}') and not ${readsArchiveSql})`;

/** `pgkeeper set` is no way out, because it does not reach a standby that lacks WAL. */
export const guardCausesCopy =
  "pgkeeper has disabled restore_command on this node, which causes a full copy; pg_keeper.read_archive = on in this node's own configuration file lets it read the archive instead (docs/wal-archive.md)";
