/** A file system that runs short, as the worker report carries it. */
import type { Shortage } from '../../core/disk-shortage.js';

/** What a node keeps on a file system. */
export type DiskPlace = 'data' | 'wal' | 'tablespace' | 'log' | 'repository';

/** `rest` is what else the data directory holds, and `outside` what no other kind covers. */
export type DiskUser = DiskPlace | 'temporary' | 'copies' | 'rest' | 'outside';

export interface LowDisk {
  readonly places: readonly DiskPlace[];
  /** That of the first place. */
  readonly path: string;
  readonly kind: Shortage['kind'];
  /** For the kind `inodes`, this and the next two count inodes. Otherwise they count bytes. */
  readonly free: number;
  readonly percent: number;
  /** The largest first. Empty if they could not be measured. */
  readonly users: readonly (readonly [DiskUser, number])[];
  /** Only for the kind `growth`. */
  readonly hours?: number | undefined;
  /** What keeps most of the WAL. The kind is a WalHolder's. */
  readonly holder?: { readonly kind: string; readonly name: string } | undefined;
}
