/**
 * Turns psql's connection flags into a conninfo. As in psql, -d may be a conninfo or URI, whose keywords
 * override the flags. Connecting is left to session.ts, so that --help does not load the driver.
 */

import {
  conninfoProblem,
  isUri,
  keywordOf,
  parseConninfo,
  withKeywords,
} from '../../core/formats/conninfo.js';
import {
  guardedConninfo,
  typedConninfo,
  withoutService,
} from '../../postgres/client/connection-parameters.js';
import { wrongUsage } from '../../terminal/exit-codes.js';

export { conninfoProblem };

export interface ConnectionOptions {
  readonly host?: string;
  readonly port?: string;
  readonly username?: string;
  readonly dbname?: string;
}

/** Returns '' for the default socket. */
export function conninfoOf(options: ConnectionOptions): string {
  return guardedConninfo(givenConninfo(options));
}

/** Returns '' if no flag was given, which means libpq's defaults. */
export function givenConninfo(options: ConnectionOptions): string {
  return typedConninfo(joined(options));
}

function joined(options: ConnectionOptions): string {
  const { host, port, username, dbname } = options;
  const flags = Object.entries({ host, port, user: username }).filter(([, value]) => value !== undefined);
  const isString = dbname !== undefined && (isUri(dbname) || dbname.includes('='));
  if (!isString) {
    const all = dbname === undefined ? flags : [...flags, ['dbname', dbname] as const];
    return withKeywords('', Object.fromEntries(all) as Record<string, string>);
  }
  const parsed = parseConninfo(dbname);
  if (parsed.kind === 'problem') throw wrongUsage(`-d: ${conninfoProblem(dbname, parsed)}`);
  return withKeywords(
    dbname,
    Object.fromEntries(flags.filter(([keyword]) => !parsed.keywords.has(keyword))) as Record<string, string>,
  );
}

/**
 * Makes a conninfo usable by a server or worker, which sees neither this command's environment nor its
 * service file. Expands the service, and adds PGPASSWORD if the conninfo has no password.
 */
export function withOwnPassword(conninfo: string): string {
  const { PGPASSWORD: password } = process.env;
  const whole = withoutService(conninfo);
  return !password || keywordOf(whole, 'password') !== undefined ? whole : withKeywords(whole, { password });
}
