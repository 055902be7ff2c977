/** The options of `pgkeeper connect`, and their checks. */

import { isIP } from 'node:net';
import { homedir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseToken } from '../../http/token.js';
import { parseListenAddress } from '../../settings/http.js';
import { wrongUsage } from '../../terminal/exit-codes.js';
import { bytesIn } from '../../terminal/given-password.js';
import { promptForPassword } from '../../terminal/password-prompt.js';
import { withoutByteOrderMark } from '../../text/byte-order-mark.js';
import { isPlainHost, type ProxyOptions, requestOf } from '../config/options.js';
import type { Listener } from './find-list.js';

export interface ConnectOptions
  extends Pick<
    ProxyOptions,
    'bind' | 'writePort' | 'readPort' | 'poolPort' | 'checkInterval' | 'install' | 'json'
  > {
  readonly tokenFile?: string;
  readonly stateDirectory?: string;
}

export interface ConnectRequest {
  readonly hosts: readonly Listener[];
  /** Null = every address. */
  readonly bind: string | null;
  readonly writePort: number;
  readonly readPort: number;
  readonly poolPort: number;
  readonly checkMs: number;
  /** For the saved list and the files of HAProxy. */
  readonly folder: string;
  readonly tokenFile: string | null;
  readonly isJson: boolean;
}

const usualPort = 8008;
const tokenAdvice = 'On a node, pgkeeper uri --dashboard prints the token.';

export function connectRequestOf(hosts: string, options: ConnectOptions): ConnectRequest {
  const { stateDirectory, tokenFile } = options;
  // The user of the service has no home.
  const out =
    stateDirectory ?? join(process.env['XDG_STATE_HOME'] || join(homedir(), '.local/state'), 'pgkeeper');
  const { bind, writePort, readPort, poolPort, checkMs, folder } = requestOf({
    ...options,
    out,
    pooler: true,
    timeout: '',
  });
  return {
    hosts: hosts.split(',').map(listenerOf),
    bind,
    writePort,
    readPort,
    poolPort: poolPort ?? 0,
    checkMs,
    folder: join(folder, `connect-${bind ?? 'all'}-${writePort}`),
    tokenFile: tokenFile === undefined ? null : resolve(tokenFile),
    isJson: options.json === true,
  };
}

function listenerOf(text: string): Listener {
  const word = text.trim();
  const address =
    parseListenAddress(word) ?? parseListenAddress(`${isIP(word) === 6 ? `[${word}]` : word}:${usualPort}`);
  if (address?.host == null || !isPlainHost(address.host))
    throw wrongUsage(`"${word.replace(/:[^/]*@/, ':***@')}" is no host`, [
      `Give the addresses of one or more nodes, such as 10.0.0.1,10.0.0.2. Add a port only if their HTTP port is not ${usualPort}.`,
    ]);
  return { host: address.host, port: address.port, hasTls: false };
}

/** The text may also be the dashboard's link, which has the token. */
function tokenIn(text: string, source: string): string {
  const word = parseToken(withoutByteOrderMark(text));
  if (word === null) throw wrongUsage(`${source} must give the token, as one word`, [tokenAdvice]);
  return new URLSearchParams(/^https?:.*#(.*)/.exec(word)?.[1]).get('token') ?? word;
}

export function tokenInFile(file: string): string {
  return tokenIn(bytesIn(file, [tokenAdvice], '--token-file').toString(), `--token-file ${file}`);
}

export async function tokenOf({ tokenFile }: ConnectRequest): Promise<string> {
  if (tokenFile !== null) return tokenInFile(tokenFile);
  return tokenIn(await promptForPassword('Token of the cluster: '), 'the prompt, or --token-file,');
}
