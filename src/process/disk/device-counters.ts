/** The kernel's count of the writes that a block device has completed. Linux only. */
import { readFileSync } from 'node:fs';

/** Position of "write I/Os" in /sys/dev/block/MAJOR:MINOR/stat. */
const writesField = 4;

/** `device` is st_dev of a file. Null for a file system without one block device: NFS, btrfs, ZFS, tmpfs. */
export function completedWrites(device: bigint): string | null {
  const major = ((device >> 8n) & 0xfffn) | ((device >> 32n) & 0xfffff000n);
  const minor = (device & 0xffn) | ((device >> 12n) & 0xffffff00n);
  try {
    return (
      readFileSync(`/sys/dev/block/${major}:${minor}/stat`, 'utf8').trim().split(/\s+/)[writesField] ?? null
    );
  } catch {
    return null;
  }
}
