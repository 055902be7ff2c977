/** Finds the time of the last commit in archived WAL. The time of a file is no guide, because the archiver may lag. */
import { join } from 'node:path';
import type { Repository } from '../../process/archive/repository.js';
import { segmentStart } from '../../process/copy/wal-files.js';
import { lastCommitTime } from '../../process/copy/wal-records.js';
import { readDataMajor } from '../../process/data-version.js';
import { describeFailure, runProgram } from '../../process/run-command.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { shellWord } from '../../text/shell-word.js';
import type { LastCommit } from './restorable.js';

export interface CommitSource {
  readonly repository: Repository;
  readonly repo: number;
  readonly dataDirectory: string;
  readonly segmentBytes: number;
  readonly onUnreadable: (text: string) => void;
}

const timeoutMs = 30_000;

/**
 * `segments` are newest first. The steps grow, so that a bulk load of 10,000 segments costs about 25 of them. The result
 * may then be an earlier commit than the last.
 */
export async function findLastCommit(
  source: CommitSource,
  segments: readonly string[],
  limit: bigint,
): Promise<LastCommit> {
  const asOwner = async (program: string, ...args: readonly string[]): Promise<string> => {
    const result = await runProgram(program, args, {
      timeoutMs,
      asOwnerOf: source.dataDirectory,
      readsAll: true,
    });
    if (!result.ok) throw new Error(describeFailure(program, result, timeoutMs));
    return result.output;
  };
  const folder = await asOwner('mktemp', '-d', '/tmp/pgkeeper-wal.XXXXXX');
  try {
    let unreadable: string | null = null;
    for (let i = 0; i < segments.length; i += Math.max(1, Math.floor(i / 2))) {
      const [name = '', path] = [segments[i], join(folder, 'segment')];
      if (await fetchSegment(source, name, path)) {
        const { segmentBytes: bytes, dataDirectory } = source;
        const place = { name, path, bytes, start: segmentStart(name, bytes) };
        const timeline = Number.parseInt(name.slice(0, 8), 16);
        const at = await lastCommitTime({ ...place, timeline, major: readDataMajor(dataDirectory) }, limit);
        if (at !== null) return { at, unreadable };
      } else unreadable = name;
    }
    return { at: null, unreadable };
  } finally {
    await asOwner('rm', '-rf', folder);
  }
}

/** The asynchronous mode would fetch later segments too. */
async function fetchSegment(
  { repository, repo, onUnreadable }: CommitSource,
  name: string,
  path: string,
): Promise<boolean> {
  try {
    const options = `--repo=${repo} --no-archive-async --pg1-path="$PWD"`;
    await repository.run(options, 'archive-get', `${name} ${shellWord(path)}`);
    return true;
  } catch (error) {
    onUnreadable(`${name} cannot be fetched from repo${repo}: ${maskedMessageOf(error)}`);
    return false;
  }
}
