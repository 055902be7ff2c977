/** File systems that run short of space or inodes, as the workers report them. Pure. */

import type { DiskPlace, DiskUser, LowDisk } from '../../../postgres/reports/low-disk.js';
import { formatBytes } from '../../../text/bytes.js';
import { oneLine } from '../../../text/one-line.js';
import { obstacleText } from '../../../text/wal-obstacle.js';
import { answeringServers, answerOf, type ClusterPoll } from '../../polls/cluster-poll.js';
import { condition, type Finding, nodeFinding } from '../finding.js';

const diskLow = condition('disk-low', 'warning', 'disk', 'none');

const placeNames: Readonly<Record<DiskPlace, string>> = {
  data: 'the data directory',
  wal: 'pg_wal',
  tablespace: 'a tablespace',
  log: "the server's log",
  repository: 'the backup repository',
};

const dropData = 'drop or shrink tables';
const users: Readonly<Record<DiskUser, readonly [name: string, advice: string]>> = {
  data: ['tables and indexes', dropData],
  tablespace: ['tablespaces', dropData],
  wal: ['pg_wal', 'lower max_wal_size with pgkeeper set, but never delete files from pg_wal'],
  temporary: [
    'temporary files of queries',
    'end the query that writes them, and set temp_file_limit with pgkeeper set',
  ],
  log: ['server logs', 'delete old logs, and log less'],
  repository: ['backups and archived WAL', 'keep fewer backups'],
  copies: [
    'copies of the data that pgkeeper has kept',
    'delete the folders *.old-* beside the data directory if you no longer need them, and remove any restored copy with pgkeeper restore close',
  ],
  rest: [
    'other files in the data directory',
    "move files that are not PostgreSQL's, such as dumps, out of the data directory",
  ],
  outside: ['files outside PostgreSQL', 'find those files with du -x, and delete or move them'],
};

export function lowDiskFindings(
  cluster: ClusterPoll,
  isReported: (node: string, place: DiskPlace) => boolean,
): readonly Finding[] {
  return answeringServers(cluster).flatMap(({ voter: { name }, poll }) =>
    (poll.logins?.lowDisks ?? [])
      .filter(({ places }) => !places.some((place) => isReported(name, place)))
      .map((disk) => ({
        ...nodeFinding(diskLow, name, factOf(disk) + usersText(disk), fixOf(disk)),
        subject: oneLine(disk.path),
      })),
  );
}

/** For another finding about that disk. It continues a sentence, or is empty. */
export function usersOfDisk(cluster: ClusterPoll, node: string, place: DiskPlace): string {
  const disk = answerOf(cluster, node)?.logins?.lowDisks?.find(({ places }) => places.includes(place));
  return disk === undefined ? '' : usersText(disk);
}

function factOf({ places: [place = 'data'], path, kind, free, percent, hours }: LowDisk): string {
  const disk = `the disk of ${placeNames[place] ?? 'the server'} (${oneLine(path)})`;
  if (kind === 'inodes')
    return `has only ${free} inodes left on ${disk}, so it will soon be unable to create files`;
  const left = `${formatBytes(free)} left on ${disk}, which is ${percent} % full`;
  return kind === 'growth'
    ? `has ${left} and would be full within ${hours} h at its present growth`
    : `has only ${left}`;
}

function usersText(disk: LowDisk): string {
  const parts = disk.users.map(([user, amount]) => {
    const size = disk.kind === 'inodes' ? `${amount} inodes` : formatBytes(amount);
    const why = user === 'wal' && disk.holder ? `, because ${oneLine(obstacleText(disk.holder).why)}` : '';
    return `${users[user]?.[0] ?? 'other files'} (${size}${why})`;
  });
  return parts.length === 0 ? '' : `; most is used by ${parts.join(', ')}`;
}

function fixOf({ users: [largest], holder }: LowDisk): string {
  const [user] = largest ?? [];
  const ofUser = user === 'wal' && holder ? obstacleText(holder).advice : user && users[user]?.[1];
  return `${ofUser ?? 'free up space, but never delete files from pg_wal'}; or enlarge the disk`;
}
