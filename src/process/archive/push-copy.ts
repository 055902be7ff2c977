/** Pushes a file that the server has not marked as ready, with pgBackRest. */
import { dirname, join } from 'node:path';
import { makeFolderAsync, removeEntryAsync, replaceFileAsync } from '../files/durable-async.js';
import type { Repository } from './repository.js';

/**
 * - The asynchronous mode would take only files that the server has marked.
 * - With archive-push-queue-max, pgBackRest wants a folder archive_status beside the file, and may drop the file.
 * - With pg1-path, it refuses the repository of another cluster also for a file that is no segment.
 */
const options = '--no-archive-async --reset-archive-push-queue-max --pg1-path="$PWD"';

/** `path` is relative to the data directory, and must not need quotes. The file goes to every repository. */
export async function pushCopy(
  writer: Pick<Repository, 'run'>,
  path: string,
  moreOptions = '',
): Promise<void> {
  await writer.run(`${options} ${moreOptions}`, 'archive-push', `"$PWD/${path}"`);
}

/** A file with that text exists during `push`. `path` is relative to the data directory, in a folder of its own below pgsql_tmp. */
export async function withScratchFile<T>(
  dataDirectory: string,
  path: string,
  text: string,
  push: () => Promise<T>,
): Promise<T> {
  const folder = join(dataDirectory, dirname(path));
  for (const one of [dirname(folder), folder]) await makeFolderAsync(one);
  try {
    await replaceFileAsync(join(dataDirectory, path), text);
    return await push();
  } finally {
    await removeEntryAsync(folder);
  }
}

/** pgBackRest 2.55 gives up an unreachable storage after six times this, plus 25 s. Its default is a minute. */
const usualIoTimeoutSeconds = 8;

let lastPush: Promise<unknown> = Promise.resolve();

/** Writes or replaces a small file beside the history files. Pushes take turns, because they share their files here and there. */
export function pushRecord(
  writer: Pick<Repository, 'run'>,
  dataDirectory: string,
  name: string,
  text: string,
  ioTimeoutSeconds = usualIoTimeoutSeconds,
): Promise<void> {
  // Backup tools skip this folder.
  const path = join('pgsql_tmp/pgkeeper.marker', name);
  const result = lastPush.then(() =>
    withScratchFile(dataDirectory, path, text, () =>
      pushCopy(writer, path, `--io-timeout=${ioTimeoutSeconds}`),
    ),
  );
  lastPush = result.catch(() => undefined);
  return result;
}
