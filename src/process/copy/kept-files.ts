/**
 * Preserves the configuration files in a data directory through a rewind or a copy. pg_rewind and a base
 * backup would replace them by the source's, with its port, name and addresses.
 */

import {
  type Dirent,
  existsSync,
  lchownSync,
  readdirSync,
  readlinkSync,
  realpathSync,
  statSync,
  symlinkSync,
} from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';
import { authenticationFilesHere } from '../authentication-files.js';
import { findDataDirectory } from '../data-directory.js';
import { makeFolder as makeFolderAs, moveEntry, removeEntry, replaceFile } from '../files/durable.js';
import { removeEntryAsync } from '../files/durable-async.js';
import { readUsersFile } from '../files/user-rights.js';
import { hostEntriesHere } from '../hosts-file.js';
import { endAllProcesses } from '../kill.js';
import { configuredSettings } from '../start-configuration.js';
import { filesWhere } from '../worker-files.js';
import { isServerData } from './data-layout.js';
import { insideCopyFolders, isLink } from './outside-paths.js';
import {
  besideOf,
  endOrphanedRewind,
  endOrphans,
  finishSwap,
  insideCopy,
  mayLieBeside,
  readUnfinished,
} from './unfinished-data.js';

const endTimeoutMs = 10_000;

/** For a symlink only the link is saved. Its target is left alone. */
type KeptFile = Buffer | { readonly linkTo: string };

export type KeptFiles = ReadonlyMap<string, KeptFile>;

/** The configuration files, and postmaster.opts, which records how the server is started. */
const kinds = /\.(conf|crt|cer|key|pem|der|crl|keytab)$|^\.pgpass$|^postmaster\.opts$/;
const keptWorkerFiles = filesWhere('rewind', 'keep');
/** Settings that point to configuration files, which may have any name. */
const fileSettings = `hba_file ident_file krb_server_keyfile ssl_ca_file ssl_cert_file ssl_crl_file
  ssl_dh_params_file ssl_key_file pg_keeper.http_cert_file pg_keeper.http_key_file pg_keeper.http_token_file`.split(
  /\s+/,
);
/** PostgreSQL's own folders hold no configuration. */
const dataFolders = /^(base|global|pg_.*|log)$/;
const deepest = 2;

/** Relative path -> content. A file that cannot be read is left out: the server cannot read it either. */
export function saveConfiguration(dataDirectory: string): KeptFiles {
  const kept = new Map<string, KeptFile>();
  for (const name of new Set([...filesByKind(dataDirectory), ...filesInUse(dataDirectory)])) {
    const path = join(dataDirectory, name);
    const file = isLink(path) ? { linkTo: readlinkSync(path) } : contentOf(path);
    if (file !== null) kept.set(name, file);
  }
  return kept;
}

/** Null where there is no regular file, or no right to read it. */
function contentOf(path: string): Buffer | null {
  try {
    return statSync(path).isFile() ? readUsersFile(path) : null;
  } catch (error) {
    if (['ENOENT', 'ENOTDIR', 'EACCES', 'ELOOP'].includes((error as NodeJS.ErrnoException).code ?? ''))
      return null;
    throw error;
  }
}

/** Files with the name of a configuration file, and all links but those to the server's data. */
function filesByKind(dataDirectory: string, folder = '', depth = 0): readonly string[] {
  return entriesOf(join(dataDirectory, folder)).flatMap((entry) => {
    const name = join(folder, entry.name);
    if (entry.isSymbolicLink()) return isServerData(name) ? [] : [name];
    if (!entry.isDirectory()) return kinds.test(entry.name) || keptWorkerFiles.includes(name) ? [name] : [];
    const mayHoldSome = depth < deepest && !dataFolders.test(entry.name);
    return mayHoldSome ? filesByKind(dataDirectory, name, depth + 1) : [];
  });
}

function entriesOf(folder: string): readonly Dirent[] {
  try {
    return readdirSync(folder, { withFileTypes: true });
  } catch (error) {
    // Such as lost+found.
    if ((error as NodeJS.ErrnoException).code === 'EACCES') return [];
    throw error;
  }
}

/** The files within the data directory that the configuration includes or names. They need not exist. */
function filesInUse(dataDirectory: string): readonly string[] {
  const directory = findDataDirectory(dataDirectory);
  if (directory === null) return [];
  const setting = configuredSettings(dataDirectory);
  const defaults: Readonly<Record<string, string>> = {
    ssl_cert_file: 'server.crt',
    ssl_key_file: 'server.key',
  };
  const rules = Object.entries({
    hba_file: 'pg_hba.conf',
    ident_file: 'pg_ident.conf',
    hosts_file: 'pg_hosts.conf',
  }).flatMap(([name, usual]) => {
    const path = resolve(directory.configFile, '..', setting(name) ?? usual);
    return [...authenticationFilesHere({ path, isFolder: false }).keys()];
  });
  const ofHosts = hostEntriesHere(dataDirectory, setting('hosts_file')).flatMap(({ files }) => files);
  const named = [...fileSettings.map((name) => setting(name) ?? defaults[name] ?? ''), ...rules, ...ofHosts];
  const tops = [resolve(dataDirectory), realpathSync(dataDirectory)];
  const isBehindLink = (name: string): boolean =>
    dirname(name) !== '.' && (isLink(join(dataDirectory, dirname(name))) || isBehindLink(dirname(name)));
  return [...new Set([...named, ...directory.contents.entries.map(({ path }) => path)])]
    .flatMap((path) => tops.map((top) => relative(top, resolve(top, path))))
    .filter((name) => name !== '' && !name.startsWith('..') && !isBehindLink(name));
}

/**
 * Removes the private keys that came with the data of another server, unless the configuration names them.
 * Call this after `restoreConfiguration`.
 */
export function removeOtherKeys(dataDirectory: string, kept: KeptFiles): void {
  const inUse = filesInUse(dataDirectory);
  for (const name of filesByKind(dataDirectory))
    if (name.endsWith('.key') && !kept.has(name) && !inUse.includes(name))
      removeEntry(join(dataDirectory, name));
}

export function restoreConfiguration(dataDirectory: string, kept: KeptFiles): void {
  for (const [name, file] of kept) {
    const path = join(dataDirectory, name);
    makeFolder(dirname(path));
    if (file instanceof Uint8Array) replaceFile(path, file);
    else replaceByLink(path, file.linkTo);
  }
}

export function replaceByLink(path: string, target: string): void {
  const temporary = `${path}.pgkeeper`;
  removeEntry(temporary);
  symlinkSync(target, temporary);
  const owner = statSync(dirname(path));
  if (process.geteuid?.() === 0) lchownSync(temporary, owner.uid, owner.gid);
  // Only a folder cannot be replaced in one go.
  if (!isLink(path) && existsSync(path) && statSync(path).isDirectory()) removeEntry(path);
  moveEntry(temporary, path);
}

/**
 * Replaces each kept symlink by the file it points to, until the configuration is restored. pg_rewind refuses
 * a symlink where its source has a file or a folder.
 */
export function replaceLinks(dataDirectory: string, kept: KeptFiles): void {
  for (const [name, file] of kept) {
    if (file instanceof Uint8Array) continue;
    const path = join(dataDirectory, name);
    const content = contentOf(path);
    if (content === null) removeEntry(path);
    else replaceFile(path, content);
  }
}

/** Creates a folder, and any missing parents, with the owner of its parent. */
export function makeFolder(path: string): void {
  if (existsSync(path)) return;
  makeFolder(dirname(path));
  makeFolderAs(path, 0o700, statSync(dirname(path)));
}

function asideOf(dataDirectory: string): string {
  return besideOf(dataDirectory, 'pgkeeper-kept');
}

/**
 * Saves the kept files beside the data directory, in case this process dies before it restores them. Does
 * nothing if the parent belongs to another user.
 */
export function keepAside(dataDirectory: string, kept: KeptFiles): void {
  if (!mayLieBeside(dataDirectory)) return;
  try {
    const aside = asideOf(dataDirectory);
    makeFolder(aside);
    restoreConfiguration(aside, kept);
    replaceFile(join(aside, 'complete'), '');
  } catch {
    forgetAside(dataDirectory);
  }
}

export function forgetAside(dataDirectory: string): void {
  // A set that is partly removed must not count as complete.
  removeEntry(join(asideOf(dataDirectory), 'complete'));
  removeEntry(asideOf(dataDirectory));
}

/**
 * Cleans up after a killed rewind or copy. Call this before reading the configuration in the data directory:
 * pg_rewind copies the source's configuration files, and may still be running.
 */
export async function settleDataDirectory(dataDirectory: string): Promise<void> {
  finishSwap(dataDirectory);
  endOrphanedRewind(dataDirectory);
  // A server started on half rewound data may be a second master, under the source's node name.
  if (readUnfinished(dataDirectory) !== null && existsSync(dataDirectory))
    await endAllProcesses(dataDirectory, endTimeoutMs);
  restoreFromAside(dataDirectory);
  // The server may start on its old data, and every copy of it would take this folder along.
  const inside = join(dataDirectory, insideCopy);
  if (!existsSync(inside)) return;
  endOrphans(inside);
  await endAllProcesses(inside, endTimeoutMs);
  // The next copy removes what is left.
  for (const folder of insideCopyFolders(dataDirectory).toReversed())
    await removeEntryAsync(folder).catch(() => undefined);
}

/** Restores the files that an earlier run saved. An incomplete set is dropped: the originals were intact. */
export function restoreFromAside(dataDirectory: string): void {
  const aside = asideOf(dataDirectory);
  if (!existsSync(aside)) return;
  if (existsSync(join(aside, 'complete'))) restoreConfiguration(dataDirectory, filesAside(aside));
  forgetAside(dataDirectory);
}

function filesAside(aside: string, folder = ''): KeptFiles {
  return new Map(
    entriesOf(join(aside, folder)).flatMap((entry): (readonly [string, KeptFile])[] => {
      const name = join(folder, entry.name);
      if (entry.isDirectory()) return [...filesAside(aside, name)];
      if (entry.isSymbolicLink()) return [[name, { linkTo: readlinkSync(join(aside, name)) }]];
      return name === 'complete' ? [] : [[name, readUsersFile(join(aside, name))]];
    }),
  );
}
