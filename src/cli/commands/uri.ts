/** `pgkeeper uri`: one connection URI with every node in it, which finds the master wherever it is. */
import { parseConninfo } from '../../core/formats/conninfo.js';
import { targetOf } from '../../postgres/connect.js';
import { passwordIn, resolveKeywords, withoutService } from '../../postgres/connection-parameters.js';
import { defaultPort, wholeConninfo } from '../../postgres/node-address.js';
import { type ConnectionOptions, conninfoOf } from '../connection/connection-options.js';
import { type Session, withSession } from '../connection/session.js';
import { sqlFailure } from '../connection/sql-failure.js';
import { CommandFailure, type ExitCode, exitCodes } from '../terminal/exit-codes.js';
import { print, printJson } from '../terminal/output.js';

export interface UriOptions extends ConnectionOptions {
  readonly json?: boolean;
  readonly withPassword?: boolean;
}

export async function runUri(options: UriOptions): Promise<ExitCode> {
  const uri = await withSession(conninfoOf(options), (session) => uriFor(session, options));
  if (options.json === true) printJson({ uri });
  else print(uri);
  return exitCodes.done;
}

interface Place {
  readonly host: string;
  readonly port: string;
}

const securityKeywords = [
  'sslmode',
  'sslrootcert',
  'sslcert',
  'sslkey',
  'sslcrl',
  'sslcrldir',
  'ssl_min_protocol_version',
  'channel_binding',
  'require_auth',
] as const;

/** Takes the addresses from the registry, and the user, database and TLS options from this session. */
async function uriFor(session: Session, options: UriOptions): Promise<string> {
  const places = await placesOf(session);
  const target = targetOf(session.conninfo);
  const keywords = keywordsOf(withoutService(session.conninfo));
  const kept = securityKeywords.flatMap((name) => {
    const value = keywords.get(name);
    return value === undefined ? [] : [`${name}=${encodeURIComponent(value)}`];
  });
  const query = [...kept, 'target_session_attrs=read-write'].join('&');
  const password = options.withPassword === true ? `:${encodeURIComponent(passwordOf(session))}` : '';
  const user = `${encodeURIComponent(target.user)}${password}@`;
  return `postgresql://${user}${places.map(placeText).join(',')}/${encodeURIComponent(target.database)}?${query}`;
}

function passwordOf({ conninfo }: Session): string {
  const password = passwordIn(resolveKeywords(conninfo));
  if (password === undefined)
    throw new CommandFailure(exitCodes.failed, '--with-password: no password was given or found', [
      'Give it in -d, in PGPASSWORD or in ~/.pgpass.',
    ]);
  return password;
}

/** Lists the master first, so that a client finds it at the first attempt. */
async function placesOf({ client }: Session): Promise<readonly Place[]> {
  const { rows } = await client
    .query<{ name: string; conninfo: string }>(
      'select name, conninfo from pgkeeper.node_info order by is_master desc, is_nextmaster desc, seqno',
    )
    .catch((error: unknown) => {
      throw sqlFailure(error);
    });
  if (rows.length === 0)
    throw new CommandFailure(exitCodes.failed, 'no node is registered', [
      'On the master: pgkeeper add-node NAME CONNINFO',
    ]);
  return rows.map(({ conninfo }) => {
    const keywords = keywordsOf(wholeConninfo(conninfo));
    return {
      host: keywords.get('host') || keywords.get('hostaddr') || 'localhost',
      port: keywords.get('port') || defaultPort,
    };
  });
}

function keywordsOf(conninfo: string): ReadonlyMap<string, string> {
  const parsed = parseConninfo(conninfo);
  return parsed.kind === 'parsed' ? parsed.keywords : new Map();
}

function placeText({ host, port }: Place): string {
  return `${host.includes(':') ? `[${host}]` : encodeURIComponent(host)}:${port}`;
}
