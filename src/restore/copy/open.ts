/** The life of a copy in `restore open` and `restore test`. After a failure or an interruption, nothing of it is left. */
import { join } from 'node:path';
import {
  closeCommand,
  dataOf,
  type RestoreCopy,
  removeRestoreCopy,
} from '../../process/copy/restore-copy.js';
import { formatSettings } from '../../process/format-settings.js';
import { CommandFailure, exitCodes } from '../../terminal/exit-codes.js';
import { printStderr } from '../../terminal/output.js';
import { messageOf } from '../../text/error-text.js';
import type { DisconnectedServer } from '../recovery/foreign-servers.js';
import { firstSuperuser } from '../recovery/restored-server.js';
import { Warnings } from '../recovery/warnings.js';
import { keepMovedFiles } from './backup-files.js';
import { chooseFolder, makeFolders, planCopy } from './folders.js';
import { type ArchiveSource, archiveUpToNow } from './master.js';
import { recoverCopy } from './recover-copy.js';
import type { CopyRequest } from './request.js';
import { copyConninfo, prepareForReading, startCopy } from './server.js';
import { planSource } from './source.js';
import { measureSpace, type Space, watchSpace } from './space.js';

export interface OpenCopy extends Pick<ArchiveSource, 'master' | 'timeline'> {
  readonly copy: RestoreCopy;
  readonly conninfo: string;
  readonly user: string;
  /** Each has accepted a session. */
  readonly databases: readonly string[];
  /** The others, each with its error. */
  readonly unreadable: readonly string[];
  readonly disconnectedServers: readonly DisconnectedServer[];
  readonly lastCommit: string | null;
  /** Null if the target is no time. */
  readonly targetTime: string | null;
  /** The label of pgBackRest's backup. */
  readonly backup: string | null;
  readonly warnings: readonly string[];
}

/** What a restore test adds. */
export interface CopyInspection {
  readonly signal: AbortSignal;
  /** Gets the data directory between recovery and the start, when no server runs on it. */
  readonly verify: (folder: string, signal: AbortSignal) => Promise<void>;
}

export const stopSignals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

/** The `cause` of a failure is the original error. */
export async function openCopy(request: CopyRequest, inspection?: CopyInspection): Promise<OpenCopy> {
  const folder = chooseFolder(request);
  const space = await measureSpace(request, folder);
  const copy: RestoreCopy = { ...(await planCopy(request, folder)), ...(inspection && { isTest: true }) };
  const controller = new AbortController();
  const signal = AbortSignal.any([controller.signal, ...(inspection ? [inspection.signal] : [])]);
  const interrupt = (): void => controller.abort(new Error('the restore was interrupted'));
  for (const name of stopSignals) process.on(name, interrupt);
  // A lost terminal must not end this process, which watches the disk and cleans up.
  process.stderr.on('error', () => undefined);
  const endWatch = watchSpace(space, controller);
  try {
    printStderr(`opening a copy of ${copy.targetTime}${request.target?.ms ? ' (UTC)' : ''} in ${folder}`);
    makeFolders(copy);
    return await fill(request, copy, space, signal, inspection);
  } catch (error) {
    const cause: unknown = signal.reason ?? error;
    const failure = cause instanceof CommandFailure ? cause : null;
    const hints = [...(failure?.hints ?? []), await discard(copy, request)];
    throw Object.assign(new CommandFailure(failure?.exitCode ?? exitCodes.failed, messageOf(cause), hints), {
      cause,
    });
  } finally {
    endWatch();
    for (const name of stopSignals) process.off(name, interrupt);
  }
}

/** Returns the last line of the error message. */
async function discard(copy: RestoreCopy, { dataDirectory }: CopyRequest): Promise<string> {
  try {
    keepMovedFiles(copy);
    const kept = await removeRestoreCopy(copy);
    return kept.length === 0
      ? 'Nothing of the copy was kept.'
      : `Move away what the command has left: ${kept.join(', ')}`;
  } catch (error) {
    return `The copy could not be removed (${messageOf(error)}). Run: ${closeCommand(dataDirectory)}`;
  }
}

async function fill(
  request: CopyRequest,
  planned: RestoreCopy,
  space: Space,
  signal: AbortSignal,
  inspection?: CopyInspection,
): Promise<OpenCopy> {
  const warnings = new Warnings(printStderr);
  const archive = await archiveUpToNow(request, { signal, onProgress: printStderr });
  if (archive.warning !== null) warnings.add(archive.warning);
  signal.throwIfAborted();
  const source = planSource(request, planned, archive, signal, warnings);
  const { place, settings, moment, ...facts } = await recoverCopy({
    request,
    copy: planned,
    space,
    archive,
    source,
    signal,
    warnings,
  })
    .then(async (recovered) => {
      await inspection?.verify(dataOf(planned), signal);
      return recovered;
    })
    .catch((error: unknown) => Promise.reject(source.chooser.explain(error)));
  const copy = { ...planned, targetTime: moment };
  makeFolders(copy);
  const user = request.username ?? (await firstSuperuser(place, settings));
  // The node's values, because the printed lines load the copy's text into it.
  await startCopy(place, settings, formatSettings(request.settings), join(copy.folder, 'server.log'));
  const { databases, unreadable, disconnectedServers } = await prepareForReading(copy.sockets, user);
  for (const text of unreadable) warnings.add(text);
  signal.throwIfAborted();
  const conninfo = copyConninfo(copy.sockets, user, databases[0] ?? 'template1');
  const { master } = archive;
  return {
    ...facts,
    copy,
    conninfo,
    master,
    user,
    databases,
    unreadable,
    disconnectedServers,
    backup: source.chooser.label,
    warnings: warnings.all,
  };
}
