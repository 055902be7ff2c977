/** Finds PostgreSQL's server programs on this host, in a given folder or in the system's usual places. */

import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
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

/** The installation in that folder, or why no new node can use it. */
export function inspectInstallation(binDirectory: string): PostgresInstallation | string {
  const found = inspectAnyInstallation(binDirectory);
  return typeof found === 'string'
    ? found
    : (unknownVersionText(`${binDirectory} holds`, found.version) ?? found);
}

/** Also accepts an unknown major version, because a registered node must keep running. */
export function inspectAnyInstallation(binDirectory: string): PostgresInstallation | string {
  for (const program of ['postgres', 'initdb', 'pg_ctl']) {
    if (!existsSync(join(binDirectory, program))) return `${binDirectory} holds no ${program}`;
  }
  const text = askProgram(join(binDirectory, 'postgres'), ['--version'], answerTimeoutMs);
  if (text === null) return whyOutOfReach(binDirectory) ?? `${binDirectory}/postgres --version fails`;
  const version = /\)\s+(\S+)/.exec(text)?.[1] ?? '';
  const major = Number.parseInt(version, 10);
  if (Number.isNaN(major)) return `${binDirectory}/postgres --version prints no version`;
  return { binDirectory, major, version };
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
  return [...new Set(systemFolders())].flatMap((folder) => {
    if (!existsSync(join(folder, 'initdb'))) return [];
    const found = inspectAnyInstallation(folder);
    return typeof found === 'string' ? [] : [found];
  });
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
    "install the system's PostgreSQL (Debian: apt-get install postgresql), move this folder to a place that all users can read, such as /opt, or do not run this as root"
  );
}

/** Throws a message for the operator if there is no installation, or if the given folder is unusable. */
export function findPostgres(given: string | null, flag = '--bin'): PostgresInstallation {
  const found = given === null ? firstInstallation(flag) : inspectInstallation(given);
  if (typeof found === 'string') throw new Error(found);
  const problem = whyOutOfReach(found.binDirectory);
  if (problem !== null) throw new Error(problem);
  return found;
}

function firstInstallation(flag: string): PostgresInstallation | string {
  const found = [...new Set(systemFolders())]
    .filter((folder) => existsSync(join(folder, 'initdb')))
    .map(inspectInstallation);
  return (
    found.find((one) => typeof one !== 'string') ??
    found[0] ??
    `no PostgreSQL ${oldestMajor} to ${newestMajor} found: install one (Debian: apt-get install postgresql), ` +
      `or give the folder of its initdb with ${flag}`
  );
}
