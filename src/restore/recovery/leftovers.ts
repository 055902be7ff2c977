/** What a failed or killed restore has left in the data directory, and which of it may be removed. */
import { existsSync, lstatSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { ServerOwner } from '../../host/machine/owner.js';
import { withRightsOf } from '../../process/change-user.js';
import { endCloneCommand } from '../../process/copy/clone-command.js';
import { besideOf, setAsideData } from '../../process/copy/unfinished-data.js';
import { moveEntry, removeEntry, replaceFile } from '../../process/files/durable.js';
import { partsCreated } from './outside-parts.js';

export const workName = 'pgkeeper-restore';
/** Written at the start of the restore, and again while it runs. Their times tell which files it has made. */
const [beginName, aliveName] = ['pgkeeper-restore.begun', 'pgkeeper-restore.alive'];
const aliveMs = 1000;

/** A mark may still have the ending of a temporary file. */
const isMark = (name: string): boolean => name.startsWith(beginName) || name.startsWith(aliveName);

/** True if the directory has nothing but what an interrupted restore left. */
export function hasNoData(dataDirectory: string): boolean {
  const names = existsSync(dataDirectory) ? readdirSync(dataDirectory) : [];
  return names.every((name) => name === 'lost+found' || name === workName || isMark(name));
}

export function removeMarks(dataDirectory: string): void {
  for (const name of readdirSync(dataDirectory).filter(isMark)) removeEntry(join(dataDirectory, name));
}

export async function whileAlive<T>(dataDirectory: string, work: () => Promise<T>): Promise<T> {
  const mark = (): void => {
    try {
      replaceFile(join(dataDirectory, aliveName), '');
    } catch {
      // The restore itself reports a full disk.
    }
  };
  replaceFile(join(dataDirectory, beginName), '');
  const timer = setInterval(mark, aliveMs);
  try {
    return await work();
  } finally {
    clearInterval(timer);
    mark();
  }
}

const timeOf = (dataDirectory: string, name: string): number | undefined =>
  statSync(join(dataDirectory, name), { throwIfNoEntry: false })?.mtimeMs;

/** The start of the restore, by the clock of the file system. */
export const begunAt = (dataDirectory: string): number | undefined => timeOf(dataDirectory, beginName);

/**
 * - `copied`: the command has made the files.
 * - `linked`: they are hard links, which share their contents with the backup.
 * - `moved`: they are older than the restore, and may be the only copy.
 */
export type Origin = 'none' | 'copied' | 'linked' | 'moved';

export function originOfFiles(dataDirectory: string): Origin {
  const control = lstatSync(join(dataDirectory, workName, 'global', 'pg_control'), { throwIfNoEntry: false });
  if (control === undefined) return 'none';
  if (control.nlink > 1) return 'linked';
  const isOlder = control.birthtimeMs > 0 && control.birthtimeMs < (begunAt(dataDirectory) ?? 0);
  return isOlder ? 'moved' : 'copied';
}

const stamp = (): string => new Date().toISOString().replace(/[-:]|\..*/g, '');

/** Ends the processes of the attempt, and removes the files that it has made. Returns the place of any others. */
export async function removeAttempt(dataDirectory: string, owner: ServerOwner): Promise<string | null> {
  const folder = join(dataDirectory, workName);
  await endCloneCommand(folder);
  const kept = originOfFiles(dataDirectory) === 'moved' ? join(dataDirectory, `moved-in-${stamp()}`) : null;
  const begun = begunAt(dataDirectory);
  if (kept !== null) moveEntry(folder, kept);
  else if (begun !== undefined && existsSync(folder))
    withRightsOf(owner, () => {
      const ended = (timeOf(dataDirectory, aliveName) ?? begun) + aliveMs;
      for (const part of partsCreated(folder, begun, ended)) removeEntry(part);
    });
  removeEntry(folder);
  removeMarks(dataDirectory);
  return kept;
}

const asideEnding = 'before-restore-';

/** Where --force moves the server that is in the way. Each run has its own place, and none removes one. */
export const newAsideOf = (dataDirectory: string): string => besideOf(dataDirectory, asideEnding + stamp());

export const earlierAsidesOf = (dataDirectory: string): readonly string[] =>
  setAsideData(dataDirectory, asideEnding);
