/**
 * Turns a backup into a stopped master that has no nodes and reaches nobody. The work is done in a subfolder,
 * which is moved up when it is complete. So the data directory never holds a server with the old cluster's
 * settings, which a boot could start.
 */

import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { withSession } from '../../cluster/connection/session.js';
import { refuseUnknownVersion } from '../../cluster/requests/known-version.js';
import type { Lsn } from '../../core/formats/lsn.js';
import { refuseMissingDblink } from '../../host/machine/contrib.js';
import { makeDataDirectory, moveIntoPlace } from '../../host/machine/new-server.js';
import type { SettingValues } from '../../host/machine/options.js';
import { makeFolderFor, makePrivate } from '../../host/machine/owner.js';
import { storePassword, workerRole } from '../../host/machine/password.js';
import type { Login } from '../../host/machine/superuser.js';
import { type CloneTarget, programsFor } from '../../host/standby/target.js';
import { authorityRemoval } from '../../postgres/upkeep/authority.js';
import { historyName, listUnarchived, setArchiveStatus } from '../../process/archive/unarchived-timelines.js';
import { readControlFile } from '../../process/control-file.js';
import { flushTree } from '../../process/copy/flush-tree.js';
import { forgetAside } from '../../process/copy/kept-files.js';
import { clearUnfinished } from '../../process/copy/unfinished-data.js';
import { readDataMajor } from '../../process/data-version.js';
import { removeEntry, replaceFile } from '../../process/files/durable.js';
import { recordedFormatSettings } from '../../process/format-settings.js';
import { withPrivateServer, withSocketFolder } from '../../process/private-server.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { serverCertificateName } from '../../process/server-certificate.js';
import { claimDataDirectory, releaseDataDirectory } from '../../process/single-worker.js';
import { writeFirstOptions } from '../../process/start-configuration.js';
import { CommandFailure, exitCodes, refused } from '../../terminal/exit-codes.js';
import { messageOf } from '../../text/error-text.js';
import { type RestoreControl, runBackupCommand } from './backup-command.js';
import { beginsAfter, LaterBackup } from './later-backup.js';
import {
  begunAt,
  hasNoData,
  originOfFiles,
  removeAttempt,
  removeMarks,
  whileAlive,
  workName,
} from './leftovers.js';
import { refuseForeignParts } from './outside-parts.js';
import { type Recovered, recover, replaySettings } from './recovery.js';
import { UnusableBackup } from './recovery-failure.js';
import { chooseTarget, lsnTarget, writtenTarget } from './recovery-target.js';
import { RestoreSource, type SourceRequest } from './restore-source.js';
import { type IsolatedFiles, isolateFiles, prepareFiles } from './restored-files.js';
import { keepFormats } from './restored-formats.js';
import { type RestoredRegistry, resetRegistry } from './restored-registry.js';
import { firstSuperuser, type PrivateServerPaths, restoredServer } from './restored-server.js';
import { StopEarlier } from './unfinished-drop.js';
import { Warnings } from './warnings.js';

export interface RestoreRequest {
  readonly command: string;
  readonly wanted: SourceRequest;
  /** A recovery that has missed WAL of the archive is kept. */
  readonly acceptsLoss: boolean;
  readonly nodeName: string;
  /** --reuse-repository. A run without it must never go on with a server that archives. */
  readonly continues?: boolean;
  /** With the key of the old cluster's certificate authority, a copy could pose as that cluster's pools and servers. */
  readonly keepsAuthority?: boolean;
  /** `entries` are those of a configuration outside the data directory. */
  readonly target: CloneTarget;
  readonly login: Login;
  /** By default, the programs of the backup's version. */
  readonly binDirectory: string | undefined;
  /** The values of --set. */
  readonly given: SettingValues;
  /** The new password of the workers' role, and its place. */
  readonly password: string;
  readonly passfile: string;
}

/** It stays in the data directory until the node is registered, so that a second run need not restore again. */
export interface Restored extends Recovered, Omit<RestoredRegistry, 'stored'>, IsolatedFiles {
  readonly key: string;
  readonly binDirectory: string;
  readonly passfile: string;
  readonly timeline: number;
  /** The label of pgBackRest's backup, if pgkeeper has chosen it. */
  readonly backup?: string | null;
  /** What the programs have printed. A record of release 0.4.0 lacks it. */
  readonly warnings?: readonly string[];
}

const recordName = 'pgkeeper.restored';

/** Without the options that release 0.9.0 has added, the key is that of earlier releases. */
export function keyOf({
  command,
  wanted: { target, label, timeline },
  nodeName,
  continues,
}: Pick<RestoreRequest, 'command' | 'nodeName' | 'continues'> & {
  readonly wanted: Pick<SourceRequest, 'target' | 'label' | 'timeline'>;
}): string {
  const more = [label, timeline, continues || null].filter((one) => one !== null);
  return createHash('sha256')
    .update(
      JSON.stringify([command, target?.kind === 'time' ? target.value : target?.text, nodeName, ...more]),
    )
    .digest('hex');
}

export function readRestored(dataDirectory: string): Restored | null {
  const text = readFileOrEmpty(join(dataDirectory, recordName));
  return text === '' ? null : (JSON.parse(text) as Restored);
}

export function forgetRestored(dataDirectory: string): void {
  removeMarks(dataDirectory);
  removeEntry(join(dataDirectory, recordName));
}

/** The directory must have no data. After a failure it is empty again, unless the command has moved files into it. */
export async function restoreBackup(request: RestoreRequest, control: RestoreControl): Promise<Restored> {
  const { dataDirectory } = request.target;
  const { owner } = request.login;
  const folder = join(dataDirectory, workName);
  makeDataDirectory(owner, dataDirectory);
  if (!(await claimDataDirectory(dataDirectory)))
    throw refused(`a worker or another pgkeeper command runs on ${dataDirectory}`, ['Stop it first.']);
  try {
    if (!hasNoData(dataDirectory)) throw refused(`${dataDirectory} is not empty`);
    const earlier = await removeAttempt(dataDirectory, owner);
    if (earlier !== null) throw refused(`${dataDirectory} is not empty`, [keptText(earlier)]);
    const attempt = (change: Attempt = {}): Promise<Restored> =>
      whileAlive(dataDirectory, () => fill(request, control, folder, change)).catch(
        async (error: unknown) => {
          const kept = await removeAttempt(dataDirectory, owner);
          if (error instanceof StopEarlier || error instanceof LaterBackup) {
            control.onProgress(error.message);
            return attempt({
              ...change,
              ...(error instanceof StopEarlier ? { stopBefore: error.lsn } : { label: error.previous }),
            });
          }
          const failure = error instanceof CommandFailure ? error : null;
          throw new CommandFailure(
            failure?.exitCode ?? exitCodes.failed,
            control.signal.aborted ? 'the restore was interrupted' : messageOf(error),
            [...(failure?.hints ?? []), kept === null ? 'Nothing of the backup was kept.' : keptText(kept)],
          );
        },
      );
    const restored = await attempt();
    // An earlier node in this place may have left these beside the directory.
    clearUnfinished(dataDirectory);
    forgetAside(dataDirectory);
    moveIntoPlace(folder, dataDirectory);
    return restored;
  } finally {
    releaseDataDirectory(dataDirectory);
  }
}

const keptText = (place: string): string =>
  `The command has moved files that may be the only copy. They are in ${place}, and recovery may have changed them. Move them away.`;

/** What an earlier attempt has found out. */
interface Attempt {
  readonly stopBefore?: Lsn;
  readonly label?: string;
}

async function fill(
  request: RestoreRequest,
  control: RestoreControl,
  folder: string,
  { stopBefore, label }: Attempt,
): Promise<Restored> {
  makeFolderFor(request.login.owner, folder);
  const warnings = new Warnings(control.onProgress);
  const source = new RestoreSource(
    { ...request.wanted, ...(label === undefined ? {} : { label }) },
    { folder, signal: control.signal, warnings, systemIdentifier: null, node: null },
  );
  return fillFrom(source, request, { ...control, folder, warnings }, stopBefore).catch((error: unknown) =>
    Promise.reject(
      (request.wanted.label === null ? source.laterBackupOf(error) : null) ?? source.explain(error),
    ),
  );
}

async function fillFrom(
  source: RestoreSource,
  request: RestoreRequest,
  { folder, warnings, ...control }: RestoreControl & { readonly folder: string; readonly warnings: Warnings },
  stopBefore?: Lsn,
): Promise<Restored> {
  const { target, login, given, password, passfile, wanted } = request;
  const targetTime = wanted.target?.kind === 'time' ? wanted.target.value : null;
  const typed = { ...request, targetTime, configFile: target.configFile };
  const command = await source.prepare(typed, false);
  if (source.label !== null) control.onProgress(`restoring the backup ${source.label}`);
  const environment = await runBackupCommand({ ...typed, command }, control, folder, warnings).catch(
    (error: unknown) => Promise.reject(new UnusableBackup(messageOf(error))),
  );
  if (originOfFiles(target.dataDirectory) === 'linked')
    throw refused(
      'the command of --from-backup has made hard links, so recovery would change the backup itself',
      ['Let it copy the files.'],
    );
  const binDirectory = programsOfBackup(request, folder);
  refuseMissingDblink(binDirectory);
  const previous = wanted.label === null ? source.previousLabel : null;
  if (previous !== null && (await beginsAfter(wanted.target, binDirectory, folder)))
    throw new LaterBackup(previous);
  refuseForeignParts(folder, begunAt(target.dataDirectory) ?? 0);
  makePrivate(login.owner, folder);
  const configuration = prepareFiles(folder);
  const lines = [...target.entries, ...configuration.entries, ...configuration.auto];
  const values = new Map([
    ...lines.map(
      ({ name, value }) =>
        [name, name === 'restore_command' ? source.restoreCommandOf(value) : value] as const,
    ),
    ...Object.entries(given),
  ]);
  const asked = chooseTarget(wanted.target, writtenTarget(values), configuration.hasSignal, (text) =>
    warnings.add(text),
  );
  // Without recovery.signal, the tool has not written the timeline, which is then left over from an earlier restore.
  const writtenTimeline =
    given['recovery_target_timeline'] ??
    (configuration.hasSignal ? values.get('recovery_target_timeline') : undefined);
  const recovery = {
    target: stopBefore === undefined ? asked : lsnTarget(stopBefore),
    following: await source.follow(values.get('restore_command') ?? '', writtenTimeline, asked),
    acceptsLoss: request.acceptsLoss,
    mayRepeat: stopBefore === undefined && originOfFiles(target.dataDirectory) === 'copied',
  };
  const [recovered, { stored, ...registry }] = await withSocketFolder(folder, 'restore', async (sockets) => {
    const place = { folder, sockets, binDirectory, environment, signal: control.signal, warnings };
    const end = await recover(place, values, recovery, control.onProgress);
    control.onProgress('removing the old nodes');
    return [end, await detach(place, replaySettings(folder, values), request)] as const;
  });
  const formats = {
    recorded: recordedFormatSettings(folder),
    ofHost: new Map(target.entries.map(({ name, value }) => [name, value])),
    decided: [...Object.keys(given), ...[...configuration.auto, ...stored].map(({ name }) => name)],
  };
  const files = isolateFiles(folder, configuration, stored, target.entries);
  const ofFormats =
    configuration.entries.length > 0 ? [] : await keepFormats(folder, formats, login.owner, binDirectory);
  const restored = {
    ...recovered,
    ...registry,
    ...files,
    notes: [...recovered.notes, ...registry.notes, ...files.notes, ...ofFormats],
    warnings: warnings.all,
    key: keyOf(request),
    backup: source.label,
    binDirectory,
    passfile,
    timeline: readControlFile(folder).timeline,
  };
  await listUnarchived(folder, { node: request.nodeName, timelines: [restored.timeline] });
  await setArchiveStatus(folder, historyName(restored.timeline), 'ready');
  writeFirstOptions(folder, binDirectory, target);
  replaceFile(join(folder, recordName), JSON.stringify(restored));
  await flushTree(folder);
  control.signal.throwIfAborted();
  storePassword(login.owner, passfile, workerRole, password);
  return restored;
}

/** The major version of a configuration in Debian's layout. */
export function debianMajor({ configFile }: CloneTarget): number | null {
  const major = /^\/etc\/postgresql\/(\d+)\//.exec(configFile ?? '')?.[1];
  return major === undefined ? null : Number(major);
}

function programsOfBackup({ target, binDirectory }: RestoreRequest, folder: string): string {
  const major = readDataMajor(folder);
  refuseUnknownVersion('the backup is of', major);
  const what = `the backup is of PostgreSQL ${major}`;
  if ((debianMajor(target) ?? major) !== major)
    throw refused(`${what}, and ${target.configFile} is for another version`, [
      `Make a server with pg_createcluster ${major} NAME, and give its directory with -D.`,
    ]);
  try {
    return programsFor(target, binDirectory, major);
  } catch {
    throw refused(`${what}, whose programs are not in ${binDirectory ?? 'the usual places'}`, [
      'Install that version, and give the directory of its programs with --bin-directory.',
    ]);
  }
}

async function detach(
  place: PrivateServerPaths,
  settings: SettingValues,
  { login, password, continues, keepsAuthority }: RestoreRequest,
): Promise<RestoredRegistry> {
  const user = login.username ?? (await firstSuperuser(place, settings));
  return withPrivateServer(restoredServer(place, settings), async (server) => {
    await server.untilUp(place.signal);
    const conninfoOf = (dbname: string): string => server.conninfo(user, dbname);
    const registry = await resetRegistry(conninfoOf, login, password, continues !== true);
    if (keepsAuthority !== true) {
      await withSession(conninfoOf(registry.dbname), ({ client }) => client.query(authorityRemoval));
      removeEntry(join(place.folder, serverCertificateName));
    }
    return registry;
  });
}
