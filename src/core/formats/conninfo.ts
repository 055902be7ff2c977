/**
 * libpq connection strings, both forms: `host=h port=5432` and `postgresql://user@h:5432/db?x=y`. Grammar only: no
 * defaults, no files, no environment. The one place where a conninfo is masked before it becomes text.
 */
import { memoize } from './memoize.js';

/** The keywords of the newest libpq. */
const keywords: ReadonlySet<string> = new Set(
  `application_name channel_binding client_encoding connect_timeout dbname fallback_application_name
  gssdelegation gssencmode gsslib host hostaddr keepalives keepalives_count keepalives_idle
  keepalives_interval krbsrvname load_balance_hosts max_protocol_version min_protocol_version oauth_ca_file
  oauth_client_id oauth_client_secret oauth_issuer oauth_scope options passfile password port replication
  require_auth requirepeer scram_client_key scram_server_key service servicefile
  ssl_max_protocol_version ssl_min_protocol_version
  sslcert sslcertmode sslcompression sslcrl sslcrldir sslkey sslkeylogfile sslmode sslnegotiation sslpassword
  sslrootcert sslsni target_session_attrs tcp_user_timeout user`.split(/\s+/),
);

export function isKeyword(word: string): boolean {
  return keywords.has(word);
}

export const secretKeywords: readonly string[] = [
  'password',
  'sslpassword',
  'oauth_client_secret',
  'scram_client_key',
  'scram_server_key',
];

interface ConninfoProblem {
  readonly kind: 'problem';
  readonly message: string;
  /** A value that lacks its quotes or its %XX may be the cause. */
  readonly mayLackQuoting: boolean;
}

export type ParsedConninfo =
  | { readonly kind: 'parsed'; readonly keywords: ReadonlyMap<string, string> }
  | ConninfoProblem;

function problem(message: string): ConninfoProblem {
  return { kind: 'problem', message, mayLackQuoting: false };
}

function quotingProblem(message: string): ConninfoProblem {
  return { kind: 'problem', message, mayLackQuoting: true };
}

export function isUri(conninfo: string): boolean {
  return /^postgres(ql)?:\/\//.test(conninfo);
}

export const parseConninfo = memoize(parse);

function parse(conninfo: string): ParsedConninfo {
  const parsed = isUri(conninfo) ? parseUri(conninfo) : parseKeyValue(conninfo);
  if (parsed.kind === 'problem') return parsed;
  for (const keyword of parsed.keywords.keys()) {
    if (!keywords.has(keyword)) return quotingProblem(`invalid connection option "${keyword}"`);
  }
  return parsed;
}

/** libpq stores the obsolete `requiressl` as sslmode, so the later of the two wins. */
function store(found: Map<string, string>, keyword: string, value: string): void {
  if (keyword === 'requiressl') found.set('sslmode', value.startsWith('1') ? 'require' : 'prefer');
  else found.set(keyword, value);
}

/** ASCII only: a no-break space is part of a value. */
const space = /[ \t\n\v\f\r]/;

/** libpq's own little grammar: bare or single-quoted values, backslash escapes in both, the last duplicate wins. */
function parseKeyValue(text: string): ParsedConninfo {
  const found = new Map<string, string>();
  let i = 0;
  const skip = () => {
    while (i < text.length && space.test(text.charAt(i))) i++;
  };
  for (skip(); i < text.length; skip()) {
    const start = i;
    while (i < text.length && text.charAt(i) !== '=' && !space.test(text.charAt(i))) i++;
    const keyword = text.slice(start, i);
    skip();
    if (text.charAt(i) !== '=')
      return quotingProblem(`missing "=" after "${keyword}" in connection info string`);
    i++;
    skip();
    const value = text.charAt(i) === "'" ? readQuoted(text, i + 1) : readBare(text, i);
    if (value === null) return quotingProblem('unterminated quoted string in connection info string');
    store(found, keyword, value.value);
    i = value.end;
  }
  return { kind: 'parsed', keywords: found };
}

interface Read {
  readonly value: string;
  readonly end: number;
}

function readBare(text: string, from: number): Read {
  let value = '';
  let i = from;
  while (i < text.length && !space.test(text.charAt(i))) {
    if (text.charAt(i) === '\\') i++;
    if (i < text.length) value += text.charAt(i++);
  }
  return { value, end: i };
}

function readQuoted(text: string, from: number): Read | null {
  let value = '';
  for (let i = from; i < text.length; i++) {
    if (text.charAt(i) === "'") return { value, end: i + 1 };
    if (text.charAt(i) === '\\') i++;
    value += text.charAt(i);
  }
  return null;
}

function decode(text: string): string | null {
  if (/%(?![0-9A-Fa-f]{2})|%00/.test(text)) return null;
  try {
    return decodeURIComponent(text.replace(/^ +| +$/g, ''));
  } catch {
    return null;
  }
}

/** postgresql://[user[:password]@][host[:port][,...]][/dbname][?keyword=value&...] */
function parseUri(uri: string): ParsedConninfo {
  const match = /^postgres(?:ql)?:\/\/(?:([^:@/]*)(?::([^@/]*))?@)?([^/?]*)(?:\/([^?]*))?(?:\?(.*))?$/s.exec(
    uri,
  );
  if (match === null) return problem('invalid connection URI');
  const [, user, password, hosts, dbname, query] = match;
  const found = new Map<string, string>();
  const put = (keyword: string, raw: string | undefined): boolean => {
    if (raw === undefined || raw === '') return true;
    const value = decode(raw);
    if (value === null) return false;
    found.set(keyword, value);
    return true;
  };
  if (!put('user', user) || !put('password', password) || !put('dbname', dbname))
    return problem('invalid percent-encoded token in URI');
  const list = hostsOf(hosts ?? '');
  if (list === null || !put('host', list.hosts) || !put('port', list.ports))
    return problem('invalid host in connection URI');
  return storeParameters(found, query ?? '') ?? { kind: 'parsed', keywords: found };
}

/** Returns what is wrong with the query part of a URI, or null. */
function storeParameters(found: Map<string, string>, query: string): ConninfoProblem | null {
  for (const pair of query === '' ? [] : query.replace(/&$/, '').split('&')) {
    const parts = pair.split('=');
    if (parts.length < 2)
      return quotingProblem(`missing key/value separator "=" in URI query parameter: "${pair}"`);
    if (parts.length > 2)
      return quotingProblem(`extra key/value separator "=" in URI query parameter: "${parts[0]}"`);
    const [keyword, value] = parts.map(decode);
    if (typeof keyword !== 'string' || typeof value !== 'string')
      return problem('invalid percent-encoded token in URI');
    if (keyword === 'ssl' && value === 'true') store(found, 'sslmode', 'require');
    else store(found, keyword, value);
  }
  return null;
}

function hostsOf(text: string): { readonly hosts: string; readonly ports: string } | null {
  if (text === '') return { hosts: '', ports: '' };
  const hosts: string[] = [];
  const ports: string[] = [];
  for (const part of text.split(',')) {
    const match = /^(?:\[([^\]]+)\]|([^:[][^:]*|))(?::( *\d* *))?$/.exec(part);
    if (match === null) return null;
    hosts.push(match[1] ?? match[2] ?? '');
    ports.push(match[3] ?? '');
  }
  return { hosts: hosts.join(','), ports: ports.every((port) => port === '') ? '' : ports.join(',') };
}

function quote(value: string): string {
  return /^[\w./:@,+-]+$/.test(value) ? value : `'${value.replace(/[\\']/g, '\\$&')}'`;
}

/** Key/value form, quoted where libpq needs it. */
export function formatConninfo(found: ReadonlyMap<string, string>): string {
  return [...found].map(([keyword, value]) => `${keyword}=${quote(value)}`).join(' ');
}

/**
 * libpq takes a keyword that is missing from the service. Beside `service`, these values therefore replace
 * a dropped keyword: the service's hostaddr would lead to the old server whatever `host` says.
 */
const neutralValues: ReadonlyMap<string, string> = new Map([
  ['hostaddr', ''],
  ['target_session_attrs', 'any'],
]);

/** Sets keywords, and drops those whose value is null. A string that does not parse is returned as it is. */
export function withKeywords(conninfo: string, changes: Readonly<Record<string, string | null>>): string {
  const parsed = parseConninfo(conninfo);
  if (parsed.kind === 'problem') return conninfo;
  const found = new Map(parsed.keywords);
  for (const [keyword, change] of Object.entries(changes)) {
    const value = change ?? (found.has('service') ? neutralValues.get(keyword) : null) ?? null;
    if (value === null) found.delete(keyword);
    else found.set(keyword, value);
  }
  return formatConninfo(found);
}

/** What a conninfo says for a keyword; undefined where it says nothing, or does not parse. */
export function keywordOf(conninfo: string, keyword: string): string | undefined {
  const parsed = parseConninfo(conninfo);
  return parsed.kind === 'parsed' ? parsed.keywords.get(keyword) : undefined;
}

/** HOST:PORT as the conninfo has them, for messages. */
export function formatHostPort(conninfo: string): string {
  const parsed = parseConninfo(conninfo);
  if (parsed.kind === 'problem') return '?';
  const { keywords } = parsed;
  return `${keywords.get('hostaddr') || keywords.get('host') || '?'}:${keywords.get('port') || '?'}`;
}

const secretNames = secretKeywords.join('|');
/** `&` ends a value in a URI only, and there `?` or `&` precedes the keyword. */
const secretValue = new RegExp(
  String.raw`([?&](?:${secretNames})=)[^\s&]+|(\b(?:${secretNames})\s*=\s*)` +
    String.raw`(?:'(?:[^'\\]|\\.)*'?|(?:[^ \t\n\v\f\r\\]|\\.)+)`,
  'gis',
);
/**
 * Reaches to the last `@`, because a password may hold an `@` or `/` that should have been encoded. A port
 * before `/dbname?` is no password.
 */
const uriPassword = /(postgres(?:ql)?:\/\/[^:@/\s]*:)(?!\d+\/[^@?\s]*\?)(?:\S*|[^@/\n]*)@/g;

/** Replaces every secret in a text that may hold conninfos of either form. For messages and logs. */
export function maskConninfo(text: string): string {
  return text.replace(uriPassword, '$1***@').replace(secretValue, '$1$2***');
}

/** Adds advice to a parse error. The offending word is hidden if it may be part of an unquoted password. */
export function conninfoProblem(conninfo: string, { message, mayLackQuoting }: ConninfoProblem): string {
  if (!mayLackQuoting) return message;
  const hint = isUri(conninfo)
    ? 'special characters in a URI are written as %XX'
    : 'put a value that contains spaces in single quotes, and escape quotes and backslashes with \\';
  const mayBeSecret = /password|secret|scram_/i.test(conninfo) || /:\/\/[^/]*:.*\?.*@/s.test(conninfo);
  return `${mayBeSecret ? message.replace(/"(?!=")[^ ].*"/s, '"***"') : message}; ${hint}`;
}
