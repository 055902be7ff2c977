/**
 * libpq's defaults for a conninfo without host or port. A registered node must have the same address for
 * every worker. The PG* variables cannot supply it, because each worker's point to its local server.
 * pg_stat_wal_receiver shows the host that was filled in.
 */
import { existsSync } from 'node:fs';
import { parseConninfo, withKeywords } from '../../core/formats/conninfo.js';
import { readService } from './service-file.js';

export const defaultPort = '5432';

/**
 * The directory is compiled into libpq. These are Debian's, that of a source build, and an alias of Debian's.
 */
export const defaultSocketFolders: readonly string[] = ['/var/run/postgresql', '/tmp', '/run/postgresql'];

/** The default directory in which a server of that port listens, else the first that exists. */
export function defaultSocketFolder(port: string = defaultPort): string {
  const serving = defaultSocketFolders.find((folder) => existsSync(`${folder}/.s.PGSQL.${port}`));
  return serving ?? defaultSocketFolders.find((folder) => existsSync(folder)) ?? '/tmp';
}

/**
 * A registered conninfo with its address written out, from its service or from libpq's defaults. The core
 * compares addresses and builds primary_conninfo by the text alone. A conninfo that has its address, does not
 * parse or names an unknown service is returned as it is.
 */
export function wholeConninfo(conninfo: string): string {
  const parsed = parseConninfo(conninfo);
  if (parsed.kind === 'problem') return conninfo;
  const own = parsed.keywords;
  const name = own.get('service');
  const service =
    name === undefined ? new Map<string, string>() : lastDefinition(name, own.get('servicefile'));
  if (service === undefined) return conninfo;
  const given = (keyword: string): string => own.get(keyword) ?? service.get(keyword) ?? '';
  const port = given('port') || defaultPort;
  const hostaddr = given('hostaddr');
  const host = given('host') || (hostaddr === '' ? defaultSocketFolder(port) : '');
  const missing = Object.entries({ host, hostaddr, port }).filter(
    ([keyword, value]) => value !== '' && !own.get(keyword),
  );
  return missing.length === 0 ? conninfo : withKeywords(conninfo, Object.fromEntries(missing));
}

const definitions = new Map<string, ReadonlyMap<string, string>>();

/**
 * Falls back to the last definition that could be read. A node must keep its address while the service file
 * is being replaced, or it would count as a different voter.
 */
function lastDefinition(service: string, file: string | undefined): ReadonlyMap<string, string> | undefined {
  const key = JSON.stringify([service, file]);
  try {
    definitions.set(key, readService(service, file));
  } catch {
    // The next connection to that node reports the reason.
  }
  return definitions.get(key);
}

/** The server that a conninfo names, after libpq's defaults and the PG* variables are applied. */
export interface Target {
  /** The address to connect to: hostaddr if it is given, else host. */
  readonly host: string;
  /** The name for the certificate and the password file: host if it is given. */
  readonly calledHost: string;
  readonly port: number;
  readonly user: string;
  readonly database: string;
}
