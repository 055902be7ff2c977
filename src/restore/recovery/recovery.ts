/** Replays the archive on a restored backup, up to the target, and leaves a cleanly stopped master on a new timeline. */

import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { formatLsn, type Lsn } from '../../core/formats/lsn.js';
import type { SettingValues } from '../../host/machine/options.js';
import { runArchiveCommand } from '../../process/archive/archive-command.js';
import { restoreStamp } from '../../process/archive/archive-contents.js';
import type { Branch } from '../../process/archive/choose-timeline.js';
import { historyName } from '../../process/archive/unarchived-timelines.js';
import { readControlFile, readControlFileAt } from '../../process/control-file.js';
import { type History, ownHistory } from '../../process/copy/timelines.js';
import { writtenSegments } from '../../process/copy/wal-files.js';
import { readDataMajor } from '../../process/data-version.js';
import { removeEntry, replaceFile } from '../../process/files/durable.js';
import { preloadSetting, withoutGate } from '../../process/gate-library.js';
import { PrivateServer } from '../../process/private-server.js';
import { type MasterLimit, masterLimits } from '../../process/standby-limits.js';
import { shellWord } from '../../terminal/command-advice.js';
import { ageText } from '../../text/duration.js';
import { describeFetch, type Fetch, FetchLog, fetchFunction, isSegment } from './fetch-log.js';
import { asideText, type Following } from './following.js';
import { beforeFetchScript, confineTablespaces, confiningScript } from './new-tablespaces.js';
import { evaluateRecoveryEnd, findBranches, findGap, type RecoveryEnd } from './recovery-end.js';
import {
  hasEndedEarly,
  incompleteRecovery,
  lastCommitIn,
  recoveryFailure,
  takenTablespaceMark,
  targetBeforeBackup,
} from './recovery-failure.js';
import { type RecoveryTarget, targetSettings } from './recovery-target.js';
import { type PrivateServerPaths, restoredServer } from './restored-server.js';
import { timeText } from './target-time.js';
import { findUnfinishedDrops, StopEarlier } from './unfinished-drop.js';

export interface Recovered {
  readonly lastCommit: string | null;
  /** A record from before release 0.9.0 lacks it. */
  readonly followedTimeline?: number;
  /** Where the replayed WAL ends. A record of release 0.4.0 lacks this and `doubts`. */
  readonly endLsn?: string;
  /** What speaks against a complete recovery, and did not fail it. */
  readonly doubts?: readonly string[];
  /** What the WAL shows of the old master's settings at the end of recovery. */
  readonly limits: readonly MasterLimit[];
  readonly walSettings: SettingValues;
  readonly notes: readonly string[];
}

/** The names of the settings that replay takes from the backup, beside the libraries. */
export const replayNames =
  /^(shared_buffers|max_wal_size|max_replication_slots|max_active_replication_origins|dynamic_library_path|extension_control_path|(?!pg_keeper\.).*\..*)$/;

const progressMs = 5000;
const retrySeconds = 0.5;

/** The settings that the private server takes from the backup. An extension may be needed to replay its WAL. */
export function replaySettings(folder: string, values: ReadonlyMap<string, string>): SettingValues {
  return {
    ...Object.fromEntries([...values].filter(([name]) => replayNames.test(name))),
    ...Object.fromEntries(readControlFile(folder).limits.map(({ name, value }) => [name, String(value)])),
    [preloadSetting]: withoutGate(values.get(preloadSetting) ?? ''),
  };
}

/**
 * Adds a second attempt to restore_command, and two other things.
 *
 * Promotion overwrites the old master's settings in pg_control, but first looks for history files. So the last
 * copy that is made at such a request has these settings.
 *
 * The replay of CREATE TABLESPACE uses the old master's folder, and would damage a server that runs there. So a
 * segment with such a record is refused. An exit code above 125 ends recovery with an error.
 */
function wrapped(
  command: string,
  { sockets, binDirectory, confinesTablespaces }: PrivateServerPaths,
): string {
  const word = (text: string): string => shellWord(text).replaceAll('%', '%%');
  const segment = `${word(sockets)}/%f`;
  return [
    `case %f in *.history) cp global/pg_control ${word(savedControlOf(sockets))};; esac`,
    ...(confinesTablespaces === true ? beforeFetchScript(word(join(binDirectory, 'pg_waldump'))) : []),
    fetchFunction(shellWord(command)),
    // The failure may be a passing error of the network. Most history files do not exist, so those get no pause.
    `fetch || { status=$?; test $status -lt 126 || exit $status; case %f in *.*) ;; *) sleep ${retrySeconds};; esac; fetch; } || exit`,
    'case %f in *.*) exit 0;; esac',
    ...(confinesTablespaces === true ? confiningScript(word(sockets)) : []),
    `ln -sf "$PWD/%p" ${segment}`,
    `${word(join(binDirectory, 'pg_waldump'))} -r Tablespace ${segment} 2>/dev/null |`,
    `sed -n 's/.* desc: CREATE \\([0-9]*\\) "\\(.*\\)"$/\\1 \\2/p' | while read -r oid place; do`,
    '  test -e "pg_tblspc/$oid" && continue',
    '  for part in "$place/PG_$(cat PG_VERSION)_"*; do',
    `    test ! -e "$part" || { echo "${takenTablespaceMark}$place" >&2; exit 255; }`,
    '  done',
    'done',
    `status=$?; rm ${segment}; exit $status`,
  ].join('\n');
}

const savedControlOf = (sockets: string): string => join(sockets, 'last_control');

export interface RecoveryRequest {
  /** Null for the end of the archive. */
  readonly target: RecoveryTarget | null;
  /** Nobody has asked for the target. It is a commit that the master has archived, and so only a gap can hide it. */
  readonly isImplied?: boolean;
  readonly acceptsLoss: boolean;
  /** The caller can restore the files again, and catches `StopEarlier`. */
  readonly mayRepeat: boolean;
  readonly following: Following;
}

/** `values` are the settings of the backup, with those of --set. */
export async function recover(
  place: PrivateServerPaths,
  values: ReadonlyMap<string, string>,
  request: RecoveryRequest,
  onProgress: (text: string) => void,
): Promise<Recovered> {
  const { folder } = place;
  const { acceptsLoss, following } = request;
  const before = readControlFile(folder);
  const begun = timeText(before.checkpointTimeMs);
  const command = values.get('restore_command') ?? '';
  const followed = following.setting;
  const reportAside = (branches: readonly Branch[]): void => {
    for (const branch of branches)
      if ((branch.archivedAt ?? Number.POSITIVE_INFINITY) >= before.checkpointTimeMs)
        place.warnings.add(asideText(branch, following));
  };
  const refuseEarlyTime = (marginMs: number): void => {
    if ((request.target?.ms ?? Number.POSITIVE_INFINITY) < before.checkpointTimeMs + marginMs)
      throw targetBeforeBackup(request.target?.text ?? '', begun);
  };
  // PostgreSQL notices this only if there was a commit during the backup.
  refuseEarlyTime(0);
  onProgress(
    `the backup of ${begun} is restored; replaying WAL up to ${request.target?.text ?? 'the end of the WAL'}`,
  );
  const fetchLog = new FetchLog((line) => place.warnings.ofTool('restore_command', line));
  const archive = (history: History) => ({
    fetches: fetchLog.fetches,
    history,
    lastSegments: following.lastSegments,
    segmentBytes: writtenSegments(folder)[0]?.bytes ?? 0,
    fetch: (name: string, inspect?: (file: string) => Promise<void>) =>
      fetchOnce(place, command, name, inspect),
  });
  const missed: string[] = [];
  let { target } = request;
  let run = await replay(place, values, { target, following }, fetchLog, onProgress);
  let lastCommit = lastCommitIn(run.log);
  while (!run.isDone) {
    const failed = [...fetchLog.fetches.values()].findLast(
      ({ name, status }) => status !== 0 && isSegment(name),
    );
    const isShort = hasEndedEarly(run.log) && command !== '';
    const gap = isShort ? await findGap(archive(followedHistory(folder, followed, before.timeline))) : null;
    const context = {
      target: target?.text ?? '',
      kind: target?.kind,
      begun,
      hasArchive: command !== '',
      failed,
      gap,
    };
    const hasEnded = isShort && gap === null && following.isAbandoned && target?.kind === 'time';
    if (!hasEnded) {
      // The target may be on another timeline.
      reportAside(following.aside ?? []);
      if (!isShort || request.isImplied !== true) throw recoveryFailure(run.log, context);
      missed.push(
        gap ??
          `the master has archived WAL that this host does not get${failed ? `: ${describeFetch(failed)}` : ''}`,
      );
      if (!acceptsLoss) throw incompleteRecovery(missed, lastCommit);
    }
    target = null;
    run = await replay(place, values, { target, following }, fetchLog, onProgress);
    lastCommit = lastCommitIn(run.log) ?? lastCommit;
  }
  // pg_control has whole seconds. Only a replayed commit proves that the backup has none after the target.
  if (lastCommit === null) refuseEarlyTime(1000);
  const { timeline: newTimeline } = readControlFile(folder);
  const { past } = ownHistory(folder, newTimeline);
  correctHistory(folder, newTimeline);
  const { timeline, end } = past.at(-1) ?? { timeline: 1, end: 0n as Lsn };
  const found = { lastCommit, followedTimeline: timeline, endLsn: formatLsn(end), ...mastersSettings(place) };
  if (command === '')
    return {
      ...found,
      notes: ['the backup has no restore_command, so only the WAL that it contains was replayed'],
    };
  onProgress(`recovery has ended at ${found.endLsn}; checking that the archive has nothing that it missed`);
  const recovery: RecoveryEnd = {
    ...archive({ timeline, past: past.slice(0, -1) }),
    log: run.log,
    hasTarget: target !== null,
    unreachable: following.unreachable,
    wantsLatest: following.isFromArchive && (target === null || request.isImplied === true),
    newTimeline,
    start: before.checkpoint as Lsn,
    end,
    major: readDataMajor(folder),
  };
  const { faults, warnings } = await evaluateRecoveryEnd(recovery);
  reportAside((following.aside ?? (await findBranches(recovery))).filter(({ fork }) => fork <= end));
  if (faults.length > 0 && !acceptsLoss) throw incompleteRecovery([...faults, ...warnings], lastCommit);
  const drops =
    target === null || request.isImplied === true
      ? []
      : await findUnfinishedDrops(place, replaySettings(folder, values), fetchLog.delivered(), recovery);
  const avoidable = drops.findLast(({ hasLaterCommits }) => !hasLaterCommits);
  if (avoidable !== undefined && request.mayRepeat) throw new StopEarlier(avoidable);
  const dropped = drops.map(
    ({ database, lsn }) =>
      `the database ${database} is unusable, because its DROP DATABASE began before the target. To get it, give an earlier target, such as the LSN ${formatLsn(lsn)}`,
  );
  return { ...found, notes: [], doubts: [...(faults.length > 0 ? faults : missed), ...warnings, ...dropped] };
}

/** Runs the server until it has reached the target, and stops it. `isDone` is false if it has exited before. */
async function replay(
  place: PrivateServerPaths,
  values: ReadonlyMap<string, string>,
  { target, following }: Pick<RecoveryRequest, 'target' | 'following'>,
  fetchLog: FetchLog,
  onProgress: (text: string) => void,
): Promise<{ readonly isDone: boolean; readonly log: readonly string[] }> {
  const { folder } = place;
  removeEntry(join(folder, 'standby.signal'));
  replaceFile(join(folder, 'recovery.signal'), '');
  const progress = new Progress(onProgress);
  const onLine = (line: string): void => {
    if (confineTablespaces(place, line)) return;
    progress.read(line);
    fetchLog.read(line);
  };
  for (;;) {
    const settings: SettingValues = {
      ...replaySettings(folder, values),
      ...targetSettings(target),
      recovery_target_timeline: following.setting,
      recovery_target_action: 'promote',
      restore_command: wrapped(values.get('restore_command') || 'exit 1', place),
    };
    const server = new PrivateServer(restoredServer(place, settings, onLine));
    const isDone = await server.isUp(place.signal, () => progress.show());
    if (isDone) await server.shutDown();
    // Replay needs room for every prepared transaction, and has stored the master's new limit by now.
    const limit = 'max_prepared_transactions';
    if (isDone || Number(replaySettings(folder, values)[limit]) <= Number(settings[limit]))
      return { isDone, log: server.log };
  }
}

/** The history of a recovery that has failed. The server has left the history files in pg_wal. */
function followedHistory(folder: string, setting: string, ofBackup: number): History {
  const known = readdirSync(join(folder, 'pg_wal')).flatMap((name) =>
    /^[0-9A-F]{8}\.history$/.test(name) ? Number.parseInt(name, 16) : [],
  );
  const timeline = setting === 'latest' ? Math.max(ofBackup, ...known) : Number(setting) || ofBackup;
  return known.includes(timeline) ? ownHistory(folder, timeline) : { timeline, past: [] };
}

/**
 * PostgreSQL copies the whole history of the target timeline, also the forks after the target. A backup from after the
 * target would then pass for an ancestor. So the file ends on the timeline where replay has stopped. It also
 * gets the time, from which a later restore learns since when the cluster was on the new timeline.
 */
function correctHistory(folder: string, newTimeline: number): void {
  const { past } = ownHistory(folder, newTimeline);
  const last = past.findIndex(({ end }) => end >= (past.at(-1)?.end ?? 0n));
  const file = join(folder, 'pg_wal', historyName(newTimeline));
  const lines = readFileSync(file, 'utf8').match(/^\d+\t.*/gm) ?? [];
  const end = lines.at(-1)?.replace(/^\d+/, String(past[last]?.timeline));
  replaceFile(file, `${[...lines.slice(0, last), end].join('\n\n')}${restoreStamp(Date.now())}\n`);
}

/** Runs restore_command as the server would, and discards the file. */
async function fetchOnce(
  { folder, environment, signal }: PrivateServerPaths,
  command: string,
  name: string,
  inspect?: (file: string) => Promise<void>,
): Promise<Fetch> {
  const path = 'pg_wal/RECOVERYXLOG';
  const filled = command.replaceAll(/%[r%]/g, (found) => (found === '%r' ? '0'.repeat(24) : found));
  const { ok, exitCode, output } = await runArchiveCommand(
    folder,
    filled,
    { name, path },
    { timeoutMs: null, environment, signal },
  );
  signal.throwIfAborted();
  const file = join(folder, path);
  const size = statSync(file, { throwIfNoEntry: false })?.size;
  const status = ok ? Number(size === undefined) : (exitCode ?? 255);
  if (status === 0) await inspect?.(file);
  removeEntry(file);
  return { name, status, hasWritten: (size ?? 0) > 0, output };
}

function mastersSettings({ folder, sockets }: PrivateServerPaths): Pick<Recovered, 'limits' | 'walSettings'> {
  const file = savedControlOf(sockets);
  if (!existsSync(file)) throw new Error(`restore_command could not copy pg_control to ${sockets}`);
  const control = readControlFileAt(file);
  return {
    limits: masterLimits(control, folder),
    walSettings: {
      ...(control.walLevel === 'logical' ? { wal_level: 'logical' } : {}),
      ...(control.tracksCommitTimestamps ? { track_commit_timestamp: 'on' } : {}),
    },
  };
}

class Progress {
  readonly #say: (text: string) => void;
  readonly #begunAt = performance.now();
  #shownAt = performance.now();
  #segment = '';
  #count = 0;

  constructor(say: (text: string) => void) {
    this.#say = say;
  }

  read(line: string): void {
    const segment = /^LOG: {2}restored log file "([0-9A-F]{24})"/.exec(line)?.[1];
    if (segment === undefined || segment === this.#segment) return;
    this.#segment = segment;
    this.#count += 1;
    if (this.#count === 1) this.#shownAt = Number.NEGATIVE_INFINITY;
  }

  show(): void {
    if (performance.now() - this.#shownAt < progressMs) return;
    this.#shownAt = performance.now();
    const at =
      this.#count === 0
        ? 'no segment of the archive yet'
        : `at segment ${this.#segment}, number ${this.#count} from the archive`;
    this.#say(`recovering for ${ageText(this.#shownAt - this.#begunAt)}: ${at}`);
  }
}
