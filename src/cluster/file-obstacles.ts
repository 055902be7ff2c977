/**
 * Files in the local data directory that would break pg_rewind or a fresh copy, with this node as the source
 * or as the target. What a rejoin handles by itself is not reported.
 */
import { readdir } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { insideCopy, isServerData, walNames } from '../process/copy/data-layout.js';
import { type OddFile, oddFiles } from '../process/copy/odd-files.js';
import { externalWalPath, mountsInside } from '../process/copy/outside-paths.js';
import { messageOf } from '../text/error-text.js';
import { about, type Finding, type Level, problemOf } from './diagnosis/finding.js';

const topic = 'data directory';
const maxNamed = 5;

const obstacles = {
  unreadable: [
    'problem',
    "the server's user may not read PATHS: pg_rewind and pg_basebackup fail while this node is the master, so no other node can rejoin",
    "move it out of the data directory, or give it to the server's user (chown, chmod); an empty lost+found can be removed",
  ],
  unreadableForRewind: [
    'warning',
    "the server's user may not read PATHS: pg_rewind fails while this node is the master, and a former master is copied in full",
    "move it elsewhere, or give it to the server's user (chown, chmod); an empty lost+found can be removed",
  ],
  lockedFolder: [
    'warning',
    "the server's user may not write to the directory PATHS: pg_rewind or pg_basebackup fails on it",
    "move it out of the data directory, or let the server's user write to it (chown, chmod u+w)",
  ],
  special: [
    'warning',
    'PATHS is a socket, pipe or device: pg_rewind fails or hangs on it while this node is the master',
    'move it out of the data directory; for the socket of the server, change unix_socket_directories',
  ],
  dataLink: [
    'warning',
    'PATHS is a symbolic link: pg_rewind and pg_basebackup support links only for pg_wal and tablespaces',
    'stop the server, and replace the link by what it points to',
  ],
  loop: [
    'warning',
    'the link PATHS points to a directory that contains it: pg_rewind fails while this node is the master',
    'remove the link',
  ],
  mount: [
    'warning',
    'PATHS is mounted inside the data directory: this node cannot be replaced by a fresh copy',
    'mount it elsewhere, and put a symbolic link in its place',
  ],
  besideWal: [
    'warning',
    'the directory that pg_wal points to also holds PATHS: this node cannot be replaced by a fresh copy, because pg_basebackup needs that directory empty',
    'move it elsewhere',
  ],
} as const satisfies Record<string, readonly [Level, string, string]>;

type Obstacle = keyof typeof obstacles;

/** Never throws. */
export async function fileFindings(node: string, dataDirectory: string): Promise<readonly Finding[]> {
  try {
    const found = await obstaclesIn(dataDirectory);
    if (found.length === 0) return [about('ok', node, topic, 'no file would break pg_rewind or a copy')];
    return describe(found).map(([level, text, advice]) =>
      level === 'problem'
        ? problemOf('none', node, topic, text, advice)
        : about(level, node, topic, text, advice),
    );
  } catch (error) {
    const text = `the files in ${dataDirectory} could not be examined: ${messageOf(error)}`;
    return [about('warning', node, topic, text, "run pgkeeper check as the server's user")];
  }
}

/** The obstacles that break pg_basebackup, with this node on that side. */
const breakingCopy: Readonly<Record<'source' | 'target', readonly Obstacle[]>> = {
  source: ['unreadable', 'lockedFolder', 'dataLink'],
  target: ['unreadable', 'lockedFolder', 'dataLink', 'mount', 'besideWal'],
};

/** Each obstacle with its advice. A target counts as a source too, because it may become the master. */
export async function obstaclesToCopy(
  dataDirectory: string,
  side: 'source' | 'target',
): Promise<readonly string[]> {
  const found = (await obstaclesIn(dataDirectory)).filter(([one]) => breakingCopy[side].includes(one));
  return describe(found).map(([, text, advice]) => `${text}; ${advice}`);
}

function describe(
  found: readonly (readonly [Obstacle, string])[],
): readonly (readonly [Level, string, string])[] {
  return [...new Set(found.map(([obstacle]) => obstacle))].map((obstacle) => {
    const [level, text, advice] = obstacles[obstacle];
    const paths = listOf(found.filter(([other]) => other === obstacle).map(([, path]) => path));
    return [level, text.split('PATHS').join(paths), advice];
  });
}

async function obstaclesIn(dataDirectory: string): Promise<readonly (readonly [Obstacle, string])[]> {
  const files = (await oddFiles(dataDirectory, true)).flatMap((file) => {
    const obstacle = obstacleOf(file);
    return obstacle === null ? [] : [[obstacle, join(dataDirectory, file.path)] as const];
  });
  const wal = externalWalPath(dataDirectory);
  const besideWal = (wal === null ? [] : await readdir(wal))
    .filter((name) => !walNames.test(name) && name !== 'lost+found' && name !== insideCopy)
    .map((name) => ['besideWal', name] as const);
  return [...files, ...besideWal, ...mountsInside(dataDirectory).map((path) => ['mount', path] as const)];
}

function obstacleOf({ path, kind, stats, isBehindLink }: OddFile): Obstacle | null {
  switch (kind) {
    case 'unreadable': {
      // pg_basebackup follows no other links, and reads only the server's own part of these folders.
      const isSkipped = isBehindLink || /^pg_wal\/|^pg_tblspc\/\d+\/(?!PG_)/.test(path);
      return isSkipped ? 'unreadableForRewind' : 'unreadable';
    }
    case 'read-only':
      return stats.isDirectory() && !isBehindLink && basename(path) !== 'lost+found' ? 'lockedFolder' : null;
    case 'link':
      return isServerData(path) && !isBehindLink ? 'dataLink' : null;
    case 'link-loop':
      return 'loop';
    case 'socket':
    case 'pipe':
      return 'special';
  }
}

function listOf(paths: readonly string[]): string {
  const more = paths.length > maxNamed ? ` and ${paths.length - maxNamed} more` : '';
  return `${paths.slice(0, maxNamed).join(', ')}${more}`;
}
