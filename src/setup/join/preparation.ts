/** `pgkeeper join`: checks everything and decides everything, before the first change. */

import { basename, dirname, join, resolve } from 'node:path';
import { connect } from '../../cluster/connection/session.js';
import { refuseZone } from '../../cluster/requests/zones.js';
import { replicationConninfo } from '../../core/detection/replication-host.js';
import { keywordOf, withKeywords } from '../../core/formats/conninfo.js';
import { isLoopback } from '../../core/formats/conninfo-rules.js';
import { isSameName, parseStandbyNames } from '../../core/formats/standby-names.js';
import {
  accepts,
  acceptsAtAll,
  addressOfHost,
  isOwnAddress,
  listenAddressesFor,
  replicationAddresses,
  StandIn,
} from '../../host/machine/address.js';
import { refuseMissingDblink } from '../../host/machine/contrib.js';
import { refuseForeignFile } from '../../host/machine/foreign-file.js';
import { refuseOtherManagers } from '../../host/machine/one-manager.js';
import { nodeRequestOf, type SettingValues } from '../../host/machine/options.js';
import { ownerFor, refuseUnusableFolder, type ServerOwner, succeedsAs } from '../../host/machine/owner.js';
import { refuseUnusablePassfile } from '../../host/machine/passfile-path.js';
import { storedPassword } from '../../host/machine/password.js';
import { refuseBadSettings, socketFolder, workerConninfo } from '../../host/machine/server-settings.js';
import { isUnused } from '../../host/machine/unused-server.js';
import { portInUse } from '../../host/machine/used-port.js';
import { readInheritance } from '../../host/node/former-manager.js';
import { type GatePlan, planGate } from '../../host/node/gate-setting.js';
import {
  directoryAt,
  hbaFileOf,
  identFileOf,
  isRunning,
  isStandby,
  type LocalServer,
  startNotes,
} from '../../host/node/local-server.js';
import { type CloneSource, cloneSource } from '../../host/standby/source.js';
import { type CloneTarget, cloneTarget, formerNodesPort, programsFor } from '../../host/standby/target.js';
import { planServices } from '../../host/units/services.js';
import { parseTarget } from '../../postgres/client/connect.js';
import type { PathContents } from '../../process/authentication-files.js';
import { type FileEntry, lastValue } from '../../process/configuration-file.js';
import { readUnfinished } from '../../process/copy/unfinished-data.js';
import { localConninfo } from '../../process/data-directory.js';
import { preloadSetting } from '../../process/gate-library.js';
import { lastBinDirectory } from '../../process/start-configuration.js';
import { nextStartFaults } from '../../settings/cluster/next-start.js';
import { setFileName } from '../../settings/cluster/set-file.js';
import {
  CommandFailure,
  exitCodes,
  type FailureCode,
  refused,
  wrongUsage,
} from '../../terminal/exit-codes.js';
import { Refusals } from '../../terminal/refusals.js';
import { isSupervised } from '../../terminal/supervisor.js';
import { oneLine } from '../../text/one-line.js';
import { noSizing } from '../init/memory.js';
import { claimForCopy, noClaim } from './claim.js';
import { hasContent, pathWithin } from './files.js';
import { refuseNodeOfOtherCluster } from './former-node.js';
import { readMasterAccess } from './master-rules.js';
import { planMemoryOfCopy } from './memory.js';
import { refuseOpenPasswordChange } from './open-password-change.js';
import { planProtection } from './protection.js';
import { delayOf, planReplica, type ReplicaPlan, refuseOtherKind } from './replica.js';
import { type FilePlan, placeRules, type RuleFiles, withLostEntries, withOwnLines } from './rules.js';
import { lastValues, neededByWorkers, protectingSettings, raisedLimits, sharedSettings } from './settings.js';
import { type JoinOptions, type JoinSource, openSource, withPassword } from './source.js';

export interface PreparedJoin {
  readonly source: JoinSource;
  readonly origin: CloneSource;
  readonly target: CloneTarget;
  readonly server: LocalServer;
  readonly owner: ServerOwner;
  /** False if the directory holds a standby of this cluster. */
  readonly copies: boolean;
  readonly isRegistered: boolean;
  /** Null for a node. */
  readonly replica: ReplicaPlan | null;
  /** This node's own settings. */
  readonly settings: SettingValues;
  /** The master's settings. They are written unless the node's files have them already. */
  readonly taken: SettingValues;
  /** The memory settings of a copy, if `init` has sized the master's. */
  readonly memorySizes: SettingValues;
  readonly configFile: string;
  readonly ruleFiles: RuleFiles;
  /** The master's files, by their paths on this host. */
  readonly files: PathContents;
  /** The password file that this host needs. Null if the conninfos have the password, or if there is none. */
  readonly passfile: string | null;
  /** How the other nodes reach this one. */
  readonly conninfo: string;
  /** A running standby does not listen at its address. */
  readonly needsRestart: boolean;
  readonly isGatePending: boolean;
  /** The server ran before, and its next start loads the commit gate. */
  readonly mayOweRestart: boolean;
  readonly forPools: GatePlan['forPools'];
  /** The directory holds a running server that nobody has used, such as the one that Debian's package creates. */
  readonly replacesUnused: boolean;
  /** The directory holds a node that `pgkeeper stop` has stopped, whose worker still runs. */
  readonly endsWorker: boolean;
  /** The lines of this host's pg_hba.conf that the master's lacks. */
  readonly lostRules: readonly string[];
  readonly notes: readonly string[];
}

export async function prepareJoin(options: JoinOptions): Promise<PreparedJoin> {
  nodeRequestOf(options);
  if (options.replica === true && options.replicationHost !== undefined)
    throw wrongUsage('--replication-host is for nodes; a replica has one address', ['Give it with --host.']);
  delayOf(options);
  const owner = ownerFor(resolve(options.dataDirectory));
  const target = cloneTarget(options.dataDirectory);
  refuseUnusableFolder(owner, target.dataDirectory, 'Give another directory with -D.');
  const managerNotes = await refuseOtherManagers(target.dataDirectory, options);
  const earlier = lastValue(target.entries, 'pg_keeper.conninfo') ?? '';
  const [file, user] = [keywordOf(earlier, 'passfile'), keywordOf(earlier, 'user')];
  const source = await openSource(options, file && user ? storedPassword(owner, file, user) : undefined);
  try {
    const ready = await decide(options, owner, target, source);
    return { ...ready, notes: [...managerNotes, ...ready.notes] };
  } finally {
    await source.session.client.end().catch(() => undefined);
  }
}

async function decide(
  options: JoinOptions,
  owner: ServerOwner,
  target: CloneTarget,
  source: JoinSource,
): Promise<PreparedJoin> {
  const { dataDirectory } = target;
  const request = nodeRequestOf(options);
  const found = new Refusals();
  // The session stays at the master's registered address, because it shows this host's address on that network.
  const copied = replicationConninfo({ ...source.master, conninfo: source.session.conninfo });
  const origin = await cloneSource({ ...source.session, conninfo: copied }, null, null, found);
  found.complete({}, 'this join');
  const isOfCluster =
    target.systemIdentifier === origin.systemIdentifier && readUnfinished(dataDirectory) === null;
  const runs = isRunning(dataDirectory);
  // On hosts made from one image, an unused server has the same system identifier as the master.
  const replacesUnused = runs && (await isUnused(directoryAt(options.dataDirectory), owner));
  const copies = !isOfCluster || replacesUnused || (options.force === true && !runs);
  refuseOtherKind(options, source);
  await refuseOpenPasswordChange(source, options.name);
  await refuseZone(source.session.client, options.name, options.zone, options.replica !== true);
  const streamsAs = runs && !copies ? streamingName(target) : null;
  const replica =
    options.replica === true ? await planReplica(options, source, target, { copies, streamsAs }) : null;
  const registered = [...source.nodes, ...source.replicas].find(({ name }) => isSameName(name, options.name));
  const known = registered === undefined ? null : parseTarget(registered.conninfo);
  if (!copies && registered === undefined) await refuseNodeOfOtherCluster(target, source);
  const host = options.host ?? known?.calledHost ?? origin.ownAddress ?? '';
  const port = portOf(request.port, target, copies) ?? known?.port ?? formerNodesPort(target) ?? 5432;
  if (registered !== undefined && (known?.calledHost !== host || known.port !== port))
    throw nameInUse(options.name, registered.conninfo);
  if (copies && registered?.is_master === true)
    throw nameInUse(options.name, registered.conninfo, 'still-master');
  const address = await addressOfHost(host);
  if (options.forwarded !== true && !(await isOwnAddress(address)))
    throw registered === undefined ? notHere(host) : nameInUse(options.name, registered.conninfo);
  const conninfo =
    registered?.conninfo ??
    withKeywords(source.master.conninfo, { host, hostaddr: null, port: String(port) });

  const { notes, endsWorker } =
    copies && !replacesUnused ? await claimForCopy(options, target, origin, found) : noClaim;
  if (!copies)
    await found.gather(() => refuseUnfitStandby(options, target, source, registered !== undefined));
  const lastUsed = copies ? undefined : lastBinDirectory(dataDirectory);
  const binDirectory = await found.gather(() =>
    programsFor(target, options.binDirectory ?? lastUsed, origin.major),
  );
  if (typeof binDirectory === 'string') await found.gather(() => refuseMissingDblink(binDirectory));
  const replicationHost = options.replicationHost ?? registered?.replicationHost;
  const addresses = [address, ...(await replicationAddresses(replicationHost))];
  await found.gather(() => refuseTakenName(options.name, source, copies, addresses));
  const isListening = runs && (await acceptsAtAll(addresses, port));
  for (const [i, one] of addresses.entries()) {
    const there =
      i === 0 || replicationHost === undefined
        ? conninfo
        : replicationConninfo({ conninfo, replicationHost });
    const flag = i === 0 ? '--host' : '--replication-host';
    const isOpen = runs && (await accepts(one, port));
    await found.gather(() => refuseUnreachable(source, { conninfo: there, address: one, flag }, isOpen));
  }
  const passfile = passfileOf(source, owner);
  if (passfile !== null)
    await found.gather(() =>
      refuseUnusablePassfile(
        owner,
        passfile,
        [options.passwordFile],
        'Every node keeps the password in that directory. Run this as root.',
      ),
    );

  const adopted = copies ? null : directoryAt(options.dataDirectory);
  const login = { owner, username: undefined, dbname: 'postgres' };
  const inherited =
    adopted === null || registered !== undefined ? null : await readInheritance(adopted, login, options);
  const own = {
    ...inherited?.settings,
    ...(isListening && !copies ? {} : { listen_addresses: listenAddressesOf(addresses, target, copies) }),
    ...(copies ? { port: String(port) } : {}),
    ...(copies && target.configFile === null
      ? { unix_socket_directories: socketFolder(owner, dataDirectory, options.name, port) }
      : {}),
    ...request.settings,
    'pg_keeper.node_name': options.name,
    'pg_keeper.conninfo': workerConninfo(
      source.role,
      parseTarget(conninfo).database,
      keywordOf(conninfo, 'passfile'),
    ),
  };
  const situation = { source, origin, target, copies, owner };
  const configFile = adopted?.configFile ?? target.configFile ?? join(dataDirectory, 'postgresql.conf');
  // A registered node's rules are its operator's.
  const isNew = copies || registered === undefined;
  const ruleFiles =
    adopted === null
      ? ruleFilesOfCopy(situation, configFile)
      : { hba_file: hbaFileOf(adopted), ident_file: identFileOf(adopted) };
  const shared = takenSettings(situation, isNew);
  const node = {
    source,
    owner,
    dataDirectory,
    configFile,
    copies,
    isRegistered: registered !== undefined,
    own: keptEntries(situation),
    given: request.settings,
  };
  const ready = found.complete(
    {
      binDirectory,
      protection: await found.gather(() => planProtection(node, shared)),
      rules: await found.gather<FilePlan>(() =>
        isNew ? planRules(situation, ruleFiles) : { contents: new Map(), notes: [] },
      ),
    },
    'this join',
  );
  const contents = new Map([...ready.protection.contents, ...ready.rules.contents]);
  for (const [path, content] of contents) {
    const isCopied = copies && pathWithin(dataDirectory, path) !== null;
    if (!isCopied && !hasContent(path, content)) refuseForeignFile(path, owner.uid);
  }
  const taken = { ...shared, ...ready.protection.settings };
  const gate = gateOf(situation, ready.binDirectory, { ...taken, ...own });
  const needsRestart = !copies && runs && !isListening;
  const isGatePending = gate.loads && preloadSetting in gate.settings && !copies && runs && !needsRestart;
  await refuseBadSettings(
    { ...(bringsConfiguration(situation) ? {} : taken), ...own },
    owner,
    ready.binDirectory,
  );
  const memory = copies
    ? planMemoryOfCopy(source.settings, dataDirectory, node.own, request.settings)
    : noSizing;
  const files = { dataDirectory, configFile, binDirectory: ready.binDirectory };
  const services = options.service ? await planServices(files, owner, options) : null;
  return {
    ...{ source, origin, target, owner, copies, passfile, conninfo, replica, taken, configFile, ruleFiles },
    files: contents,
    notes: [
      ...notes,
      ...(inherited?.notes ?? []),
      ...(replica?.notes ?? []),
      ...(!copies && runs ? startNotes(await nextStartFaults(files), needsRestart) : []),
      ...memory.notes,
      ...ready.rules.notes,
      ...ready.protection.notes,
      ...(services?.notes ?? []),
      ...gate.notes,
      ...(isSupervised() ? [] : gate.advice),
    ],
    server: { dataDirectory, binDirectory: ready.binDirectory, services, timeoutMs: request.timeoutMs },
    settings: { ...own, ...gate.settings },
    memorySizes: memory.sizes,
    isRegistered: registered !== undefined,
    needsRestart,
    isGatePending,
    mayOweRestart: gate.loads && !copies && runs,
    forPools: gate.forPools,
    replacesUnused,
    endsWorker,
    lostRules: ready.rules.lostLines ?? [],
  };
}

function portOf(given: number | null, target: CloneTarget, copies: boolean): number | undefined {
  if (copies) {
    const configured = target.configFile === null ? undefined : lastValue(target.entries, 'port');
    return given ?? (configured === undefined ? undefined : Number(configured));
  }
  const { port } = parseTarget(
    localConninfo(
      directoryAt(target.configFile === null ? target.dataDirectory : dirname(target.configFile)),
    ),
  );
  if (given !== null && given !== port)
    throw wrongUsage(`--port ${given}: this standby has port ${port}`, ['Leave out --port.']);
  return port;
}

function listenAddressesOf(addresses: readonly string[], target: CloneTarget, copies: boolean): string {
  const present = lastValue(target.entries, 'listen_addresses') ?? 'localhost';
  if (copies || !addresses.every(isLoopback)) return listenAddressesFor(addresses);
  return [...new Set([...present.split(','), ...addresses])].filter(Boolean).join(',');
}

function nameInUse(name: string, conninfo: string, code: FailureCode | null = null): Error {
  const { host, port } = parseTarget(conninfo);
  const hint =
    'Give this node another name with --name. pgkeeper del-node or del-replica removes one that is gone.';
  return new CommandFailure(
    exitCodes.refused,
    `the name ${name} belongs to the node at ${host}:${port}`,
    [hint],
    code,
  );
}

function notHere(host: string): Error {
  return refused(`${host} is not an address of this host, so the other nodes could not reach it there`, [
    'Give the right one with --host. "ip address" lists the addresses.',
  ]);
}

/** The name under which the standby streams now. */
function streamingName({ entries }: CloneTarget): string {
  const name = keywordOf(lastValue(entries, 'primary_conninfo') ?? '', 'application_name');
  return name || lastValue(entries, 'cluster_name') || 'walreceiver';
}

function refuseUnfitStandby(
  { name }: JoinOptions,
  target: CloneTarget,
  source: JoinSource,
  isRegistered: boolean,
): void {
  const ownName = lastValue(target.entries, 'pg_keeper.node_name');
  if (
    ownName !== undefined &&
    ownName !== name &&
    [...source.nodes, ...source.replicas].some((node) => node.name === ownName) &&
    isRunning(target.dataDirectory)
  )
    throw refused(`this server is already the node ${ownName}, or a copy of it`, [
      'If it is a copy, remove pg_keeper.node_name from its configuration first.',
    ]);
  if (!isStandby(target.dataDirectory) && !(isRegistered && isRunning(target.dataDirectory)))
    throw refused(`${target.dataDirectory} holds a server of this cluster that is no standby`, [
      'pgkeeper rejoin brings a former master back. To replace it by a copy, stop it and add --force.',
    ]);
  const parsed = parseStandbyNames(source.standbyNames);
  const lists = (one: string): boolean =>
    parsed.kind === 'parsed' && parsed.value.names.some((listed) => isSameName(listed, one));
  const present = streamingName(target);
  if (lists(present) && !lists(name) && !lists('*') && !source.nodes.some((node) => node.name === present))
    throw refused(
      `commits on the master wait for this standby under the name ${present}, and could hang if it were renamed`,
      [`Use --name ${present}, or add ${name} to synchronous_standby_names on the master first.`],
    );
}

/** A standby that is adopted streams from one of `addresses`, or from where this session comes. */
async function refuseTakenName(
  name: string,
  { session }: JoinSource,
  copies: boolean,
  addresses: readonly string[],
): Promise<void> {
  const sql = `select from pg_stat_replication where application_name = $1
    and ($2 or client_addr is distinct from inet_client_addr() and client_addr is not null and not client_addr << '127/8'
      and client_addr <> all($3::inet[]))`;
  if ((await session.client.query(sql, [name, copies, addresses])).rows.length > 0)
    throw refused(`another standby streams as ${name} already`, ['Give this node another name with --name.']);
}

/** An address of this host, the conninfo that leads there, and the flag that gives it. */
interface Endpoint {
  readonly conninfo: string;
  readonly address: string;
  readonly flag: string;
}

/** Asks every running node to connect to this one. A stand-in listens there if the server does not yet. */
async function refuseUnreachable(
  source: JoinSource,
  { conninfo, address, flag }: Endpoint,
  isListening: boolean,
): Promise<void> {
  const { host, port } = parseTarget(conninfo);
  const standIn = isListening ? null : await StandIn.at((await isOwnAddress(address)) ? address : '*', port);
  if (!isListening && standIn === null) throw portInUse(address, port);
  try {
    for (const node of source.nodes) {
      const session = await connect(
        withKeywords(withPassword(node.conninfo, source.password), { connect_timeout: '3' }),
      ).catch(() => null);
      if (session === null) continue;
      let failure = '';
      // A server that refuses the login has been reached too.
      const attempt = (): Promise<boolean> =>
        session.client
          .query<{ silence: string | null }>(
            `select case when not answer ? 'refused' then answer ->> 'failure' end as silence
             from pgkeeper.ask($1, 'select 1::text', 3000) answer`,
            [withKeywords(conninfo, { connect_timeout: '3' })],
          )
          .then(
            ({ rows }) => {
              const silence = rows[0]?.silence ?? null;
              if (silence !== null) failure = `: ${oneLine(silence)}`;
              return silence === null;
            },
            () => true,
          );
      const isReached = await (standIn?.isReachedBy(attempt) ?? attempt());
      await session.client.end();
      if (!isReached)
        throw refused(`${node.name} cannot connect to this host at ${host}:${port}${failure}`, [
          `The other nodes must reach this address and port. To give another address: ${flag}.`,
        ]);
    }
  } finally {
    await standIn?.close();
  }
}

function passfileOf({ master, password }: JoinSource, owner: ServerOwner): string | null {
  if (password === undefined || keywordOf(master.conninfo, 'password') !== undefined) return null;
  return keywordOf(master.conninfo, 'passfile') ?? join(owner.home, '.pgpass');
}

type Situation = Pick<PreparedJoin, 'source' | 'origin' | 'target' | 'copies' | 'owner'>;

/** The configuration of this host that stays in force. */
function keptEntries({ copies, target }: Situation): readonly FileEntry[] {
  if (!copies) return target.entries;
  return target.configFile === null
    ? []
    : target.entries.filter(({ path }) => basename(path) !== setFileName);
}

/** The copy brings the master's postgresql.conf, unless that is a link, and this host has no other one. */
const bringsConfiguration = ({ copies, origin, target }: Situation): boolean =>
  copies && target.configFile === null && origin.configInside !== false;

function gateOf(situation: Situation, binDirectory: string, settings: SettingValues): GatePlan {
  const { source, target } = situation;
  const master = source.settings.map(({ name, value, file }) => ({ name, value, path: file }));
  const own = keptEntries(situation);
  // Every node gets the values of `pgkeeper set`.
  const ofCluster = master.filter(({ path }) => basename(path) === setFileName);
  const lines = bringsConfiguration(situation) ? master : [...own, ...ofCluster];
  return planGate({ dataDirectory: target.dataDirectory, binDirectory }, lines, settings);
}

function takenSettings(situation: Situation, isNew: boolean): SettingValues {
  const { source, origin, copies } = situation;
  const shared = sharedSettings(source.settings);
  if (!copies) return { ...neededByWorkers(shared), ...(isNew ? protectingSettings(shared) : {}) };
  const [master, own] = [lastValues(source.settings), keptEntries(situation)];
  return { ...shared, ...raisedLimits(origin.limits, (limit) => master[limit] ?? lastValue(own, limit)) };
}

/** A file that lies in the master's data directory keeps its place. */
function ruleFilesOfCopy(situation: Situation, configFile: string): RuleFiles {
  const { source, target } = situation;
  const pathOf = (name: keyof RuleFiles, usual: string): string => {
    const copied =
      target.configFile === null ? pathWithin(source.paths.data_directory, source.paths[name]) : null;
    return resolve(configFile, '..', copied ?? lastValue(keptEntries(situation), name) ?? usual);
  };
  return { hba_file: pathOf('hba_file', 'pg_hba.conf'), ident_file: pathOf('ident_file', 'pg_ident.conf') };
}

async function planRules({ source, target, copies, owner }: Situation, here: RuleFiles): Promise<FilePlan> {
  const master = await readMasterAccess(source);
  const isUsable = (path: string): boolean =>
    !(copies && pathWithin(target.dataDirectory, path) !== null) && succeedsAs(owner, 'test', ['-r', path]);
  const placed = placeRules(master.contents, source.paths, here, isUsable);
  const {
    contents,
    notes,
    lostLines = [],
  } = copies && target.configFile === null
    ? placed
    : withLostEntries(withOwnLines(placed, here.hba_file, copies ? null : source.role), here.hba_file);
  return { contents, lostLines, notes: [...master.notes, ...notes] };
}
