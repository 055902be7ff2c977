/**
 * A server's own configuration inside its data directory: kept when its data are replaced by another server's
 * (pg_rewind and a base copy bring the other's port, name and addresses along).
 */
import {
  chownSync,
  type Dirent,
  existsSync,
  lchownSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
} from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';
import { replaceFile } from '../configuration-change.js';
import { readDataDirectory } from '../data-directory.js';
import { endAllProcesses } from '../processes.js';
import { configuredSettings } from '../start-configuration.js';
import { isServerData } from './data-layout.js';
import { isLink } from './outside-places.js';
import { besideOf, endOrphanedRewind, finishSwap, mayLieBeside, readUnfinished } from './unfinished-data.js';

const endBoundMs = 10_000;

/** What a link leads to stays where it is. */
type KeptFile = Buffer | { readonly linkTo: string };

export type KeptFiles = ReadonlyMap<string, KeptFile>;

/**
 * postmaster.opts too: it tells how and from where this server is started. And the word by which worker and guard know each
 * other: with another one the next worker would not find the guard that is armed. And where the cluster's nodes are (known-nodes.ts).
 */
const kinds =
  /\.(conf|crt|cer|key|pem|der|crl|keytab)$|^\.pgpass$|^postmaster\.opts$|^pgkeeper\.(guard|nodes|stderr|unfinished)$/;
/** These name files of the configuration, which may be called anything. */
const fileSettings = `hba_file ident_file krb_server_keyfile ssl_ca_file ssl_cert_file ssl_crl_file
  ssl_dh_params_file ssl_key_file`.split(/\s+/);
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
    return statSync(path).isFile() ? readFileSync(path) : null;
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
    if (!entry.isDirectory()) return kinds.test(entry.name) ? [name] : [];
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
  const directory = readDataDirectory(dataDirectory);
  if (typeof directory === 'string') return [];
  const setting = configuredSettings(dataDirectory);
  const defaults: Readonly<Record<string, string>> = {
    ssl_cert_file: 'server.crt',
    ssl_key_file: 'server.key',
  };
  const named = fileSettings.map((name) => setting(name) ?? defaults[name] ?? '');
  const tops = [resolve(dataDirectory), realpathSync(dataDirectory)];
  const isBehindLink = (name: string): boolean =>
    dirname(name) !== '.' && (isLink(join(dataDirectory, dirname(name))) || isBehindLink(dirname(name)));
  return [...new Set([...named, ...directory.contents.entries.map(({ path }) => path)])]
    .flatMap((path) => tops.map((top) => relative(top, resolve(top, path))))
    .filter((name) => name !== '' && !name.startsWith('..') && !isBehindLink(name));
}

/**
 * Removes the private keys that came with the data of another server, unless the configuration names them. Call
 * this after `restoreConfiguration`.
 */
export function removeOtherKeys(dataDirectory: string, kept: KeptFiles): void {
  const inUse = filesInUse(dataDirectory);
  for (const name of filesByKind(dataDirectory))
    if (name.endsWith('.key') && !kept.has(name) && !inUse.includes(name)) rmSync(join(dataDirectory, name));
}

export function restoreConfiguration(dataDirectory: string, kept: KeptFiles): void {
  for (const [name, file] of kept) {
    const path = join(dataDirectory, name);
    makeFolder(dirname(path));
    if (file instanceof Uint8Array) replaceFile(path, file);
    else replaceByLink(path, file.linkTo);
  }
}

function replaceByLink(path: string, target: string): void {
  const temporary = `${path}.pgkeeper`;
  rmSync(temporary, { force: true });
  symlinkSync(target, temporary);
  const owner = statSync(dirname(path));
  if (process.getuid?.() === 0) lchownSync(temporary, owner.uid, owner.gid);
  // Only a folder cannot be replaced in one go.
  if (!isLink(path) && existsSync(path) && statSync(path).isDirectory()) rmSync(path, { recursive: true });
  renameSync(temporary, path);
}

/** pg_rewind refuses a link where its source has a file or a folder: until all is put back each is what it leads to. */
export function replaceLinks(dataDirectory: string, kept: KeptFiles): void {
  for (const [name, file] of kept) {
    if (file instanceof Uint8Array) continue;
    const path = join(dataDirectory, name);
    const content = contentOf(path);
    if (content === null) rmSync(path, { force: true });
    else replaceFile(path, content);
  }
}

/** A folder that belongs to the owner of its parent. */
export function makeFolder(path: string): void {
  try {
    statSync(path);
    return;
  } catch {
    makeFolder(dirname(path));
  }
  mkdirSync(path, { mode: 0o700 });
  const parent = statSync(dirname(path));
  if (process.getuid?.() === 0) chownSync(path, parent.uid, parent.gid);
}

function asideOf(dataDirectory: string): string {
  return besideOf(dataDirectory, 'pgkeeper-kept');
}

/**
 * The same on disk, beside the data directory, for the case that this program does not live to put them back. Where the
 * parent belongs to somebody else there is no place for it.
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
  rmSync(asideOf(dataDirectory), { recursive: true, force: true });
}

/**
 * Before anybody reads the configuration in there: what a killed run has left behind comes to its end. pg_rewind brings the other
 * server's files along, and may still be running.
 */
export async function settleDataDirectory(dataDirectory: string): Promise<void> {
  finishSwap(dataDirectory);
  endOrphanedRewind(dataDirectory);
  // Booted on half rewound data it may be a second master, under the other server's name.
  if (readUnfinished(dataDirectory) !== null && existsSync(dataDirectory))
    await endAllProcesses(dataDirectory, endBoundMs);
  restoreFromAside(dataDirectory);
}

/** Puts back what an earlier run left aside. Half a set counts for nothing: the files were still in place then. */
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
      return name === 'complete' ? [] : [[name, readFileSync(join(aside, name))]];
    }),
  );
}
