/**
 * Finds out whether a restored cluster has taken the place of one that `pgkeeper stop` has stopped. The repository
 * shows that even while the new nodes are down, because a restore stamps the history file of its timeline.
 */
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { shellWord } from '../../text/shell-word.js';
import { readControlFile, readIdentity } from '../control-file.js';
import { serverEnvironment } from '../start-configuration.js';
import { configuredArchive } from './archive-command.js';
import { restoreStamp } from './archive-contents.js';
import { pgBackRestCallOf } from './pgbackrest-call.js';
import { Repository } from './repository.js';

export interface LaterRestore {
  readonly problem: string;
  readonly hints: readonly string[];
}

const timeoutMs = 10_000;
/** The storage's clock may be behind this host's. */
const maxClockErrorMs = 3_600_000;
const stampStart = restoreStamp(0).replace(/\S+$/, '');

/** Null also for an archive of another tool than pgBackRest. Throws if the repository cannot be read. */
export async function findLaterRestore(dataDirectory: string): Promise<LaterRestore | null> {
  const mark = join(dataDirectory, 'pgkeeper.stopped');
  const stoppedAt = statSync(mark, { throwIfNoEntry: false })?.mtimeMs;
  const { mode, command } = configuredArchive(dataDirectory);
  const call = pgBackRestCallOf(command);
  if (stoppedAt === undefined || mode === 'off' || call === null) return null;
  const repository = new Repository(call, dataDirectory, {
    environment: serverEnvironment(dataDirectory),
    signal: AbortSignal.timeout(timeoutMs),
  });
  const newest = (await repository.backups(readIdentity(dataDirectory).systemIdentifier)).at(-1);
  if (newest === undefined) return null;
  const { timeline: ofCheckpoint, minRecovery } = readControlFile(dataDirectory);
  const own = Math.max(ofCheckpoint, minRecovery?.timeline ?? 0);
  for (const [name, archivedAt] of await repository.list(newest.repo, newest.archive)) {
    const timeline = /^[0-9A-F]{8}\.history$/.test(name) ? Number.parseInt(name, 16) : 0;
    if (timeline <= own) continue;
    // The operator has given an earlier restore up, and has returned to these data.
    if (archivedAt + maxClockErrorMs < stoppedAt) continue;
    const path = shellWord(`${newest.archive}/${name}`);
    const history = await repository.run(`--repo=${newest.repo}`, 'repo-get', path);
    if (history.trimEnd().split('\n').at(-1)?.includes(stampStart) === true)
      return {
        problem: `since this node was stopped, a restored cluster has continued its repository, on timeline ${timeline}`,
        hints: [
          `To add this host to that cluster: pgkeeper join --from ADDRESS -D ${shellWord(dataDirectory)} --force`,
          `To return to the old data instead, stop the restored cluster for good. Then remove ${mark} on each old node.`,
        ],
      };
  }
  return null;
}

export const uncheckedRestoreText = (cause: string): string =>
  `could not check whether a restore has replaced this cluster: ${cause}`;
