/**
 * The one form of restore_command that is safe on a node. It fails at once, except in the temporary server that
 * replays a backup for clone_command. Only that server has the variable.
 */
export const onlyForCopies = 'test "$PGKEEPER_EVENT" = clone || exit 1;';

/** True if a standby with this restore_command takes WAL from an archive. */
export function readsArchive(restoreCommand: string): boolean {
  return restoreCommand !== '' && !restoreCommand.startsWith(onlyForCopies);
}
