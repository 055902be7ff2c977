/** Whether the disk of the data directory has room for a second copy of the data. */
import { join } from 'node:path';
import { about, type Finding } from '../cluster/diagnosis/finding.js';
import { sampleOf, sizesOf } from '../process/disk/disk-places.js';
import { formatBytes } from '../text/bytes.js';

export async function copyRoomAdvice(name: string, dataDirectory: string): Promise<readonly Finding[]> {
  const base = join(dataDirectory, 'base');
  const disk = await sampleOf(base, 0);
  if (disk === null || disk.freeBytes >= disk.usedBytes) return [];
  const [bytes = 0] = (await sizesOf([base], 'bytes')) ?? [];
  if (disk.freeBytes >= bytes) return [];
  const text = `the databases take ${formatBytes(bytes)}, and their disk has ${formatBytes(disk.freeBytes)} free: a fresh copy of this node, or a restore, would not fit beside them`;
  return [about('warning', name, 'room for a copy', text, 'enlarge the disk to twice the size of the data')];
}
