/** The block that `init` and `join` write at the end of postgresql.conf. */

import { createHash } from 'node:crypto';
import { existsSync, mkdtempSync, statfsSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { formatConninfo } from '../../core/formats/conninfo.js';
import { requiringToken, tokenSetting } from '../../http/token.js';
import { asRoot } from '../../process/change-user.js';
import { settingLine } from '../../process/configuration-change.js';
import { parseLine } from '../../process/configuration-file.js';
import type { DataDirectory } from '../../process/data-directory.js';
import { nearestExisting } from '../../process/disk/free-space.js';
import { removeEntry, replaceFile } from '../../process/files/durable.js';
import { realOf } from '../../process/files/lookup.js';
import { removeScratch } from '../../process/files/scratch.js';
import { isGivenByCaller } from '../../process/files/user-rights.js';
import { bytesOfText } from '../../process/raw-text.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { runProgram } from '../../process/run-command.js';
import { validateSettingValues } from '../../settings/check.js';
import { mayHoldSecret } from '../../settings/cluster/names.js';
import { formatSetFile, includeLine, setFileOf } from '../../settings/cluster/set-file.js';
import { privateFileName, recordFileName } from '../../settings/lost-lines/record.js';
import { entriesOfFile, mergeEntries } from '../../settings/sources.js';
import { wrongUsage } from '../../terminal/exit-codes.js';
import { editFile, fileText, findBlock, withBlock, withoutOuterLines } from './marked-block.js';
import type { SettingValues } from './options.js';
import { giveTo, makeFolderFor, mayWrite, type ServerOwner } from './owner.js';
import { privateFolder } from './password.js';

/** pgkeeper's choices for settings that are still at PostgreSQL's default. */
export function betterDefaults(dataDirectory: string): SettingValues {
  const { blocks, bavail, bsize } = statfsSync(nearestExisting(join(dataDirectory, 'pg_wal')));
  return {
    // Standbys reconnect sooner after a restart of the master.
    wal_retrieve_retry_interval: '500ms',
    // Some file systems report no size.
    max_slot_wal_keep_size: slotLimitFor(blocks === 0 ? Number.POSITIVE_INFINITY : bavail * bsize),
  };
}

/** A quarter of the room, at most 10 GB. A node that is down must not fill the disks of the others. */
export function slotLimitFor(freeBytes: number): string {
  const megabytes = Math.max(64, Math.floor(freeBytes / 4 / 2 ** 20));
  return megabytes >= 10_240 ? '10GB' : `${megabytes}MB`;
}

/** For a new server: five nodes, eight replicas, a copy, a backup and a few subscribers. */
export const replicationLimits: SettingValues = { max_wal_senders: '20', max_replication_slots: '20' };

/** T = 5 s for a new cluster, unless one of the `named` settings shows that the operator has chosen. */
export function failoverTimeUnless(named: readonly string[]): SettingValues {
  const isChosen = named.some((name) => /^pg_keeper\.(keepalives?_|lease_ttl)/.test(name));
  return isChosen ? {} : { 'pg_keeper.keepalive_time': '1s', 'pg_keeper.keepalive_count': '5' };
}

/** The HTTP listener of a new cluster asks for the cluster's token, unless the operator has chosen. */
export function tokenUnless(named: readonly string[]): SettingValues {
  return named.includes(tokenSetting) ? {} : requiringToken;
}

/** A server that no package manages keeps one log file for each day of the week. */
export const weeklyLog: SettingValues = {
  logging_collector: 'on',
  log_filename: 'postgresql-%a.log',
  log_truncate_on_rotation: 'on',
};

/** The worker adds the socket and the port of its data directory. */
export function workerConninfo(user: string, dbname: string, passfile: string | undefined): string {
  return formatConninfo(
    new Map(Object.entries({ user, dbname, ...(passfile === undefined ? {} : { passfile }) })),
  );
}

/** The usual folder of the socket, unless the owner cannot write there or another server has the name. */
export function socketFolder(owner: ServerOwner, dataDirectory: string, name: string, port: number): string {
  const isTaken = (folder: string): boolean => {
    const lock = join(folder, `.s.PGSQL.${port}.lock`);
    const [pid, holder = ''] = readFileOrEmpty(lock).split('\n');
    // A server that runs in this directory is about to be replaced.
    return existsSync(lock) && existsSync(`/proc/${pid}`) && realOf(holder) !== realOf(dataDirectory);
  };
  const usual = ['/var/run/postgresql', '/tmp'].find((one) => mayWrite(owner, one) && !isTaken(one));
  if (usual !== undefined) return usual;
  // Nodes of two clusters on one host can have the same name and port. A socket's path must stay short.
  const digest = createHash('sha256').update(dataDirectory).digest('hex').slice(0, 8);
  const folder = `socket-${name.replace(/\W/g, '_').slice(0, 21)}-${digest}`;
  return join(privateFolder(owner, dataDirectory), folder);
}

const privateFileOf = (configFile: string): string => join(dirname(configFile), privateFileName);

/** The settings in the block of an earlier run. Null if the file has no block. */
export function settingsInBlock(configFile: string): SettingValues | null {
  const entries = findBlock(fileText(configFile))
    ?.flatMap((line) =>
      parseLine(line)?.value === privateFileName ? fileText(privateFileOf(configFile)).split('\n') : [line],
    )
    .flatMap((line) => parseLine(line) ?? []);
  return entries === undefined ? null : Object.fromEntries(entries.map(({ name, value }) => [name, value]));
}

const formatLines = (settings: SettingValues): readonly string[] =>
  Object.entries(settings).map(([name, value]) => settingLine(name, value));

/** In postgresql.auto.conf, these belong to the worker. */
export const workersOverrides: readonly string[] = [
  'synchronous_standby_names',
  'synchronized_standby_slots',
  'wal_retrieve_retry_interval',
];

/** Also removes these settings from postgresql.auto.conf, where they would win. */
export function writeSettings(configFile: string, dataDirectory: string, settings: SettingValues): void {
  const all = Object.entries(settings);
  const secret = formatLines(Object.fromEntries(all.filter(mayHoldSecret)));
  const lines = [
    ...formatLines(Object.fromEntries(all.filter((one) => !mayHoldSecret(one)))),
    ...(secret.length === 0 ? [] : [settingLine('include_if_exists', privateFileName)]),
  ];
  const { uid, gid } = statSync(dataDirectory);
  if (secret.length > 0)
    replaceFile(privateFileOf(configFile), bytesOfText(`${secret.join('\n')}\n`), { uid, gid });
  editFile(configFile, (text) => withBlock(text, lines, 'bottom'));
  // A line that the new block leaves out is not lost.
  removeEntry(join(dataDirectory, recordFileName));
  removeFromAutoConf(
    dataDirectory,
    (name) => Object.hasOwn(settings, name) && !workersOverrides.includes(name),
  );
}

/** Writes the file of `pgkeeper set` if it is missing. The worker adds the time of each change later. */
export function writeSetFile(configFile: string, dataDirectory: string, settings: SettingValues): void {
  const lines = Object.entries(settings).map(([name, value]) => ({ name, value, setAt: '' }));
  if (lines.length === 0 || existsSync(setFileOf(configFile))) return;
  editFile(configFile, (text) => (text.includes(includeLine) ? text : `${text}${includeLine}\n`));
  const { uid, gid } = statSync(dataDirectory);
  replaceFile(setFileOf(configFile), bytesOfText(formatSetFile(lines)), { uid, gid });
}

export function removeFromAutoConf(dataDirectory: string, isRemoved: (name: string) => boolean): void {
  editFile(join(dataDirectory, 'postgresql.auto.conf'), (text) =>
    text
      .split('\n')
      .filter((line) => !isRemoved(parseLine(line)?.name ?? ''))
      .join('\n'),
  );
}

/** Removes settings from each of the server's files that has them. The block and the file of `set` stay. */
export function removeSettings(
  { configFile, contents }: DataDirectory,
  isRemoved: (name: string, value: string, path: string) => boolean,
): void {
  const paths = contents.entries
    .filter(({ name, value, path }) => isRemoved(name, value, path))
    .map(({ path }) => path);
  for (const path of new Set(paths)) {
    if (path === setFileOf(configFile) || path === privateFileOf(configFile)) continue;
    editFile(path, (text) =>
      withoutOuterLines(text, (line) => {
        const entry = parseLine(line);
        return entry != null && isRemoved(entry.name, entry.value, path);
      }),
    );
  }
}

/** Refuses settings with which the worker or the server would not start. */
export async function refuseBadSettings(
  settings: SettingValues,
  owner: ServerOwner,
  binDirectory: string,
): Promise<void> {
  const lines = Object.entries(settings).map(([name, value], i) => ({
    name,
    value,
    path: 'the new block',
    line: i + 1,
  }));
  const { entries, unknown } = entriesOfFile(lines, 'server');
  const { problems } = validateSettingValues(mergeEntries([entries]), {
    ownConninfo: '',
    dataDirectory: null,
  });
  const all = [...unknown, ...problems, ...(await serverComplaints(settings, owner, binDirectory))];
  // The operator has not written these lines, so their numbers would not help.
  const text = all.join('; ').replace(/the new block line \d+: /g, '');
  if (all.length > 0) throw wrongUsage(`a setting is not valid: ${text}`);
}

/** `postgres -C` reads a configuration and validates each value, without a data directory. */
export async function serverComplaints(
  settings: SettingValues,
  owner: ServerOwner,
  binDirectory: string,
): Promise<readonly string[]> {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-'));
  try {
    const file = join(folder, 'postgresql.conf');
    writeFileSync(file, `${formatLines(settings).join('\n')}\n`);
    for (const path of [file, folder]) giveTo(owner, path);
    const options = { timeoutMs: 30_000, asOwnerOf: folder, readsAll: true, environment: { LC_ALL: 'C' } };
    const { ok, output } = await runProgram(
      join(binDirectory, 'postgres'),
      ['-D', folder, '-C', 'port', '-c', 'lc_messages=C'],
      options,
    );
    const reasons = output.split('\n').filter((line) => !/contains errors|skipping missing/.test(line));
    return ok ? [] : reasons.map((line) => line.replace(/^.*?[A-Z]+: {2}| in file ".*$/g, ''));
  } finally {
    removeScratch(folder);
  }
}

/** Makes the folder that socketFolder chose, if that is a new one. */
export function makeSocketFolder(owner: ServerOwner, settings: SettingValues): void {
  const folder = settings['unix_socket_directories'] ?? '';
  if (!/^\/[^,]*$/.test(folder)) return;
  // The value may come from the server's files.
  if (
    isGivenByCaller(folder) ||
    /^(\/var)?\/run\/postgresql$|^\/var\/lib\/pgkeeper\/socket-[\w-]+$/.test(folder)
  )
    asRoot(() => makeFolderFor(owner, folder));
  else makeFolderFor(owner, folder);
}
