/**
 * The servers that a major upgrade runs in a work folder. Each has a configuration of its own, and listens only on
 * a socket that no other user can reach. None archives, and none waits for a standby.
 */

import { existsSync, readdirSync, readlinkSync, realpathSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';
import { withKeywords } from '../../core/formats/conninfo.js';
import { limitDefaults, since } from '../../core/formats/postgres-versions.js';
import { pollUntil } from '../../poll-until.js';
import { withClient } from '../../postgres/client/connect.js';
import { settingLine } from '../../process/configuration-change.js';
import { makeFolder } from '../../process/copy/kept-files.js';
import { readDataMajor } from '../../process/data-version.js';
import { replaceFile } from '../../process/files/durable.js';
import { removeEntryAsync } from '../../process/files/durable-async.js';
import { preloadSetting, withoutGate } from '../../process/gate-library.js';
import { endAllProcesses } from '../../process/kill.js';
import { readPidFile } from '../../process/pid-file.js';
import { PrivateServer, withSocketFolder } from '../../process/private-server.js';
import {
  findServerProcess,
  hasServerProcess,
  scanServerProcesses,
  signalProcess,
} from '../../process/processes.js';
import { parseWarnings } from '../../process/program-warnings.js';
import { bytesOfText } from '../../process/raw-text.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import {
  type CommandOptions,
  type CommandResult,
  describeFailure,
  runProgram,
} from '../../process/run-command.js';
import { standbyLimits } from '../../process/standby-limits.js';
import { serverEnvironment, settingsOfServer } from '../../process/start-configuration.js';
import { parseBoolean, parseInteger } from '../../text/setting-values.js';
import { newIn, oldIn, removeTree } from './folders.js';

export interface Workspace {
  readonly dataDirectory: string;
  /** Has the clusters `old` and `new`. */
  readonly folder: string;
  readonly newBin: string;
  readonly superuser: string;
  /** More variables for the programs. */
  readonly environment?: Readonly<Record<string, string>>;
  /** Gets each warning of initdb and of the new cluster's server. */
  readonly onWarning?: (text: string) => void;
}

/** What pg_upgrade demands to be equal in both clusters. */
export interface ClusterFormat {
  readonly superuser: string;
  readonly encoding: string;
  readonly collate: string;
  readonly ctype: string;
  readonly hasChecksums: boolean;
  readonly segmentMegabytes: number;
}

export const formatSql = `select pg_get_userbyid(10) as superuser, pg_encoding_to_char(encoding) as encoding,
  datcollate as collate, datctype as ctype, current_setting('data_checksums') = 'on' as "hasChecksums",
  (select setting::bigint / 1048576 from pg_settings where name = 'wal_segment_size')::int as "segmentMegabytes"
  from pg_database where datname = 'template0'`;

/** It only names the socket. */
export const privatePort = 50432;

export interface Archive {
  readonly isOn: boolean;
  readonly command: string;
  readonly library: string;
}

export function archiveOf(dataDirectory: string): Archive {
  const settings = settingsOfServer(dataDirectory);
  const [command = '', library = ''] = [settings.get('archive_command'), settings.get('archive_library')];
  return { isOn: parseBoolean(settings.get('archive_mode') ?? 'off') !== false, command, library };
}

export const archives = ({ isOn, command, library }: Archive): boolean => isOn && command + library !== '';

/** These settings are stored in pg_control, or a schema or slot may need them. */
const neededSettings: ReadonlySet<string> = new Set([
  ...standbyLimits,
  ...`wal_level wal_log_hints wal_keep_size full_page_writes track_commit_timestamp max_replication_slots
    max_active_replication_origins max_stack_depth dynamic_library_path extension_control_path
    output_plugin_libraries dynamic_shared_memory_type`.split(/\s+/),
]);

/** A login trigger would write to tables. As an option of the session, this overrides roles and databases. */
export const withoutTriggers = (cluster: string): string =>
  readDataMajor(cluster) >= since.loginTriggers ? '-c event_triggers=off' : '';

/** More than twice the server's own processes. */
const spareSlots = 64;

function sessionSlots(settings: ReadonlyMap<string, string>, major: number): number {
  return (['max_connections', 'max_wal_senders', 'max_prepared_transactions'] as const)
    .map((name) => parseInteger(settings.get(name) ?? '') ?? limitDefaults(major)[name])
    .reduce((sum, slots) => sum + slots);
}

/** With `keepsWal`, segments stay marked for the archive, and the real server archives them later. */
export function configure(dataDirectory: string, cluster: string, keepsWal: boolean): void {
  const real = settingsOfServer(dataDirectory);
  const isOfExtension = (name: string): boolean => name.includes('.') && !name.startsWith('pg_keeper.');
  const settings = new Map([
    ...[...real].filter(([name]) => neededSettings.has(name) || isOfExtension(name)),
    [preloadSetting, withoutGate(real.get(preloadSetting) ?? '')],
    ['archive_mode', keepsWal ? (real.get('archive_mode') ?? 'off') : 'off'],
    ['listen_addresses', ''],
    ['autovacuum', 'off'],
    // An extension's worker would change tables after the checkpoint at which the standbys have stopped.
    ['max_worker_processes', '0'],
    ['max_logical_replication_workers', '0'],
    ['huge_pages', 'off'],
    ...(readDataMajor(cluster) >= since.loginTriggers ? [['event_triggers', 'off'] as const] : []),
  ]);
  // From version 18 on, the origins of subscriptions have a limit of their own.
  if (readDataMajor(cluster) >= since.ownLimitOfOrigins && !settings.has('max_active_replication_origins'))
    settings.set('max_active_replication_origins', real.get('max_replication_slots') ?? '10');
  // pg_upgrade needs the old version's room for locks. A higher max_locks_per_transaction would reach the standbys
  // through pg_control, so idle process slots enlarge the lock table instead.
  if (readDataMajor(cluster) >= since.halvedLockCapacity && settings.has('max_locks_per_transaction'))
    settings.set(
      'autovacuum_worker_slots',
      String(spareSlots + sessionSlots(settings, readDataMajor(cluster))),
    );
  const lines = [...settings].map(([name, value]) => settingLine(name, value));
  replaceFile(join(cluster, 'postgresql.conf'), bytesOfText(`${lines.join('\n')}\n`));
  replaceFile(join(cluster, 'pg_hba.conf'), 'local all all trust\n');
  replaceFile(join(cluster, 'pg_ident.conf'), '');
}

/** Runs a program of PostgreSQL as the server's user. The worker's PG* variables would redirect it. */
export function runAt(
  { dataDirectory, folder, environment = {} }: Pick<Workspace, 'dataDirectory' | 'folder' | 'environment'>,
  program: string,
  args: readonly string[],
  options: Partial<CommandOptions> = {},
): Promise<CommandResult> {
  const unset = Object.keys(process.env).filter(
    (name) => /^PG(?!PASSFILE$)[A-Z]/.test(name) && !(name in environment),
  );
  return runProgram('/usr/bin/env', [...unset.flatMap((name) => ['-u', name]), program, ...args], {
    timeoutMs: null,
    asOwnerOf: dataDirectory,
    cwd: folder,
    environment: { ...serverEnvironment(dataDirectory), ...environment, LC_ALL: 'C' },
    ...options,
  });
}

/** Returns its major version. */
export async function createNewCluster(workspace: Workspace, format: ClusterFormat): Promise<number> {
  await removeWorkspace(workspace.folder);
  makeFolder(workspace.folder);
  const version = await runAt(workspace, join(workspace.newBin, 'initdb'), ['--version'], { readsAll: true });
  const major = Number(/\) (\d+)/.exec(version.output)?.[1]);
  const checksums = format.hasChecksums
    ? ['--data-checksums']
    : major >= since.checksumsByDefault
      ? ['--no-data-checksums']
      : [];
  const result = await runAt(
    workspace,
    join(workspace.newBin, 'initdb'),
    [
      ...['-D', newIn(workspace.folder), '--no-sync', '--no-instructions', '--auth=trust', '--locale=C'],
      ...[`--username=${format.superuser}`, `--encoding=${format.encoding}`],
      ...[`--lc-collate=${format.collate}`, `--lc-ctype=${format.ctype}`],
      `--wal-segsize=${format.segmentMegabytes}`,
      ...checksums,
      ...((statSync(workspace.dataDirectory).mode & 0o050) === 0 ? [] : ['--allow-group-access']),
    ],
    { readsAll: true },
  );
  if (!result.ok) throw new Error(describeFailure(`initdb of PostgreSQL ${major}`, result, null));
  for (const text of parseWarnings(result.output))
    workspace.onWarning?.(`initdb of PostgreSQL ${major}: ${text}`);
  configure(workspace.dataDirectory, newIn(workspace.folder), false);
  return major;
}

const socketRecordIn = (folder: string): string => join(folder, 'socket-folder');

/** Ends every program in the work folder after `work`. After a kill, the next worker finds the socket folder by its record. */
export function withWorkSockets<T>(workspace: Workspace, work: (sockets: string) => Promise<T>): Promise<T> {
  return withSocketFolder(workspace.dataDirectory, 'upgrade', (sockets) => {
    replaceFile(socketRecordIn(workspace.folder), sockets);
    return work(sockets).finally(() => endProgramsIn(workspace.folder));
  });
}

export const privateSession = { applicationName: 'pgkeeper upgrade', connectTimeoutMs: 60_000 } as const;

const startTimeoutMs = 3_600_000;

interface WorkServer {
  readonly cluster: string;
  readonly bin: string;
  /** For the command line of postgres. */
  readonly options?: readonly string[];
}

export function withNewServer<T>(
  workspace: Workspace,
  database: string,
  work: (client: pg.Client, conninfo: string) => Promise<T>,
): Promise<T> {
  return withPrivateServer(
    workspace,
    { cluster: newIn(workspace.folder), bin: workspace.newBin },
    database,
    work,
  );
}

/** Starts the server, and stops it cleanly when `work` is done. After a failure, endProgramsIn stops it. */
export function withPrivateServer<T>(
  workspace: Workspace,
  { cluster, bin, options = [] }: WorkServer,
  database: string,
  work: (client: pg.Client, conninfo: string) => Promise<T>,
): Promise<T> {
  return withWorkSockets(workspace, async (sockets) => {
    const log: string[] = [];
    replaceFile(join(cluster, 'postgresql.auto.conf'), '');
    const server = new PrivateServer({
      name: `the server of PostgreSQL ${readDataMajor(cluster)}`,
      ...{ folder: cluster, sockets, binDirectory: bin, port: privatePort, args: options },
      run: (program, args, given) => runAt(workspace, program, args, given),
      ...(workspace.onWarning === undefined ? {} : { onLine: (line: string) => log.push(line) }),
    });
    await server.untilUp(AbortSignal.timeout(startTimeoutMs));
    const conninfo = withKeywords(server.conninfo(workspace.superuser, database), {
      options: withoutTriggers(cluster),
    });
    const result = await withClient(conninfo, privateSession, (client) => work(client, conninfo));
    await server.shutDown();
    for (const text of parseWarnings(log.join('\n'))) workspace.onWarning?.(`the new server: ${text}`);
    return result;
  });
}

/** Ends the programs and servers that a failed step or a killed worker has left in a work folder. */
export async function endProgramsIn(folder: string): Promise<void> {
  if (!existsSync(folder)) return;
  // pg_upgrade goes first, or it would start another server.
  for (let pids = programsIn(folder); pids.length > 0; pids = programsIn(folder)) {
    for (const pid of pids) signalProcess(pid, 'SIGKILL');
    await delay(20);
  }
  if (existsSync(oldIn(folder))) await stopCleanly(oldIn(folder));
  for (const cluster of [oldIn(folder), newIn(folder)].filter((one) => existsSync(one))) {
    // An immediate shutdown frees the shared memory, and a kill does not.
    for (const { pid } of scanServerProcesses(cluster)) signalProcess(pid, 'SIGQUIT');
    await pollUntil({ everyMs: 20, timeoutMs: 2000 }, () => !hasServerProcess(cluster));
    if (!(await endAllProcesses(cluster, 60_000))) throw new Error(`a server still runs in ${cluster}`);
    await removeEntryAsync(join(cluster, 'postmaster.pid'));
  }
  const sockets = readFileOrEmpty(socketRecordIn(folder));
  if (dirname(sockets) === tmpdir() && basename(sockets).startsWith('pgkeeper-upgrade-'))
    await removeEntryAsync(sockets);
}

const cleanStopMs = 30_000;

/** The old cluster may start again, and a crash recovery would empty its unlogged tables. */
async function stopCleanly(cluster: string): Promise<void> {
  const postmaster = readPidFile(cluster).pid;
  if (postmaster === null) return;
  const runs = (): boolean => findServerProcess(cluster, postmaster) !== null;
  if (runs()) signalProcess(postmaster, 'SIGINT');
  await pollUntil({ everyMs: 20, timeoutMs: cleanStopMs }, () => !runs());
}

/** The programs that runAt has started there, and their children. */
function programsIn(folder: string): readonly number[] {
  const workspace = realpathSync(folder);
  const isOurs = (pid: string): boolean => {
    try {
      const isProgram = /^(pg_\w+|initdb|psql|vacuumdb|postgres|sh|cp)$/.test(
        readFileOrEmpty(`/proc/${pid}/comm`).trim(),
      );
      return isProgram && readlinkSync(`/proc/${pid}/cwd`) === workspace;
    } catch {
      return false;
    }
  };
  return readdirSync('/proc')
    .filter((pid) => /^\d+$/.test(pid) && isOurs(pid))
    .map(Number);
}

export async function removeWorkspace(folder: string): Promise<void> {
  await endProgramsIn(folder);
  await removeTree(folder);
}
