/** The options of `pgkeeper run`, from its flags and from the environment. */

import { hostname } from 'node:os';
import { isAbsolute, resolve } from 'node:path';
import { isLoopback } from '../core/formats/conninfo-rules.js';
import { checkedNetwork } from '../host/machine/address.js';
import { nodeRequestOf, type SettingValues, type SetupOptions } from '../host/machine/options.js';
import { readUnfinished } from '../process/copy/unfinished-data.js';
import { findDataDirectory } from '../process/data-directory.js';
import { parseTargetTime } from '../restore/recovery/target-time.js';
import { type ListenAddress, parseListenAddress } from '../settings/http.js';
import { nodeNameIn } from '../settings/lost-lines/on-host.js';
import { wrongUsage } from '../terminal/exit-codes.js';
import { lastingPasswordInFile } from '../terminal/given-password.js';
import { parseDuration } from '../text/duration.js';
import { messageOf } from '../text/error-text.js';
import { parseBoolean } from '../text/setting-values.js';
import { findSelf, labelOf, type Peer, parseHosts, parsePeers } from './peer-list.js';
import { poolPort } from './pool/pool-setting.js';

const textFlags = [
  ...[
    'dataDirectory',
    'name',
    'peers',
    'host',
    'port',
    'passwordFile',
    'passfile',
    'fromBackup',
    'targetTime',
  ],
  ...['settingsFile', 'hbaFile', 'initScripts', 'httpListen', 'stopTimeout', 'binDirectory'],
  ...['slotShare', 'peerCaFile', 'pools', 'poolPasswordFile', 'poolStartedFile', 'zone'],
  ...['access', 'proxies', 'tlsNames'],
] as const;

type TextFlags = { readonly [Flag in (typeof textFlags)[number]]?: string };

export interface RunFlags extends TextFlags {
  /** False with --no-create. */
  readonly create: boolean;
  readonly createOnRequest?: boolean;
  readonly acceptDataLoss?: boolean;
  readonly set?: readonly string[];
  readonly network?: readonly string[];
}

export type Access = 'restricted' | 'open';

type ParsedFlag = 'peers' | 'pools' | 'host' | 'port' | 'stopTimeout' | 'access' | 'proxies' | 'tlsNames';

export interface RunOptions extends Omit<TextFlags, ParsedFlag> {
  readonly dataDirectory: string;
  readonly name: string;
  readonly peers: readonly Peer[];
  readonly self: Peer;
  readonly pools: readonly Peer[];
  readonly passwordFile: string;
  readonly password: string;
  readonly superuserPassword: string | undefined;
  readonly mayCreate: boolean;
  readonly createOnRequest: boolean;
  readonly acceptDataLoss: boolean;
  /** Those of --network, or all. */
  readonly networks: readonly string[];
  readonly givenNetworks: readonly string[];
  readonly access: Access | undefined;
  readonly proxies: readonly string[];
  readonly tlsNames: readonly string[];
  readonly settings: SettingValues;
  /** Why `settings` is empty although --set was given. A node that has data can start without it. */
  readonly malformedSet: unknown;
  readonly httpListen: string;
  readonly http: ListenAddress | null;
  readonly stopTimeoutMs: number;
}

const variableOf = (flag: string): string => `PGKEEPER_${flag.replace(/[A-Z]/g, '_$&').toUpperCase()}`;

/**
 * The worker and the server inherit the environment. Their settings come from the server's files, and a variable that is
 * meant for psql would override the workers' conninfos.
 */
export function dropVariables(env: NodeJS.ProcessEnv): void {
  const read = [...textFlags, 'noCreate', 'createOnRequest', 'acceptDataLoss', 'set', 'network'].map(
    variableOf,
  );
  const ofClients =
    /^(POSTGRES_PASSWORD|PG(HOST|HOSTADDR|PORT|USER|DATABASE|PASSWORD|SERVICE|OPTIONS|TARGETSESSIONATTRS))$/;
  for (const name of Object.keys(env)) if (read.includes(name) || ofClients.test(name)) delete env[name];
}

function textsOf(flags: RunFlags, env: NodeJS.ProcessEnv): TextFlags {
  // Kubernetes sets PGKEEPER_PORT to a URL if a Service is called pgkeeper.
  const fromEnvironment = (flag: string): string | undefined =>
    env[variableOf(flag)]?.replace(/^tcp:\/\/.*/, '') || undefined;
  const values = textFlags.map((flag) => [flag, flags[flag] ?? fromEnvironment(flag)] as const);
  return Object.fromEntries(values.filter(([, value]) => value !== undefined));
}

function required(value: string | undefined, flag: string, variable: string): string {
  if (!value) throw wrongUsage(`give ${flag}, or set ${variable}`);
  return value;
}

function nameInVolume(dataDirectory: string): string | undefined {
  const directory = findDataDirectory(dataDirectory);
  return directory === null || readUnfinished(dataDirectory) !== null ? undefined : nodeNameIn(directory);
}

function settingsIn(request: SetupOptions): Pick<RunOptions, 'settings' | 'malformedSet'> {
  try {
    return { settings: nodeRequestOf(request).settings, malformedSet: null };
  } catch (error) {
    // The message reaches the log and `status`, and the value may have a secret.
    return {
      settings: {},
      malformedSet: wrongUsage(messageOf(error).replace(/^(--set "[\w.-]*\W).+"/s, '$1..."')),
    };
  }
}

export async function resolveRunOptions(flags: RunFlags, env: NodeJS.ProcessEnv): Promise<RunOptions> {
  const texts = textsOf(flags, env);
  const listOf = (given: readonly string[] | undefined, variable: string): readonly string[] =>
    given ??
    (env[variable] ?? '')
      .split('\n')
      .map((line) => line.trim())
      .filter((line) => line !== '');
  const dataDirectory = resolve(required(texts.dataDirectory ?? env['PGDATA'], '-D', 'PGDATA'));
  const givenName = texts.name ?? (env['PGKEEPER_NODE_NAME'] || undefined);
  const hostName = givenName ?? hostname().replace(/\..*/, '');
  const peers = parsePeers(required(texts.peers, '--peers', 'PGKEEPER_PEERS'));
  const passwordFile = required(texts.passwordFile, '--password-file', 'PGKEEPER_PASSWORD_FILE');
  const request = { ...texts, dataDirectory, name: hostName, service: false, timeout: '60s' };
  const { port } = nodeRequestOf(request);
  const { settings, malformedSet } = settingsIn({ ...request, set: listOf(flags.set, 'PGKEEPER_SET') });
  const self = await findSelf(peers, { name: hostName, host: texts.host, port });
  // The host name of a container changes whenever the container is made again.
  const name = givenName ?? nameInVolume(dataDirectory) ?? labelOf(self, peers) ?? hostName;
  const noCreate = parseBoolean(env['PGKEEPER_NO_CREATE'] || 'off');
  if (noCreate === null) throw wrongUsage('PGKEEPER_NO_CREATE must be on or off');
  const createOnRequest = flags.createOnRequest ?? parseBoolean(env['PGKEEPER_CREATE_ON_REQUEST'] || 'off');
  if (createOnRequest === null) throw wrongUsage('PGKEEPER_CREATE_ON_REQUEST must be on or off');
  const acceptDataLoss = flags.acceptDataLoss ?? parseBoolean(env['PGKEEPER_ACCEPT_DATA_LOSS'] || 'off');
  if (acceptDataLoss === null) throw wrongUsage('PGKEEPER_ACCEPT_DATA_LOSS must be on or off');
  if (acceptDataLoss && texts.fromBackup === undefined)
    throw wrongUsage('--accept-data-loss needs --from-backup');
  if (texts.targetTime !== undefined && texts.fromBackup === undefined)
    throw wrongUsage('--target-time needs --from-backup');
  // Only a restore demands the zone, so that a node with data still starts with the value that once restored it.
  if (texts.targetTime !== undefined) parseTargetTime(texts.targetTime, Date.now());
  const httpListen =
    texts.httpListen ?? (isLoopback(self.host) && !self.host.includes(':') ? `${self.host}:8008` : '*:8008');
  const http = parseListenAddress(httpListen);
  if (http === null && httpListen !== 'off')
    throw wrongUsage(`--http-listen "${httpListen}": give ADDRESS:PORT, or off`);
  const stopTimeout = parseDuration(texts.stopTimeout ?? '25s');
  if (stopTimeout.kind === 'problem') throw wrongUsage(`--stop-timeout: ${stopTimeout.message}`);
  if (texts.slotShare !== undefined && !/^([1-9]\d?|100)$/.test(texts.slotShare))
    throw wrongUsage(`--slot-share "${texts.slotShare}": give a percentage from 1 to 100`);
  if (texts.peerCaFile !== undefined && !isAbsolute(texts.peerCaFile))
    throw wrongUsage('--peer-ca-file: give an absolute path, the same on every node');
  const pools = texts.pools === undefined ? [] : parsePeers(texts.pools, '--pools', poolPort);
  if (pools.length > 0)
    required(texts.poolPasswordFile, '--pool-password-file', 'PGKEEPER_POOL_PASSWORD_FILE');
  const networks = listOf(flags.network, 'PGKEEPER_NETWORK')
    .flatMap((text) => text.split(','))
    .map(checkedNetwork);
  const { access } = texts;
  if (access !== undefined && access !== 'restricted' && access !== 'open')
    throw wrongUsage(`--access or PGKEEPER_ACCESS is "${access}": give restricted or open`);
  return {
    ...{ ...texts, dataDirectory, name, peers, self, passwordFile, settings, httpListen, http },
    pools,
    access,
    proxies: parseHosts(texts.proxies, '--proxies'),
    tlsNames: parseHosts(texts.tlsNames, '--tls-names'),
    givenNetworks: networks,
    createOnRequest,
    acceptDataLoss,
    malformedSet,
    password: lastingPasswordInFile(passwordFile),
    superuserPassword: env['POSTGRES_PASSWORD'],
    mayCreate: flags.create && !noCreate,
    networks: networks.length > 0 ? networks : ['0.0.0.0/0', '::/0'],
    stopTimeoutMs: stopTimeout.ms,
  };
}
