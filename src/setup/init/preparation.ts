/** `pgkeeper init`: checks everything and decides everything, before the first change. */

import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { refuseUnknownVersion } from '../../cluster/requests/known-version.js';
import { formatConninfo, keywordOf } from '../../core/formats/conninfo.js';
import { demands, withDemand } from '../../core/formats/login-demands.js';
import { isKnownMajor } from '../../core/formats/postgres-versions.js';
import { parseStandbyNames } from '../../core/formats/standby-names.js';
import {
  acceptsAtAll,
  addressOfHost,
  checkedNetwork,
  defaultHost,
  defaultNetwork,
  isInNetwork,
  isOwnAddress,
  listenAddressesFor,
  replicationAddresses,
  StandIn,
} from '../../host/machine/address.js';
import { missingDblink, refuseMissingDblink } from '../../host/machine/contrib.js';
import { finishNewServer, isVacant, type NewServerOptions } from '../../host/machine/new-server.js';
import { refuseOtherManagers } from '../../host/machine/one-manager.js';
import {
  type NodeRequest,
  nodeRequestOf,
  type SettingValues,
  type SetupOptions,
} from '../../host/machine/options.js';
import { ownerFor, refuseUnusableFolder, type ServerOwner } from '../../host/machine/owner.js';
import { refuseUnusablePassfile } from '../../host/machine/passfile-path.js';
import {
  givenPassword,
  newPassfile,
  storedPassword,
  validateNewPassword,
  workerRole,
} from '../../host/machine/password.js';
import type { Step } from '../../host/machine/plan.js';
import {
  betterDefaults,
  failoverTimeUnless,
  refuseBadSettings,
  replicationLimits,
  settingsInBlock,
  socketFolder,
  tokenUnless,
  weeklyLog,
  workerConninfo,
} from '../../host/machine/server-settings.js';
import { type Login, withSuperuser } from '../../host/machine/superuser.js';
import { isUnused } from '../../host/machine/unused-server.js';
import { portInUse } from '../../host/machine/used-port.js';
import { managersSlot, readInheritance } from '../../host/node/former-manager.js';
import { type GatePlan, planGate } from '../../host/node/gate-setting.js';
import {
  directoryAt,
  hbaFileOf,
  isRunning,
  isStandby,
  type LocalServer,
} from '../../host/node/local-server.js';
import { planServices } from '../../host/units/services.js';
import { generatePassword } from '../../postgres/client/new-password.js';
import { foreignRowsText } from '../../postgres/registry/foreign-rows.js';
import { servesPools } from '../../postgres/upkeep/pool-module.js';
import { withRightsOf } from '../../process/change-user.js';
import { type DataDirectory, resolveDataPath } from '../../process/data-directory.js';
import { readDataMajor } from '../../process/data-version.js';
import { findPostgres } from '../../process/find-postgres.js';
import { loadsGate, preloadSetting } from '../../process/gate-library.js';
import { knownNodes } from '../../process/known-nodes.js';
import { lastBinDirectory } from '../../process/start-configuration.js';
import { installationsOfUnits } from '../../process/systemd/starting-units.js';
import { standbyNames } from '../../settings/cluster/names.js';
import { isOn } from '../../settings/cluster/needs.js';
import { riskWarnings } from '../../settings/cluster/risks.js';
import { maskRuleError } from '../../settings/hba/secrets.js';
import { refused, wrongUsage } from '../../terminal/exit-codes.js';
import { isSupervised } from '../../terminal/supervisor.js';
import { messageOf } from '../../text/error-text.js';
import { checksumsSetting, mayEnableChecksums } from './checksums.js';
import { lackingSettings, type MasterFacts, readMasterFacts, replacementNotes } from './facts.js';
import { memorySteps, noSizing, planMemory } from './memory.js';
import { queryStatisticsUnless } from './query-statistics.js';
import {
  commandLineOf,
  type InitValidation,
  refuseFailingStart,
  refuseHarmfulValues,
  refuseUnrepeatableStart,
  valuesWith,
} from './validate.js';

export interface InitOptions extends SetupOptions {
  readonly network?: readonly string[];
  readonly cluster?: string;
  readonly async?: boolean;
  readonly pooler?: boolean;
  readonly passfile?: string;
  readonly username?: string;
  readonly dbname: string;
  readonly newServer?: NewServerOptions;
}

export interface PreparedInit extends ServerPart {
  readonly server: LocalServer;
  readonly login: Login;
  /** Null if the server is yet to be made. */
  readonly directory: DataDirectory | null;
  readonly hbaFile: string;
  readonly hasTls: boolean;
  readonly trial: InitValidation;
  readonly gateAdvice: readonly string[];
  readonly isGatePending: boolean;
  readonly forPools: GatePlan['forPools'];
  readonly networks: readonly string[];
  readonly passfile: string;
  readonly password: string;
  /** How the other nodes reach this one. */
  readonly conninfo: string;
  /** The settings that are removed from the server's other lines. */
  readonly staleSettings: readonly string[];
  readonly memorySteps: readonly Step[];
}

/** What depends on whether the server is new, stopped or running. */
interface ServerPart {
  readonly port: number;
  readonly settings: SettingValues;
  /** The settings for which a running server must be restarted. */
  readonly restartFor: readonly string[];
  readonly wantsAutoSync: boolean;
  readonly notes: readonly string[];
}

export interface ServerLocation {
  readonly host: string;
  /** The address of `host`, and that of --replication-host. */
  readonly addresses: readonly string[];
  readonly networks: readonly string[];
}

export const autoSync = 'pg_keeper.auto_sync';

/** What suits a worker under systemd, apart from the `named` settings. */
export function serviceDefaults({ service }: InitOptions, named: readonly string[]): SettingValues {
  return service && !named.includes('pg_keeper.log_format') ? { 'pg_keeper.log_format': 'text' } : {};
}

export function settingsOfFlags(options: InitOptions): SettingValues {
  return {
    ...(options.cluster === undefined ? {} : { 'pg_keeper.cluster_name': options.cluster }),
    ...(options.async === true ? { [autoSync]: 'off' } : {}),
  };
}

/** How the other nodes reach the first one. The role's password and rules are ours, so the server can meet the demand. */
export function firstConninfo(
  place: { readonly host: string; readonly port: number; readonly dbname: string; readonly passfile: string },
  hasTls: boolean,
): string {
  const { host, port, dbname, passfile } = place;
  const keywords = { host, port: String(port), dbname, user: workerRole, passfile };
  const conninfo = formatConninfo(
    new Map(Object.entries({ ...keywords, ...(hasTls ? { sslmode: 'require' } : {}) })),
  );
  return withDemand(conninfo, hasTls ? demands.binding : demands.scram);
}

export async function refuseUsedPort(listenAddresses: string, port: number): Promise<void> {
  for (const one of listenAddresses.split(',')) {
    const standIn = await StandIn.at(one, port);
    if (standIn === null) throw portInUse(one, port);
    await standIn.close();
  }
}

export async function prepareInit(options: InitOptions): Promise<PreparedInit> {
  const request = nodeRequestOf(options);
  const dataDirectory = resolveDataPath(resolve(options.dataDirectory));
  const owner = ownerFor(dataDirectory);
  refuseUnusableFolder(owner, dataDirectory, 'Give another directory with -D.');
  const managerNotes = await refuseOtherManagers(dataDirectory, options);
  withRightsOf(owner, () => finishNewServer(dataDirectory));
  const directory = existingServer(options, dataDirectory);
  const earlier = (directory === null ? null : settingsInBlock(directory.configFile)) ?? {};
  const login = {
    owner,
    username: options.username,
    dbname: options.dbname,
    fallback: options.replacesPatroni?.superuser,
  };
  const facts =
    directory !== null && isRunning(dataDirectory)
      ? await withSuperuser(directory, login, ({ client }) => readMasterFacts(client))
      : null;
  if (facts !== null) refuseUnfitMaster(facts, options, earlier);
  if (facts !== null && directory !== null) refuseUnrepeatableStart(directory, facts);
  const place = await locateServer(options, facts);
  const binDirectory = programsOf(
    options.binDirectory ?? lastBinDirectory(dataDirectory) ?? programsOfUnit(dataDirectory),
  );
  if (facts?.hasDblink === false) throw missingDblink(binDirectory);
  if (facts === null) refuseMissingDblink(binDirectory);
  const part =
    facts === null
      ? await newServerPart(options, request, place, owner, earlier)
      : await runningPart(options, request, place, facts, dataDirectory);
  const isAdopted = directory !== null && facts?.nodes.length === 0;
  const inherited = isAdopted ? await readInheritance(directory, login, options) : null;
  const { passfile, password } = await secretOf(options, owner, dataDirectory, earlier, facts);
  const named = [
    ...(directory?.contents.entries ?? []).map(({ name }) => name),
    ...Object.keys(request.settings),
  ];
  // In a container, the image and its first-start scripts choose the libraries.
  const isNewCluster =
    !isSupervised() &&
    (directory === null || (isAdopted && options.restart === true && (await isUnused(directory, owner))));
  const given = { ...(isNewCluster ? queryStatisticsUnless(named, binDirectory) : {}), ...request.settings };
  const gate = planGate({ dataDirectory, binDirectory }, directory?.contents.entries ?? [], given);
  const isGatePending =
    gate.loads && facts !== null && !loadsGate(facts.settings[preloadSetting]?.setting ?? '');
  // With further nodes, that takes `pgkeeper restart`.
  const restartsForPool =
    options.pooler === true && facts !== null && facts.nodes.length < 2 && !servesPools(facts.moduleVersion);
  const restarts = part.restartFor.length > 0 || options.restart === true || restartsForPool;
  const enablesChecksums =
    isAdopted &&
    restarts &&
    options.replacesPatroni === undefined &&
    facts?.settings[checksumsSetting]?.setting === 'off' &&
    (await mayEnableChecksums(directory, login, binDirectory));
  const memory =
    options.pooler === true && options.replacesPatroni === undefined
      ? await planMemory({ dataDirectory, directory, owner, facts }, request.settings)
      : noSizing;
  const resized = facts !== null && 'shared_buffers' in memory.sizes ? ['shared_buffers'] : [];
  const restartFor = [
    ...new Set([
      ...part.restartFor,
      ...((isGatePending && restarts) || restartsForPool ? [preloadSetting] : []),
    ]),
    ...(restarts ? resized : []),
    ...(enablesChecksums ? [checksumsSetting] : []),
  ];
  const settings = {
    // T must stay the same on all nodes of an existing cluster.
    ...((facts?.nodes.length ?? 0) > 0 ? {} : failoverTimeUnless(named)),
    // The scrapers of an existing cluster, also of one under Patroni, have no token yet.
    ...((facts?.nodes.length ?? 0) > 0 || options.replacesPatroni !== undefined ? {} : tokenUnless(named)),
    ...serviceDefaults(options, named),
    ...(part.wantsAutoSync && !named.includes(autoSync) ? { [autoSync]: 'on' } : {}),
    ...inherited?.settings,
    ...earlier,
    ...part.settings,
    ...settingsOfFlags(options),
    ...given,
    ...gate.settings,
    'pg_keeper.node_name': options.name,
    'pg_keeper.conninfo': workerConninfo(workerRole, options.dbname, passfile),
  };
  await refuseBadSettings(settings, owner, binDirectory);
  const configFile = directory?.configFile ?? join(dataDirectory, 'postgresql.conf');
  const files = { dataDirectory, configFile, binDirectory };
  const services = options.service ? await planServices(files, owner, options) : null;
  const commandLine = commandLineOf(dataDirectory, facts);
  const next = valuesWith(directory, settings, commandLine);
  const hasTls = isOn(next, 'ssl');
  const conninfo = firstConninfo(
    { host: place.host, port: part.port, dbname: options.dbname, passfile },
    hasTls,
  );
  const trial = { owner, binDirectory, given: request.settings, next, conninfo };
  const starts = facts === null || restartFor.length > 0;
  const context = { facts, commandLine, addresses: place.addresses, starts };
  await refuseHarmfulValues(trial, context);
  const registered = facts?.nodes.find(({ name }) => name === options.name)?.conninfo;
  const faults =
    directory === null ? [] : await refuseFailingStart(trial, dataDirectory, context, registered);
  const ownHba = directory === null ? join(dataDirectory, 'pg_hba.conf') : hbaFileOf(directory);
  const server = { dataDirectory, binDirectory, services, timeoutMs: request.timeoutMs };
  return {
    ...part,
    restartFor,
    notes: [
      ...managerNotes,
      ...(inherited?.notes ?? []),
      ...part.notes,
      ...memory.notes,
      ...(restarts ? [] : resized.map(pendingNote)),
      ...faults,
      ...(facts?.foreignRows ? [foreignRowsText(facts.foreignRows)] : []),
      ...riskWarnings(request.settings),
      ...(services?.notes ?? []),
      ...gate.notes,
    ],
    settings,
    server,
    login,
    directory,
    hbaFile: facts?.settings['hba_file']?.setting ?? ownHba,
    hasTls,
    trial,
    gateAdvice: gate.advice,
    isGatePending: isGatePending && !restarts,
    forPools: gate.forPools,
    networks: place.networks,
    passfile,
    password,
    conninfo,
    memorySteps: memorySteps(memory.sizes, configFile, dataDirectory),
    // A promoted standby still has these. As a standby again, it would use a login and a slot that no node knows.
    staleSettings: isAdopted
      ? ['primary_conninfo', 'primary_slot_name', ...(standbyNames in settings ? [standbyNames] : [])]
      : [],
  };
}

/** Null for an empty directory. A stopped server is accepted only if an earlier `init` made it. */
function existingServer(options: InitOptions, dataDirectory: string): DataDirectory | null {
  if (isVacant(dataDirectory)) {
    if (dataDirectory === resolve(options.dataDirectory)) return null;
    throw refused(`${options.dataDirectory} names the empty data directory ${dataDirectory}`, [
      'Create and start that server first, or give an empty directory with -D.',
    ]);
  }
  if (!existsSync(join(dataDirectory, 'PG_VERSION')))
    throw refused(`${dataDirectory} is not empty, and is not a PostgreSQL data directory`, [
      'Give an empty or new directory with -D, or that of the running master.',
    ]);
  refuseUnknownVersion(`${dataDirectory} holds data of`, readDataMajor(dataDirectory));
  const directory = directoryAt(options.dataDirectory);
  if (isStandby(dataDirectory)) throw notMaster();
  const isOurs = settingsInBlock(directory.configFile)?.['pg_keeper.node_name'] === options.name;
  if (isRunning(dataDirectory) || (isOurs && knownNodes(dataDirectory).length < 2)) return directory;
  throw refused(`${dataDirectory} is not empty: it holds a server that does not run`, [
    'To adopt it, start it first, and be sure that no other server is master. Otherwise give an empty directory.',
  ]);
}

function notMaster(): Error {
  return refused('this server is a standby', [
    'Run pgkeeper init on the master, and then pgkeeper join here.',
  ]);
}

function refuseUnfitMaster(facts: MasterFacts, { name }: InitOptions, earlier: SettingValues): void {
  if (facts.isStandby) throw notMaster();
  if (facts.fileMistake !== null)
    throw refused(maskRuleError(facts.fileMistake), ['Correct that line first.']);
  if (facts.schema.kind === 'foreign')
    throw refused(facts.schema.detail, [
      'If pg_keeper 1.0 or 2.0 made it, see docs/from-pg-keeper.md. Otherwise give another database with -d.',
    ]);
  const names = facts.nodes.map((node) => node.name);
  if (names.length > 0 && !(names.includes(name) && earlier['pg_keeper.node_name'] === name))
    throw refused(`this server already has a registry, with the nodes ${names.join(', ')}`, [
      facts.isRegistryForeign === true
        ? 'They are the nodes of another cluster, as after the restore of a dump. Remove them first: DELETE FROM pgkeeper.node_info;'
        : 'Add further hosts with pgkeeper join. To start again, run pgkeeper uninstall first.',
    ]);
}

export async function locateServer(options: InitOptions, facts: MasterFacts | null): Promise<ServerLocation> {
  const given = (options.network ?? []).flatMap((text) => text.split(',')).map(checkedNetwork);
  const registered = facts?.nodes.find(({ name }) => name === options.name)?.conninfo;
  const known = registered === undefined ? undefined : keywordOf(registered, 'host');
  if (known !== undefined && options.host !== undefined && options.host !== known)
    throw refused(`${options.name} is already registered at ${known}`, ['Leave out --host.']);
  const host = options.host ?? known ?? defaultHost(given);
  const address = await addressOfHost(host);
  if (options.forwarded !== true && !(await isOwnAddress(address)))
    throw refused(`${host} is not an address of this host, so the other nodes could not reach it there`, [
      'Correct --host. "ip address" lists the addresses.',
    ]);
  if (given.length > 0 && !given.some((network) => isInNetwork(address, network)))
    throw wrongUsage(`the address ${address} is not in the network ${given.join(', ')}`, [
      'Correct --host or --network.',
    ]);
  const addresses = [address, ...(await replicationAddresses(options.replicationHost))];
  const uncovered = addresses.filter((one) => !given.some((network) => isInNetwork(one, network)));
  return { host, addresses, networks: [...new Set([...given, ...uncovered.map(defaultNetwork)])] };
}

/** With two versions on a host, /var/lib/pgsql/15/data gets version 15, which its unit can start. */
export function programsOfUnit(dataDirectory: string): string | undefined {
  return installationsOfUnits(dataDirectory).find(({ major }) => isKnownMajor(major))?.binDirectory;
}

export function programsOf(given: string | undefined): string {
  try {
    return findPostgres(given ?? null, '--bin-directory').binDirectory;
  } catch (error) {
    throw refused(messageOf(error));
  }
}

async function newServerPart(
  options: InitOptions,
  request: NodeRequest,
  { addresses }: ServerLocation,
  owner: ServerOwner,
  earlier: SettingValues,
): Promise<ServerPart> {
  if (options.dbname !== 'postgres') throw wrongUsage('-d: a new server has only the database postgres');
  const port = request.port ?? Number(earlier['port'] ?? 5432);
  const listen = listenAddressesFor(addresses);
  await refuseUsedPort(listen, port);
  const settings = {
    ...betterDefaults(resolveDataPath(resolve(options.dataDirectory))),
    ...replicationLimits,
    ...weeklyLog,
    ...earlier,
    listen_addresses: listen,
    port: String(port),
    unix_socket_directories: socketFolder(owner, resolve(options.dataDirectory), options.name, port),
  };
  return { port, settings, wantsAutoSync: true, restartFor: [], notes: [] };
}

async function runningPart(
  options: InitOptions,
  request: NodeRequest,
  { addresses }: ServerLocation,
  facts: MasterFacts,
  dataDirectory: string,
): Promise<ServerPart> {
  const current = (name: string): string => facts.settings[name]?.setting ?? '';
  const port = Number(current('port'));
  if (request.port !== null && request.port !== port)
    throw wrongUsage(`--port ${request.port}: this server runs on port ${port}`, ['Leave out --port.']);
  const { wanted, ...lacking } = lackingSettings(facts, betterDefaults(dataDirectory));
  const needed: Record<string, string> = { ...lacking.needed };
  if (!(await acceptsAtAll(addresses, port))) {
    const listen = listenAddressesFor(addresses);
    needed['listen_addresses'] =
      listen === '*'
        ? listen
        : [...new Set([...current('listen_addresses').split(','), ...addresses])].filter(Boolean).join(',');
  }
  const needsRestart = (name: string): boolean => facts.settings[name]?.context === 'postmaster';
  const fixed = Object.keys({ ...needed, ...wanted }).filter(
    (name) => name !== 'wal_log_hints' && facts.settings[name]?.source === 'command line',
  );
  const required = Object.keys(needed).filter(needsRestart);
  if (options.replacesPatroni !== undefined && required.length > 0)
    throw refused(`${required.join(', ')} must change, which needs a restart; nothing was changed`, [
      `Give Patroni ${required.map((name) => `${name} = ${needed[name]}`).join(', ')}, and run patronictl restart.`,
    ]);
  if (fixed.length > 0)
    throw refused(`${fixed.join(', ')} must change, but the server's command line sets that`, [
      'Start the server without that option first.',
    ]);
  const optional = Object.keys({ ...wanted, ...request.settings }).filter(needsRestart);
  const restartFor = required.length > 0 || options.restart === true ? [...required, ...optional] : [];
  const notes = restartFor.length > 0 ? [] : optional.map(pendingNote);
  const settings = Object.fromEntries(
    Object.entries({ ...wanted, ...needed }).filter(([name]) => !Object.hasOwn(request.settings, name)),
  );
  notes.push(...replacementNotes(facts, settings));
  const names = current(standbyNames);
  const keepsNames = names !== '' && facts.nodes.length === 0;
  const renamed = keepsNames && !(standbyNames in request.settings) ? withoutGeneratedNames(names) : null;
  if (renamed !== null) {
    settings[standbyNames] = renamed;
    notes.push(
      `${standbyNames} changes from '${names}' to '${renamed}', so that the standbys can have any name`,
    );
  } else if (keepsNames && !(standbyNames in request.settings))
    notes.push(`synchronous_standby_names stays '${names}': give the standbys these names when they join`);
  if (
    names === '' &&
    options.async !== true &&
    facts.settings['synchronous_standby_names']?.source === 'configuration file'
  )
    notes.push(
      "synchronous replication stays off while the configuration has synchronous_standby_names = ''; remove that line",
    );
  const leftSlots = facts.slots.filter(({ name, active }) => !active && managersSlot.test(name));
  if (leftSlots.length > 0)
    notes.push(
      `no standby uses the former manager's slots ${leftSlots.map(({ name }) => name).join(', ')}; drop those whose node is gone, with pg_drop_replication_slot()`,
    );
  const limit = 'max_slot_wal_keep_size';
  if (current(limit) === '-1' && facts.slots.length > 0 && !(limit in settings || limit in request.settings))
    notes.push(
      'this server has replication slots, so max_slot_wal_keep_size stays unlimited; an unused slot can fill the disk',
    );
  const hasFiles = ['ssl_cert_file', 'ssl_key_file'].every((name) =>
    existsSync(resolve(dataDirectory, current(name))),
  );
  if (
    current('ssl') === 'off' &&
    hasFiles &&
    request.settings['ssl'] === undefined &&
    facts.nodes.length === 0
  )
    notes.push('ssl stays off, so the nodes connect without TLS; to use the certificate, add --set ssl=on');
  return { port, settings, wantsAutoSync: !keepsNames && facts.nodes.length === 0, restartFor, notes };
}

/** Null unless pg_auto_failover has written the list, with names of its own. */
function withoutGeneratedNames(list: string): string | null {
  const parsed = parseStandbyNames(list);
  const isGenerated = parsed.kind === 'parsed' && parsed.value.names.every((name) => managersSlot.test(name));
  return isGenerated ? `ANY ${parsed.value.needed} (*)` : null;
}

function pendingNote(name: string): string {
  return `${name} takes effect at the next restart; once the standbys have joined, run pgkeeper restart --pending`;
}

async function secretOf(
  options: InitOptions,
  owner: ServerOwner,
  dataDirectory: string,
  earlier: SettingValues,
  facts: MasterFacts | null,
): Promise<{ readonly passfile: string; readonly password: string }> {
  const passfile =
    keywordOf(earlier['pg_keeper.conninfo'] ?? '', 'passfile') ??
    (options.passfile === undefined ? newPassfile(owner, dataDirectory) : resolve(options.passfile));
  refuseUnusablePassfile(
    owner,
    passfile,
    [options.passfile, options.passwordFile],
    'Give another place for the password with --passfile.',
  );
  const [given, stored] = [
    await givenPassword(options, workerRole),
    storedPassword(owner, passfile, workerRole),
  ];
  if (given !== null && stored !== undefined && given !== stored && (facts?.nodes.length ?? 0) > 1)
    throw refused(`the given password is not the one in ${passfile}, which the other nodes use too`, [
      'Leave it out. docs/change-password.md says how to change the password.',
    ]);
  // A standby may stream with the present password.
  if (given === null && stored === undefined && facts?.roleHasPassword === true)
    throw refused(`the role ${workerRole} exists, and has a password`, [
      'Give that password, or a new one, with --password-file or -W.',
    ]);
  return { passfile, password: validateNewPassword(given ?? stored ?? generatePassword()) };
}
