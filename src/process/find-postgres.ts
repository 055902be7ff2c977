/** Finds PostgreSQL's server programs on this host, in a given folder or in the system's usual places. */

import { existsSync, readdirSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { isKnownMajor, newestMajor, oldestMajor } from '../core/formats/postgres-versions.js';
import { unknownVersionText } from '../text/unknown-version.js';
import { askProgram } from './ask-program.js';
import { ownerOfServers } from './default-owner.js';

export interface PostgresInstallation {
  readonly binDirectory: string;
  readonly major: number;
  /** As printed by `postgres --version`. */
  readonly version: string;
}

const answerTimeoutMs = 60_000;

type ToError = (message: string) => Error;

/** The installation in that folder. Throws if no new node can use it. */
export function readInstallation(binDirectory: string, toError: ToError = Error): PostgresInstallation {
  const found = readAnyInstallation(binDirectory, toError);
  const unknown = unknownVersionText(`${binDirectory} holds`, found.version);
  if (unknown !== null) throw toError(unknown);
  return found;
}

/** Also accepts an unknown major version, because a registered node must keep running. */
export function readAnyInstallation(binDirectory: string, toError: ToError = Error): PostgresInstallation {
  for (const program of ['postgres', 'initdb', 'pg_ctl']) {
    if (!existsSync(join(binDirectory, program))) throw toError(`${binDirectory} holds no ${program}`);
  }
  const text = askProgram(join(binDirectory, 'postgres'), ['--version'], answerTimeoutMs);
  if (text === null) throw toError(whyOutOfReach(binDirectory) ?? `${binDirectory}/postgres --version fails`);
  const version = /\)\s+(\S+)/.exec(text)?.[1] ?? '';
  const major = Number.parseInt(version, 10);
  if (Number.isNaN(major)) throw toError(`${binDirectory}/postgres --version prints no version`);
  return { binDirectory, major, version };
}

/** Like readAnyInstallation, but null if none works there. */
export function findInstallation(binDirectory: string): PostgresInstallation | null {
  try {
    return readAnyInstallation(binDirectory);
  } catch {
    return null;
  }
}

function systemFolders(): readonly string[] {
  const debian = '/usr/lib/postgresql';
  const versions = existsSync(debian) ? readdirSync(debian).sort((a, b) => Number(b) - Number(a)) : [];
  const inPath = (process.env['PATH'] ?? '').split(':').filter((folder) => folder !== '');
  const redHat = existsSync('/usr')
    ? readdirSync('/usr')
        .filter((name) => /^pgsql-\d+$/.test(name))
        .sort()
        .reverse()
    : [];
  return [
    ...versions.map((version) => join(debian, version, 'bin')),
    ...redHat.map((name) => join('/usr', name, 'bin')),
    '/usr/local/pgsql/bin',
    '/opt/homebrew/bin',
    ...inPath,
  ];
}

/** Those of any version. Packaged installations come first, newest first, and then those on PATH. */
export function allSystemInstallations(): readonly PostgresInstallation[] {
  return [...new Set(systemFolders())].flatMap((folder) => findInstallation(folder) ?? []);
}

/** Those of a known version. */
export function systemInstallations(): readonly PostgresInstallation[] {
  return allSystemInstallations().filter(({ major }) => isKnownMajor(major));
}

/**
 * Returns why the server's user cannot run these programs, or null if it can. Root runs PostgreSQL as another
 * user, who may have no access to a folder such as /root.
 */
export function whyOutOfReach(binDirectory: string): string | null {
  const owner = ownerOfServers();
  if (owner === null) return null;
  if (askProgram(join(binDirectory, 'postgres'), ['--version'], answerTimeoutMs, owner) !== null) return null;
  return (
    `PostgreSQL refuses to run as root, and the user "${owner.name}" cannot run the programs in ${binDirectory}: ` +
    "install the system's PostgreSQL (Debian: apt-get install postgresql), move this directory to a place that all users can read, such as /opt, or do not run this as root"
  );
}

/** Throws a message for the operator if there is no installation, or if the given folder is unusable. */
export function findPostgres(given: string | null, flag = '--bin'): PostgresInstallation {
  const found = given === null ? firstInstallation(flag) : readInstallation(resolve(given));
  const problem = whyOutOfReach(found.binDirectory);
  if (problem !== null) throw new Error(problem);
  return found;
}

function firstInstallation(flag: string): PostgresInstallation {
  const [usable] = systemInstallations();
  if (usable !== undefined) return usable;
  const unusable = systemFolders().find((folder) => existsSync(join(folder, 'initdb')));
  // This throws the reason.
  if (unusable !== undefined) return readInstallation(unusable);
  throw new Error(
    `no PostgreSQL ${oldestMajor} to ${newestMajor} found: install one (Debian: apt-get install postgresql), ` +
      `or give the directory of its initdb with ${flag}`,
  );
}
