/** Reads what `backup list` shows from pgBackRest's repositories. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { readArchiveContents } from '../../process/archive/archive-contents.js';
import {
  type Branch,
  branchesAside,
  chooseTimeline,
  type KnownTimeline,
} from '../../process/archive/choose-timeline.js';
import { placesOf } from '../../process/archive/compare-archive.js';
import { findLostFiles } from '../../process/archive/lost-files.js';
import { pgBackRestCallOf } from '../../process/archive/pgbackrest-call.js';
import { parseCatalogue, Repository, type StoredBackup } from '../../process/archive/repository.js';
import { type RepositoryAdvice, repositoryAdvice } from '../../process/archive/repository-advice.js';
import { readIdentity } from '../../process/control-file.js';
import { defaultSegmentBytes, segmentBytes } from '../../process/disk/free-space.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { environmentBeside, settingsOfServer } from '../../process/start-configuration.js';
import { printStderr } from '../../terminal/output.js';
import type { Show } from '../../terminal/progress.js';
import { findLastCommit } from './last-commit.js';
import { periodsOf, problemOf, type RestorablePeriod, type Stored, timelineSpans } from './restorable.js';

export interface Catalogue {
  readonly backups: readonly (StoredBackup & { readonly problem: string | null })[];
  readonly periods: readonly (RestorablePeriod & { readonly repo: number })[];
  /** The timelines in the archive that no master of the cluster has written. */
  readonly otherTimelines: readonly Branch[];
  readonly repositories: readonly RepositoryAdvice[];
  /** Why a segment could not be fetched. */
  readonly notes: readonly string[];
}

/** With pgBackRest's own timeout, the error would come after three minutes or more. */
const slowMs = 4000;
const slowNote =
  'note: the repository does not answer. pgBackRest retries for about a minute, and then names the cause';

/** Null for another tool. */
export async function readCatalogue(
  dataDirectory: string,
  configFile: string,
  knownTimeline: () => Promise<KnownTimeline>,
  show: Show,
): Promise<Catalogue | null> {
  const settings = settingsOfServer(dataDirectory);
  const call = pgBackRestCallOf(settings.get('archive_command') ?? '');
  if (call === null) return null;
  const repository = new Repository(call, dataDirectory, { environment: environmentBeside(configFile) });
  show('reading the catalogue');
  const slow = setTimeout(() => printStderr(slowNote), slowMs);
  const info = await repository.info(`--io-timeout=${slowMs / 1000}`).finally(() => clearTimeout(slow));
  const all = parseCatalogue(info, readIdentity(dataDirectory).systemIdentifier ?? '');
  const repositories = repositoryAdvice(info, settings.get('pg_keeper.backup_command') ?? '');
  if (all.length === 0) return { backups: [], periods: [], otherTimelines: [], repositories, notes: [] };
  const known = await knownTimeline();
  const wal = join(dataDirectory, 'pg_wal');
  const contents = await readArchiveContents(repository, all, historiesIn(wal, known.timeline));
  const { present } = chooseTimeline(contents, all, { atMs: null, known });
  const spans = timelineSpans(contents, all, known);
  const bytes = (await segmentBytes(wal)) ?? defaultSegmentBytes;
  const notes = new Set<string>();
  const backups: Catalogue['backups'][number][] = [];
  const periods: Catalogue['periods'][number][] = [];
  for (const place of placesOf(all).toSorted((a, b) => a.repo - b.repo)) {
    const { repo } = place;
    const own = all.filter((one) => one.repo === repo);
    const labels = own.map(({ label }) => label);
    const onUnreadable = (text: string): void => void notes.add(text);
    const source = { repository, repo, dataDirectory, segmentBytes: bytes, onUnreadable };
    show(`listing the files of ${labels.length} backups`);
    const lostFiles = await findLostFiles(repository, info, repo, labels);
    show('listing the WAL archive');
    const stored: Stored = {
      backups: own,
      lostFiles,
      segments: new Set([...(await repository.walFiles(place)).keys()].filter(({ length }) => length === 24)),
      segmentBytes: bytes,
      lastCommit: (segments, limit) => findLastCommit(source, segments, limit),
    };
    backups.push(...own.map((one) => ({ ...one, problem: problemOf(one, stored, present) })));
    periods.push(...(await periodsOf(stored, spans, present)).map((one) => ({ ...one, repo })));
  }
  const otherTimelines = branchesAside(contents, all, present).filter(
    ({ timeline, isOwn }) =>
      !isOwn &&
      !spans.some(({ followed }) => [followed, ...followed.past].some((one) => one.timeline === timeline)),
  );
  return { backups, periods, otherTimelines, repositories, notes: [...notes] };
}

/** An archive that was begun after a failover lacks them. A later one may be another server's. */
function historiesIn(wal: string, lastTimeline: number): ReadonlyMap<number, string> {
  return new Map(
    readdirSync(wal)
      .filter((name) => /^[0-9A-F]{8}\.history$/.test(name) && Number.parseInt(name, 16) <= lastTimeline)
      .map((name) => [Number.parseInt(name, 16), readFileOrEmpty(join(wal, name))]),
  );
}
