/**
 * What a conninfo means to libpq: its own keywords, then those of its service, then the PG* variables, then
 * the defaults. A keyword with an empty value counts as given and hides the later sources, as in libpq.
 */

import { isIP } from 'node:net';
import { userInfo } from 'node:os';
import { conninfoProblem, formatConninfo, parseConninfo, withKeywords } from '../../core/formats/conninfo.js';
import {
  isSocketHost,
  type KeywordsProblem,
  keywordsProblem,
  listOf,
} from '../../core/formats/conninfo-rules.js';
import { noPlainPassword } from '../../core/formats/login-demands.js';
import { ConninfoError } from './failure.js';
import { defaultPort, defaultSocketFolder, type Target } from './node-address.js';
import { passwordFromFile } from './passfile.js';
import { readService } from './service-file.js';

export type Keywords = ReadonlyMap<string, string>;

const variables: Readonly<Record<string, string>> = {
  channel_binding: 'PGCHANNELBINDING',
  connect_timeout: 'PGCONNECT_TIMEOUT',
  dbname: 'PGDATABASE',
  gssencmode: 'PGGSSENCMODE',
  host: 'PGHOST',
  hostaddr: 'PGHOSTADDR',
  load_balance_hosts: 'PGLOADBALANCEHOSTS',
  max_protocol_version: 'PGMAXPROTOCOLVERSION',
  min_protocol_version: 'PGMINPROTOCOLVERSION',
  options: 'PGOPTIONS',
  passfile: 'PGPASSFILE',
  password: 'PGPASSWORD',
  port: 'PGPORT',
  require_auth: 'PGREQUIREAUTH',
  requirepeer: 'PGREQUIREPEER',
  ssl_max_protocol_version: 'PGSSLMAXPROTOCOLVERSION',
  ssl_min_protocol_version: 'PGSSLMINPROTOCOLVERSION',
  sslcert: 'PGSSLCERT',
  sslcertmode: 'PGSSLCERTMODE',
  sslcrl: 'PGSSLCRL',
  sslcrldir: 'PGSSLCRLDIR',
  sslkey: 'PGSSLKEY',
  sslmode: 'PGSSLMODE',
  sslnegotiation: 'PGSSLNEGOTIATION',
  sslrootcert: 'PGSSLROOTCERT',
  sslsni: 'PGSSLSNI',
  target_session_attrs: 'PGTARGETSESSIONATTRS',
  user: 'PGUSER',
};

function ownKeywords(conninfo: string): Keywords {
  const parsed = parseConninfo(conninfo);
  if (parsed.kind === 'problem') throw new ConninfoError(conninfoProblem(conninfo, parsed));
  return parsed.keywords;
}

function serviceKeywords(own: Keywords): Keywords {
  const name = own.get('service') ?? process.env['PGSERVICE'];
  return name === undefined ? new Map() : readService(name, own.get('servicefile'));
}

/**
 * libpq lets the hostaddr of PGHOSTADDR or PGSERVICE overrule every `host`. All registered conninfos would
 * then lead to one server, so that address counts only where the conninfo has no host. `typedConninfo` gives
 * libpq's meaning to a conninfo from the command line.
 */
function withService(own: Keywords): Map<string, string> {
  const inherited = new Map(serviceKeywords(own));
  if (own.get('host') && !own.has('service')) inherited.delete('hostaddr');
  return new Map([...inherited, ...own]);
}

/** Adds the credentials that libpq would take from the environment of another process. */
export function withCredentialsOf(environment: Readonly<Record<string, string>>, conninfo: string): string {
  const given = withService(ownKeywords(conninfo));
  const added = Object.entries(variables).flatMap(([keyword, variable]) => {
    const value = /^(user|pass|ssl)/.test(keyword) && !given.has(keyword) ? environment[variable] : undefined;
    return value === undefined ? [] : [[keyword, value] as const];
  });
  return withKeywords(conninfo, Object.fromEntries(added));
}

/** Every keyword that has a value, and sslmode. Throws ConninfoError for what pgkeeper or libpq refuses. */
export function resolveKeywords(conninfo: string, ignoredVariables: readonly string[] = []): Keywords {
  const own = ownKeywords(conninfo);
  const found = withService(own);
  const taken: (readonly [keyword: string, variable: string])[] = [];
  for (const [keyword, variable] of Object.entries(variables)) {
    const value = ignoredVariables.includes(variable) ? undefined : process.env[variable];
    if (value === undefined || found.has(keyword) || (keyword === 'hostaddr' && own.get('host'))) continue;
    found.set(keyword, value);
    taken.push([keyword, variable]);
  }
  if (!found.has('sslmode')) found.set('sslmode', defaultSslmode(found));
  const problem = keywordsProblem(found) ?? addressProblem(found);
  if (problem === null) return found;
  const sources = taken
    .filter(([keyword]) => problem.keywords.includes(keyword))
    .map(([keyword, variable]) => ` (${keyword} is set by ${variable})`);
  throw new ConninfoError(problem.text + sources.join(''));
}

function defaultSslmode(found: Keywords): string {
  if (process.env['PGREQUIRESSL']?.startsWith('1')) return 'require';
  return found.get('sslrootcert') === 'system' ? 'verify-full' : 'prefer';
}

function addressProblem(found: Keywords): KeywordsProblem | null {
  // Like libpq, the resolver also takes short forms such as 127.1.
  const isNumeric = (address: string): boolean => isIP(address) !== 0 || /^[\d.]*$/.test(address);
  const wrong = listOf(found, 'hostaddr').find((address) => !isNumeric(address));
  if (wrong === undefined) return null;
  return {
    text: `hostaddr "${wrong}" is not a numeric address; give a name as host`,
    keywords: ['hostaddr'],
  };
}

/** The first server that the keywords name. */
export function targetIn(found: Keywords): Target {
  const first = (keyword: string): string => listOf(found, keyword)[0] ?? '';
  const port = Number(first('port') || defaultPort);
  const host = first('hostaddr') || first('host') || defaultSocketFolder(String(port));
  const user = found.get('user') || userInfo().username;
  return { host, calledHost: first('host') || host, port, user, database: found.get('dbname') || user };
}

/** `database` is the name under which the password file is searched, if it is not that of the target. */
export function passwordIn(found: Keywords, database?: string): string | undefined {
  const target = targetIn(found);
  return (
    found.get('password') ||
    passwordFromFile(found.get('passfile'), { ...target, database: database ?? target.database })
  );
}

/**
 * The same connection without `service`, for a server or program that may not read this user's service file.
 */
export function withoutService(conninfo: string): string {
  const own = ownKeywords(conninfo);
  if (!own.has('service') && !own.has('servicefile') && process.env['PGSERVICE'] === undefined)
    return conninfo;
  const found = withService(own);
  found.delete('service');
  found.delete('servicefile');
  return formatConninfo(found);
}

/**
 * A conninfo from the command line, with the address and database of its service and with PGHOSTADDR written
 * out. Code that reads these keywords from the text then sees what libpq would use.
 */
export function typedConninfo(conninfo: string): string {
  if (conninfo === '') return conninfo;
  const own = ownKeywords(conninfo);
  const service = serviceKeywords(own);
  const added = ['host', 'hostaddr', 'port', 'dbname'].flatMap((keyword) => {
    const value = service.get(keyword) ?? (keyword === 'hostaddr' ? process.env['PGHOSTADDR'] : undefined);
    return value && !own.has(keyword) ? [[keyword, value] as const] : [];
  });
  return added.length === 0 ? conninfo : withKeywords(conninfo, Object.fromEntries(added));
}

/**
 * For an address that the registry does not vouch for: the password goes there neither in clear text nor as MD5, unless
 * the user has named the methods, or a certificate proves the server. An invalid conninfo is left to its first use.
 */
export function guardedConninfo(conninfo: string): string {
  try {
    const found = resolveKeywords(conninfo);
    const isLocal =
      !found.get('hostaddr') && listOf(found, 'host').every((host) => host === '' || isSocketHost(host));
    if (isLocal || found.has('require_auth') || found.get('sslmode')?.startsWith('verify-')) return conninfo;
    return withKeywords(conninfo, { require_auth: noPlainPassword });
  } catch {
    return conninfo;
  }
}
