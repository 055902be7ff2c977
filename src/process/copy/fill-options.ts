/** The options for copying a server into an empty folder, common to both methods. */
export interface CopyProgress {
  readonly doneBytes: number;
  /** An estimate; null while unknown. */
  readonly totalBytes: number | null;
}

export interface FillOptions {
  readonly source: string;
  readonly binDirectory: string;
  readonly checkpoint?: 'fast' | 'spread';
  /** As pg_basebackup's --max-rate takes it. */
  readonly rateLimit?: string;
  /** An existing slot. It retains WAL from the start of the copy until the standby streams through it. */
  readonly slot?: string;
  /** OLD=NEW */
  readonly tablespaces?: readonly string[];
  /** An empty folder for the WAL; pg_wal becomes a link to it. */
  readonly walDirectory?: string;
  readonly onProgress?: (progress: CopyProgress) => void;
  readonly signal?: AbortSignal;
  /** The copy is aborted when the source has not answered for this long. */
  readonly silentMs?: number;
}
