/**
 * `pgkeeper rejoin`: does by hand what a worker does when another node is master. The server is started once,
 * fenced, to replay its WAL and show its history. Then it is rewound or copied, and follows the master.
 */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { withOwnPassword } from '../../../cluster/connection/connection-options.js';
import { withSession } from '../../../cluster/connection/session.js';
import { usableSettings } from '../../../cluster/connection/usable-settings.js';
import { localCause } from '../../../cluster/polls/why-not-streaming.js';
import { followConninfo } from '../../../core/detection/following.js';
import { ballotText, parseBallotEpoch } from '../../../core/history/ballot.js';
import { isOtherHistory } from '../../../core/history/ranking.js';
import type { LostWal } from '../../../core/model/events.js';
import { type Note, sentence } from '../../../core/model/reasons.js';
import { replicaNamed } from '../../../core/model/replicas.js';
import type { Observation, Voter } from '../../../core/model/types.js';
import { lostWalEvent } from '../../../core/own-server/rejoin.js';
import { readReplayProgress } from '../../../host/standby/streaming.js';
import { parseTarget } from '../../../postgres/client/connect.js';
import { guardedConninfo, typedConninfo } from '../../../postgres/client/connection-parameters.js';
import { recordEvents } from '../../../postgres/voting/registry-writes.js';
import { actAsOwnerOf } from '../../../process/become-owner.js';
import { readIdentity } from '../../../process/control-file.js';
import { type DamagedData, NoSpaceBeside } from '../../../process/copy/replacement.js';
import { readUnfinished } from '../../../process/copy/unfinished-data.js';
import { conninfoOfServer, findDataDirectory } from '../../../process/data-directory.js';
import { standDownGuard } from '../../../process/guard/guard-stand-down.js';
import { findMaster, knownNodes } from '../../../process/known-nodes.js';
import { localPlatform } from '../../../process/platform.js';
import { hasServerProcess } from '../../../process/processes.js';
import { unknownFormatIn } from '../../../process/readable-formats.js';
import { copyReasons, rejoinServer } from '../../../process/rejoin-server.js';
import { createServerControl, type ServerControl } from '../../../process/server-control.js';
import { claimDataDirectory } from '../../../process/single-worker.js';
import { givenDataPath, type LoadRequest, loadSettings } from '../../../settings/load.js';
import type { Settings } from '../../../settings/settings.js';
import {
  CommandFailure,
  type ExitCode,
  exitCodes,
  refused,
  wrongUsage,
} from '../../../terminal/exit-codes.js';
import { printJson, printStderr } from '../../../terminal/output.js';
import { parseTimeout } from '../../../terminal/timeout-option.js';
import { messageOf } from '../../../text/error-text.js';
import { howTo } from '../../../text/platform-advice.js';
import { copyHint, discardHint, planDamagedCopy } from './damaged-data.js';
import { delayAt, suspendDelay } from './delay.js';
import {
  alreadyStreamsFrom,
  comesUpFenced,
  isRemoved,
  nextStep,
  pollLocalHistory,
  pollSource,
  type ServerHistory,
  streamsUnder,
} from './polls.js';

export interface RejoinOptions {
  readonly from?: string;
  readonly copy?: boolean;
  readonly removeOld?: boolean;
  readonly timeout: string;
  readonly json?: boolean;
}

export async function runRejoin(request: LoadRequest, options: RejoinOptions): Promise<ExitCode> {
  if (options.removeOld === true && options.copy !== true) throw wrongUsage('--remove-old needs --copy');
  const given = givenDataPath(request);
  if (given !== undefined) actAsOwnerOf(given);
  const loaded = await loadSettings({ ...request, finishesCopies: true, byDataDirectory: true });
  const settings = usableSettings(loaded);
  const dataDirectory = settings.dataDirectory ?? '';
  actAsOwnerOf(dataDirectory);
  const already = options.copy === true ? null : await streamingFrom(settings, dataDirectory, options);
  if (already !== null) return nothingToDo(settings.nodeName, already, options);
  const unknown = readUnfinished(dataDirectory) === null ? unknownFormatIn(dataDirectory) : null;
  if (unknown !== null) throw refused(unknown.message);
  const delay = delayAt(dataDirectory);
  if (!(await claimDataDirectory(dataDirectory))) throw workerRunsFor(dataDirectory, delay);
  await refuseWritable(settings, dataDirectory);
  const source = await sourceOf(settings, dataDirectory, options);
  const theirs = await pollSource(source);
  refuseForeign(dataDirectory, theirs, options);
  const notes: Note[] = [];
  const onNote = (note: Note) => {
    notes.push(note);
    printStderr(sentence(note));
  };
  const control = controlOf(settings, dataDirectory, onNote);
  const started = performance.now();
  const { detail, lost } = await bringBack(control, settings, source, theirs, { ...options, onNote }).catch(
    async (error: unknown) => {
      // A gap in the archive is reported only once.
      if (notes.length > 0) await sendToMaster(source, settings.nodeName, theirs, notes);
      throw error;
    },
  );
  const { host, port } = parseTarget(source);
  const tookMs = Math.round(performance.now() - started);
  printStderr(`${settings.nodeName}: ${detail}`);
  if (lost !== null) printStderr(lostSentence(lost));
  await sendToMaster(source, settings.nodeName, theirs, [
    ...notes,
    ...(lost === null ? [] : [lostWalEvent(lost)]),
    { code: 'rejoined', details: { tookMs, detail } },
  ]);
  const streams = await streamsUnder(source, settings.nodeName, parseTimeout(options));
  if (options.json === true)
    printJson({
      node: settings.nodeName,
      master: `${host}:${port}`,
      detail,
      lost,
      streams,
      tookMs,
    });
  if (!streams && delay !== null) {
    printStderr(`it streams when it has replayed its WAL, within ${delay}; start its worker now`);
    return exitCodes.done;
  }
  if (!streams)
    throw new CommandFailure(exitCodes.timeout, `it runs, but does not stream from ${host}:${port} yet`, [
      await localCause(dataDirectory, settings.ownConninfo),
      'If a WAL segment has been removed: the same command with --copy.',
    ]);
  printStderr(`it streams from ${host}:${port}; ${nextStep(settings.nodeName, theirs.observation.registry)}`);
  return exitCodes.done;
}

function workerRunsFor(dataDirectory: string, delay: string | null): CommandFailure {
  const stop = howTo('stop-worker', localPlatform(dataDirectory));
  return delay === null
    ? refused(`a worker runs for ${dataDirectory}; it brings this server back by itself`, [
        `Its log says what it is doing. To do it by hand, stop the worker first (${stop}).`,
      ])
    : refused(`a worker runs for ${dataDirectory}`, [
        `A rejoin brings this delayed server up to date, so first save what you need from its past (${delay}).`,
        `Then stop the worker (${stop}), run this again, and start the worker.`,
      ]);
}

/**
 * The master's conninfo, if the local server already streams from it correctly. A restart would then only
 * disconnect its readers.
 */
async function streamingFrom(
  settings: Settings,
  dataDirectory: string,
  options: RejoinOptions,
): Promise<string | null> {
  if (!hasServerProcess(dataDirectory) || readUnfinished(dataDirectory) !== null) return null;
  // Errors are ignored here, because the later steps report them.
  try {
    const source = await sourceOf(settings, dataDirectory, options);
    const [ours, theirs] = await Promise.all([pollSource(settings.ownConninfo), pollSource(source)]);
    if (!alreadyStreamsFrom(ours.observation, theirs.observation)) return null;
    // A replica may get the master's WAL through another server.
    if (replicaNamed(theirs.observation.registry, settings.nodeName) !== undefined) return source;
    return (await streamsUnder(source, settings.nodeName, 0)) ? source : null;
  } catch {
    return null;
  }
}

function nothingToDo(node: string, source: string, options: RejoinOptions): ExitCode {
  const { host, port } = parseTarget(source);
  const detail = `streams from the master, ${host}:${port}, already: nothing to do`;
  printStderr(`${node} ${detail}; --copy would replace it with a fresh copy`);
  if (options.json === true)
    printJson({ node, master: `${host}:${port}`, detail, lost: null, streams: true, tookMs: 0 });
  return exitCodes.done;
}

/** Records the events on the master, as a worker would. A failure here does not fail the rejoin. */
async function sendToMaster(
  source: string,
  node: string,
  { observation }: ServerHistory,
  records: readonly Note[],
): Promise<void> {
  const { registry } = observation;
  if (registry === null) return;
  const at = performance.now();
  const events = records.map((record) => ({ ...record, at, epoch: registry.epoch, again: false }));
  try {
    await withSession(source, ({ client }) => recordEvents(client, node, events));
  } catch (error) {
    printStderr(`could not record this in pgkeeper.events: ${messageOf(error)}`);
  }
}

function lostSentence({ from, to, commits, folder, why }: LostWal): string {
  const what = `only this server had the changes from ${from} to ${to} (${commits ?? 'an unknown number of'} commits)`;
  return folder === null ? `${what}; its WAL is not kept: ${why}` : `${what}; its WAL is kept in ${folder}`;
}

/** Refuses a server that accepts writes. It may be the master, and only an operator can decide that. */
async function refuseWritable(settings: Settings, dataDirectory: string): Promise<void> {
  if (!hasServerProcess(dataDirectory)) return;
  // An earlier run of this command has started it.
  if (await comesUpFenced(settings.ownConninfo, dataDirectory))
    return printStderr('the server replays its WAL, which may take long; this goes on when it is done');
  const own = await pollSource(settings.ownConninfo).catch(() => null);
  if (own?.observation.inRecovery === true) return;
  throw refused(
    own === null
      ? `a server runs in ${dataDirectory} but does not answer, so it may be the master`
      : `the server in ${dataDirectory} takes writes`,
    ['If another node is the master for certain, stop this one first: pg_ctl stop -m fast'],
  );
}

async function sourceOf(settings: Settings, dataDirectory: string, options: RejoinOptions): Promise<string> {
  // With several hosts in --from, this picks the one that answers and meets target_session_attrs.
  if (options.from !== undefined)
    return withSession(guardedConninfo(typedConninfo(options.from)), async ({ conninfo }) => conninfo);
  try {
    return (await findMaster(knownNodes(dataDirectory), settings.nodeName)).source;
  } catch (error) {
    throw new CommandFailure(exitCodes.cannotConnect, `the master is not found: ${messageOf(error)}`, [
      'Give it with --from.',
    ]);
  }
}

function refuseForeign(
  dataDirectory: string,
  { observation, major }: ServerHistory,
  { copy }: RejoinOptions,
): void {
  if (observation.inRecovery)
    throw refused('the source is a standby itself', ['Give the master with --from.']);
  const own = readFileSync(join(dataDirectory, 'PG_VERSION'), 'utf8').trim();
  if (own !== String(major))
    throw refused(`the source runs PostgreSQL ${major}, but the local data directory is of version ${own}`);
  const { systemIdentifier, fault } = readIdentity(dataDirectory);
  if (fault !== null && readUnfinished(dataDirectory) === null && copy !== true)
    throw refused(fault, [copyHint]);
  const known = knownNodes(dataDirectory).map(({ conninfo }) => conninfo);
  const isKnown = observation.registry?.nodes.some(({ conninfo }) => known.includes(conninfo)) === true;
  if (fault !== null && systemIdentifier === null && readUnfinished(dataDirectory) === null && !isKnown)
    throw refused(
      `${fault}, and the source has none of the nodes that this one knew, so it may be another cluster`,
      ['To replace the local data anyway: pgkeeper clone --force'],
    );
  if (systemIdentifier !== null && systemIdentifier !== observation.systemIdentifier)
    throw refused(
      `another cluster: the data here have system identifier ${systemIdentifier}, the source ${observation.systemIdentifier}`,
      ['To replace the local data anyway: pgkeeper clone --force'],
    );
}

function controlOf(settings: Settings, dataDirectory: string, onNote: (note: Note) => void): ServerControl {
  return createServerControl({
    onNote,
    dataDirectory: () => dataDirectory,
    binDirectory: () => settings.binDirectory,
    startCommand: () => settings.startCommand,
    stopCommand: () => settings.stopCommand,
    callersCommands: () => settings.callersCommands,
    cloneCommand: () => ({ text: settings.cloneCommand, nodeName: settings.nodeName }),
    lostWalLimitBytes: () => settings.lostWalLimitBytes,
  });
}

const startTimeoutMs = 60_000;

async function bringBack(
  control: ServerControl,
  settings: Settings,
  source: string,
  theirs: ServerHistory,
  options: RejoinOptions & { readonly onNote: (note: Note) => void },
): Promise<{ readonly detail: string; readonly lost: LostWal | null }> {
  const present = control.followed();
  const epoch = theirs.observation.registry?.epoch ?? 0;
  if (parseBallotEpoch(present) > epoch)
    throw refused(
      `this node took part in an election for epoch ${parseBallotEpoch(present)}, and that server is master of epoch ${epoch}`,
      ['Start its worker instead: it waits for the outcome.'],
    );
  control.forbidWritableStart();
  control.markStale();
  await standDownGuard(settings.dataDirectory ?? '');
  const self: Voter = { name: settings.nodeName, kind: 'node', conninfo: '', database: '', seqno: 0 };
  const copyAsked = options.copy === true ? copyReasons['copy-asked'] : null;
  let lost: LostWal | null = null;
  let damaged: DamagedData | undefined;
  try {
    const ours =
      control.unfinished() === null
        ? await replayOwnWal(control, settings, parseTimeout(options)).catch(async (error: unknown) => {
            damaged = await planDamagedCopy(error, settings, source, options);
            return null;
          })
        : null;
    const sameNumberTwice = ours !== null && (await isOnOtherHistory(ours, source));
    const detail = await rejoinServer(control, {
      source,
      copyBecause: sameNumberTwice ? copyReasons['copy-other-history'] : copyAsked,
      mayEmpty: true,
      damaged: options.removeOld === true ? 'remove' : damaged,
      follow: followConninfo(
        self,
        present,
        { ...self, conninfo: withOwnPassword(source), database: parseTarget(source).database },
        ballotText(epoch),
      ),
      sameNumberTwice,
      isRemoved: isRemoved(settings.nodeName, theirs.observation.registry),
      onNote: options.onNote,
      onLost: (found) => {
        lost = found;
      },
    });
    return { detail, lost };
  } catch (error) {
    const exitCode = error instanceof CommandFailure ? error.exitCode : exitCodes.failed;
    throw new CommandFailure(exitCode, `not brought back: ${messageOf(error)}`, [
      ...(error instanceof CommandFailure ? error.hints : []),
      ...(error instanceof NoSpaceBeside ? [discardHint(settings.dataDirectory ?? '')] : []),
      'The server can only start as a standby. Fix the cause and run the same command again, or start its worker.',
    ]);
  }
}

/** Runs crash recovery, and polls the server. */
async function replayOwnWal(
  control: ServerControl,
  settings: Settings,
  timeoutMs: number,
): Promise<Observation> {
  const dataDirectory = settings.dataDirectory ?? '';
  const isDelayed = delayAt(dataDirectory) !== null;
  // The restart also ends a pause of the replay, which an operator sets to save data.
  if (isDelayed) await control.stop('fast', startTimeoutMs);
  const condition = await control.inspect();
  if (condition.kind === 'stopped') {
    if (!condition.clean) printStderr('it was not shut down cleanly: it replays its WAL first');
    control.markFenced(null);
    await control.start(startTimeoutMs);
  }
  const { observation: ours } = await pollLocalHistory({
    // The server's address is certain only after it has started.
    conninfo: conninfoOfServer(findDataDirectory(dataDirectory), settings.ownConninfo),
    progress: () => readReplayProgress(dataDirectory),
    timeoutMs,
    ...(isDelayed ? { onHeldUp: () => suspendDelay(dataDirectory) } : {}),
  });
  return ours;
}

/** True if the two timelines share a number but not their history. pg_rewind would not notice that. */
async function isOnOtherHistory(ours: Observation, source: string): Promise<boolean> {
  // Poll the source last, so that a standby that streams from it never appears to be ahead.
  const { observation: theirs } = await pollSource(source);
  // Compare the epochs as well as the ballot. A master that was re-elected has no ballot of that epoch, and
  // neither has a standby that streamed from it throughout.
  const [own, other] = [ours.registry?.epoch ?? 0, theirs.registry?.epoch ?? Number.POSITIVE_INFINITY];
  if (own > other) throw refused(`this node has epoch ${own}, and that server is master of epoch ${other}`);
  return isOtherHistory(ours, theirs) || isAhead(ours, theirs);
}

/** Without a registry, only the WAL positions can reveal a divergence. */
function isAhead(ours: Observation, theirs: Observation): boolean {
  const isUnknown = ours.registry === null || theirs.registry === null;
  return isUnknown && ours.timeline === theirs.timeline && ours.received > theirs.received;
}
