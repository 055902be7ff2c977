/** What commands say about restore_command. They never show the command, because it may hold a secret. */

export const guardAddedText =
  'restore_command now begins with a shell test that disables it, so that no node reads the archive; replicas, rewinds, copies and restores without a worker still do (docs/wal-archive.md)';

export const archiveRiskText =
  'a slow archive can block a failover, and a foreign timeline in it can cost acknowledged commits (docs/wal-archive.md)';

export const endArchiveReading = 'pgkeeper set pg_keeper.read_archive=off';
