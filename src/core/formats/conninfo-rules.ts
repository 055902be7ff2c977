/**
 * Which values of libpq's keywords are valid, and which of the valid ones pgkeeper refuses because it cannot
 * obey them. Each sentence names the keyword, and none holds a secret.
 */
import { conninfoProblem, parseConninfo } from './conninfo.js';

type Keywords = ReadonlyMap<string, string>;

export interface KeywordsProblem {
  readonly text: string;
  /** The keywords whose values cause it. */
  readonly keywords: readonly string[];
}

function problem(text: string, ...keywords: readonly string[]): KeywordsProblem {
  return { text, keywords };
}

/** libpq compares these with their letter case, and an empty value is invalid. */
const fixedValues: Readonly<Record<string, readonly string[]>> = {
  channel_binding: ['disable', 'prefer', 'require'],
  gssencmode: ['disable', 'prefer', 'require'],
  load_balance_hosts: ['disable', 'random'],
  max_protocol_version: ['3.0', '3.2', 'latest'],
  min_protocol_version: ['3.0', '3.2', 'latest'],
  sslcertmode: ['disable', 'allow', 'require'],
  sslmode: ['disable', 'allow', 'prefer', 'require', 'verify-ca', 'verify-full'],
  sslnegotiation: ['postgres', 'direct'],
  target_session_attrs: ['any', 'read-write', 'read-only', 'primary', 'standby', 'prefer-standby'],
};

const integerKeywords = [
  'connect_timeout',
  'keepalives',
  'keepalives_count',
  'keepalives_idle',
  'keepalives_interval',
  'tcp_user_timeout',
] as const;

const tlsVersions = ['TLSv1', 'TLSv1.1', 'TLSv1.2', 'TLSv1.3'] as const;
export type TlsVersion = (typeof tlsVersions)[number];

export function parseTlsVersion(value: string | undefined): TlsVersion | undefined {
  return tlsVersions.find((version) => version.toLowerCase() === value?.toLowerCase());
}

const authMethods: readonly string[] = ['password', 'md5', 'gss', 'sspi', 'scram-sha-256', 'oauth', 'none'];

/** The authentication methods that a valid value of require_auth permits. */
export function permittedMethods(requireAuth: string | undefined): readonly string[] {
  if (!requireAuth) return authMethods;
  const listed = requireAuth.split(',');
  return requireAuth.startsWith('!')
    ? authMethods.filter((method) => !listed.includes(`!${method}`))
    : listed;
}

export function isSocketHost(host: string): boolean {
  return host.startsWith('/') || host.startsWith('@');
}

export function isLoopback(host: string): boolean {
  return host === 'localhost' || host === '::1' || host.startsWith('127.');
}

function isInteger(text: string): boolean {
  return /^[ \t-\r]*[+-]?\d+[ \t-\r]*$/.test(text) && Math.abs(Number(text)) < 2 ** 31;
}

function invalidValue(found: Keywords): KeywordsProblem | null {
  const invalid = (keyword: string, valid: string): KeywordsProblem =>
    problem(`invalid ${keyword} value: "${found.get(keyword)}"; use ${valid}`, keyword);
  for (const [keyword, values] of Object.entries(fixedValues)) {
    const value = found.get(keyword);
    if (value !== undefined && !values.includes(value))
      return invalid(keyword, `one of ${values.join(', ')}`);
  }
  for (const keyword of integerKeywords) {
    if (!isInteger(found.get(keyword) ?? '0')) return invalid(keyword, 'an integer');
  }
  for (const keyword of ['ssl_min_protocol_version', 'ssl_max_protocol_version']) {
    const value = found.get(keyword);
    if (value && parseTlsVersion(value) === undefined)
      return invalid(keyword, `one of ${tlsVersions.join(', ')}`);
  }
  const isPort = (port: string): boolean => isInteger(port) && Number(port) >= 1 && Number(port) <= 65_535;
  const badPort = listOf(found, 'port').find((port) => port !== '' && !isPort(port));
  if (badPort !== undefined) return problem(`invalid port number: "${badPort}"`, 'port');
  const methods = listOf(found, 'require_auth');
  const sign = methods[0]?.startsWith('!') ? '!' : '';
  if (authMethods.filter((method) => methods.includes(sign + method)).length !== methods.length)
    return invalid('require_auth', `a list of ${authMethods.join(', ')}, with ! before all or none of them`);
  return null;
}

/** The items of a comma-separated value; none if it is missing or empty. */
export function listOf(found: Keywords, keyword: string): readonly string[] {
  const value = found.get(keyword);
  return value ? value.split(',') : [];
}

function contradiction(found: Keywords): KeywordsProblem | null {
  const sslmode = found.get('sslmode');
  if (found.get('sslrootcert') === 'system' && sslmode !== undefined && sslmode !== 'verify-full')
    return problem(
      `sslmode=${sslmode} is too weak for sslrootcert=system; use sslmode=verify-full`,
      'sslmode',
      'sslrootcert',
    );
  if (found.get('sslnegotiation') === 'direct' && /^(disable|allow|prefer)$/.test(sslmode ?? ''))
    return problem(
      `sslmode=${sslmode} is too weak for sslnegotiation=direct; use sslmode=require or stronger`,
      'sslmode',
      'sslnegotiation',
    );
  const min = parseTlsVersion(found.get('ssl_min_protocol_version') ?? 'TLSv1.2') ?? 'TLSv1';
  if ((parseTlsVersion(found.get('ssl_max_protocol_version')) ?? 'TLSv1.3') < min)
    return problem(
      `ssl_max_protocol_version is below ssl_min_protocol_version, which is ${min}`,
      'ssl_max_protocol_version',
      'ssl_min_protocol_version',
    );
  const [hosts = 0, addresses = 0, ports = 0] = ['host', 'hostaddr', 'port'].map(
    (keyword) => listOf(found, keyword).length,
  );
  if (hosts > 0 && addresses > 0 && hosts !== addresses)
    return problem(`could not match ${hosts} host names to ${addresses} hostaddr values`, 'host', 'hostaddr');
  const servers = Math.max(1, hosts, addresses);
  return ports > 1 && ports !== servers
    ? problem(`could not match ${ports} port numbers to ${servers} hosts`, 'port')
    : null;
}

function unsupported(found: Keywords): KeywordsProblem | null {
  const refuse = (
    keyword: string,
    advice: string,
    shown = `${keyword}=${found.get(keyword)}`,
  ): KeywordsProblem => problem(`${shown} is not supported by pgkeeper; ${advice}`, keyword);
  if (found.get('gssencmode') === 'require') return refuse('gssencmode', 'encrypt with sslmode');
  if (found.get('sslcertmode') === 'require')
    return refuse('sslcertmode', 'remove it, and demand the certificate in pg_hba.conf');
  const protocol = found.get('min_protocol_version') ?? '3.0';
  if (protocol !== '3.0') return refuse('min_protocol_version', 'remove it');
  const key = ['scram_client_key', 'scram_server_key'].find((keyword) => found.has(keyword));
  if (key !== undefined) return refuse(key, 'use a password', key);
  // libpq ignores requirepeer over TCP.
  const isTcp = found.get('hostaddr') || (found.get('host') && !listOf(found, 'host').some(isSocketHost));
  if (found.get('requirepeer') && !isTcp)
    return refuse(
      'requirepeer',
      'remove it, and let only the server write to its socket directory',
      'requirepeer',
    );
  return null;
}

/** Why pgkeeper does not connect with these keywords. */
export function keywordsProblem(found: Keywords): KeywordsProblem | null {
  return invalidValue(found) ?? contradiction(found) ?? unsupported(found);
}

/** A registered conninfo must lead to an ordinary session on one server, whichever role that server has. */
function notForOneServer(found: Keywords): string | null {
  const list = ['host', 'hostaddr', 'port'].find((keyword) => listOf(found, keyword).length > 1);
  if (list !== undefined) return `${list} is a list, but a registered conninfo must name one server`;
  const attrs = found.get('target_session_attrs') ?? 'any';
  if (attrs !== 'any' && attrs !== 'prefer-standby')
    return `target_session_attrs=${attrs} fails when the server changes its role; remove it`;
  return replicationProblem(found);
}

export function replicationProblem(found: Keywords): string | null {
  const value = found.get('replication') ?? '';
  if (/^(|0|off?|no?|f(a(l(se?)?)?)?)$/i.test(value)) return null;
  return `replication=${value} does not open an ordinary session; remove it`;
}

/** Why a node or witness cannot be registered with this conninfo. Judges the text alone, not any file. */
export function registeredConninfoProblem(conninfo: string): string | null {
  const parsed = parseConninfo(conninfo);
  if (parsed.kind === 'problem') return conninfoProblem(conninfo, parsed);
  return notForOneServer(parsed.keywords) ?? keywordsProblem(parsed.keywords)?.text ?? null;
}
