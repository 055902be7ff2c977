/** libpq's connection service files: the user's file first, then the system's. */

import { existsSync, readFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { isKeyword } from '../../core/formats/conninfo.js';
import { messageOf } from '../../text/error-text.js';
import { ConninfoError } from './failure.js';
import { openSecretFile, ownPath } from './secret-files.js';

/** The directory is compiled into libpq. These are Debian's, the PGDG RPMs', Red Hat's and the sources'. */
const systemDirectories = ['/etc/postgresql-common', '/etc/sysconfig/pgsql', '/etc', '/usr/local/pgsql/etc'];

/** A path in the home directory, or undefined for a user who has none. */
export function inHome(path: string): string | undefined {
  try {
    return ownPath(join(homedir(), path));
  } catch {
    return undefined;
  }
}

function serviceFiles(given: string | undefined): readonly string[] {
  const named = given ?? process.env['PGSERVICEFILE'];
  const directory = process.env['PGSYSCONFDIR'];
  const firstPresent = (paths: readonly (string | undefined)[]): string | undefined =>
    paths.find((path) => path !== undefined && existsSync(path));
  const directories = directory === undefined ? systemDirectories : [directory];
  return [
    named ?? firstPresent([inHome('.pg_service.conf')]),
    firstPresent(directories.map((one) => join(one, 'pg_service.conf'))),
  ].filter((path) => path !== undefined);
}

/**
 * The keywords of a service, from the first file that defines it. `servicefile` is that keyword of the conninfo,
 * which replaces the user's file. Throws ConninfoError.
 */
export function readService(name: string, servicefile: string | undefined): ReadonlyMap<string, string> {
  const files = serviceFiles(servicefile);
  for (const file of files) {
    const read = (): ReadonlyMap<string, string> | null => serviceIn(file, name);
    const found = servicefile === undefined ? read() : openSecretFile(file, read);
    if (found === null) continue;
    // A registered conninfo can name a servicefile too.
    if (servicefile === undefined) for (const value of found.values()) ownPath(value);
    return found;
  }
  const where = files.length === 0 ? ': there is no service file' : ` in ${files.join(' or ')}`;
  throw new ConninfoError(
    `definition of service "${name}" not found${where}; define it ${servicefile === undefined ? 'in ~/.pg_service.conf or in PGSERVICEFILE' : 'there'}`,
  );
}

function formatLines(file: string): readonly string[] {
  try {
    return readFileSync(file, 'utf8').split('\n');
  } catch (error) {
    throw new ConninfoError(`cannot read service file "${file}": ${messageOf(error)}`);
  }
}

/** The file knows no quotes and no blanks around `=`. The first value of a keyword counts. */
function serviceIn(file: string, name: string): ReadonlyMap<string, string> | null {
  let found: Map<string, string> | null = null;
  for (const [index, raw] of formatLines(file).entries()) {
    const line = raw.replace(/^[ \t-\r]+|[ \t-\r]+$/g, '');
    if (line.startsWith('[')) {
      if (found !== null) break;
      if (line.startsWith(`[${name}]`)) found = new Map();
    } else if (found !== null && line !== '' && !line.startsWith('#')) {
      const [keyword, value] = entryOf(line, `service file "${file}", line ${index + 1}`);
      if (!found.has(keyword)) found.set(keyword, value);
    }
  }
  return found;
}

/** No message repeats the line, because it may hold a password. */
function entryOf(line: string, place: string): readonly [keyword: string, value: string] {
  if (line.startsWith('ldap'))
    throw new ConninfoError(
      `the LDAP lookup in ${place} is not supported by pgkeeper; write the keywords there`,
    );
  const [, keyword = '', value = ''] = /^([^=]*)=(.*)$/s.exec(line) ?? [];
  if (keyword === 'service') throw new ConninfoError(`a service cannot name another service: ${place}`);
  if (keyword === 'servicefile') throw new ConninfoError(`a service cannot name a service file: ${place}`);
  if (!isKeyword(keyword))
    throw new ConninfoError(`syntax error in ${place}; write keyword=value without blanks`);
  return [keyword, value];
}
