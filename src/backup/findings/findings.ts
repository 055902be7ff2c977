/** Every finding about backups, restore tests and the WAL archive that follows from a poll of the cluster. Pure. */
import type { Finding } from '../../cluster/diagnosis/finding.js';
import type { ClusterPoll } from '../../cluster/polls/cluster-poll.js';
import { archiveFindings } from './archive.js';
import { archiveReaderFindings } from './archive-readers.js';
import { backupFindings } from './backups.js';

export function findingsOfBackups(cluster: ClusterPoll): readonly Finding[] {
  return [archiveFindings, archiveReaderFindings, backupFindings].flatMap((find) => find(cluster));
}
