/** Reads Patroni's local configuration: a YAML file or a folder of them, and the variables that override it. */

import { statSync } from 'node:fs';
import { YAMLError } from 'yaml';
import { withoutByteOrderMark } from '../../text/byte-order-mark.js';
import { listPaths } from '../files/lookup.js';
import { readUsersFile } from '../files/user-rights.js';
import { parseAsPyYaml } from './pyyaml.js';

export type Section = Readonly<Record<string, unknown>>;

export const isSection = (value: unknown): value is Section =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

/** `path` has keys with dots between them. */
export function valueAt(top: Section, path: string): unknown {
  return path.split('.').reduce<unknown>((value, key) => (isSection(value) ? value[key] : undefined), top);
}

export function sectionAt(top: Section, path: string): Section {
  const value = valueAt(top, path);
  return isSection(value) ? value : {};
}

/** Undefined for an empty value, a list or a section. */
export function textAt(top: Section, path: string): string | undefined {
  const value = valueAt(top, path);
  return value === undefined || value === '' || typeof value === 'object' ? undefined : String(value);
}

export function superuserOf(config: Section): { readonly user: string; readonly password?: string } {
  const password = textAt(config, 'postgresql.authentication.superuser.password');
  return {
    user: textAt(config, 'postgresql.authentication.superuser.username') ?? 'postgres',
    ...(password === undefined ? {} : { password }),
  };
}

/** The later value wins, and null removes a key. */
export function mergeSections(earlier: Section, later: Section): Section {
  const entries = Object.entries({ ...earlier, ...later }).map(([key, value]) => {
    const before = earlier[key];
    return [key, isSection(value) ? mergeSections(isSection(before) ? before : {}, value) : value] as const;
  });
  return Object.fromEntries(entries.filter(([, value]) => value !== null));
}

/** The keys that the move reads and that a variable can set. Patroni's other variables set irrelevant ones (known-keys.ts). */
const keysOfVariables: ReadonlyMap<string, string> = new Map([
  ...`name scope citus.group citus.database postgresql.listen postgresql.connect_address postgresql.data_dir
    postgresql.bin_dir restapi.listen restapi.connect_address restapi.certfile restapi.keyfile
    restapi.keyfile_password restapi.verify_client ctl.insecure ctl.certfile ctl.keyfile ctl.keyfile_password
    restapi.ciphers restapi.http_extra_headers restapi.https_extra_headers consul.register_service kubernetes.labels`
    .split(/\s+/)
    .map((key) => [key.replace('.', '_'), key] as const),
  ...['sslmode', 'sslcert', 'gssencmode', 'channel_binding'].map(
    (key) => [`replication_${key}`, `postgresql.authentication.replication.${key}`] as const,
  ),
  ...['pg_ctl', 'postgres', 'pg_basebackup', 'pg_rewind'].map(
    (key) => [`postgresql_bin_${key}`, `postgresql.bin_name.${key}`] as const,
  ),
  ...['username', 'password'].flatMap((key) => [
    [`restapi_${key}`, `restapi.authentication.${key}`] as const,
    [`ctl_${key}`, `ctl.authentication.${key}`] as const,
    [`superuser_${key}`, `postgresql.authentication.superuser.${key}`] as const,
  ]),
]);

/** `path` is null for a Patroni that has only variables. Throws if a file cannot be read. */
export function readPatroniConfig(path: string | null, environment: ReadonlyMap<string, string>): Section {
  const overrides = [...keysOfVariables].flatMap(([name, key]) => {
    const value = environment.get(`PATRONI_${name.toUpperCase()}`);
    if (value === undefined || value === '') return [];
    return [key.split('.').reduceRight<unknown>((inner, one) => ({ [one]: inner }), value) as Section];
  });
  const texts =
    path === null
      ? [['PATRONI_CONFIGURATION', environment.get('PATRONI_CONFIGURATION') ?? ''] as const]
      : filesAt(path).map((file) => [file, readUsersFile(file).toString('utf8')] as const);
  return [...texts.map(([source, text]) => sectionIn(source, text)), ...overrides].reduce(mergeSections, {});
}

/** Patroni's own files have a few kilobytes. */
const largestFileBytes = 2 ** 20;

function filesAt(path: string): readonly string[] {
  const files = statSync(path).isDirectory() ? listPaths(path).filter((one) => /\.ya?ml$/.test(one)) : [path];
  for (const file of files) {
    const stat = statSync(file);
    if (!stat.isFile() || stat.size > largestFileBytes)
      throw new Error(`${file} is not a file of up to 1 MB`);
  }
  return files;
}

function sectionIn(source: string, text: string): Section {
  let value: unknown;
  try {
    value = parseAsPyYaml(withoutByteOrderMark(text));
  } catch (error) {
    // The library's message quotes the line, which may have a password.
    const line = error instanceof YAMLError ? error.linePos?.[0].line : undefined;
    throw new Error(`${source} is not valid YAML${line === undefined ? '' : `, in line ${line}`}`);
  }
  if (value === null || isSection(value)) return value ?? {};
  throw new Error(`${source} has no keys and values`);
}
