/** Decides what `proxy-config --install` must do, and makes every check that it can make beforehand. It changes nothing. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { settingOn, withSession } from '../../../cluster/connection/session.js';
import { nodesWithoutPoolModule } from '../../../cluster/polls/pool-safety.js';
import { formatHostPort } from '../../../core/formats/conninfo.js';
import { isRoot } from '../../../host/machine/owner.js';
import { type Account, lookUpAccount } from '../../../process/accounts.js';
import { openFileLimitOf } from '../../../process/open-files.js';
import { readFileOrEmpty } from '../../../process/read-file-or-empty.js';
import {
  haproxyService,
  installedProxyFolder,
  type ManagedStart,
  type ProxyService,
  poolService,
  proxyDropIn,
  proxyMark,
} from '../../../process/systemd/proxy-units.js';
import { formatHostSetup, hostSetupSetting, parseHostSetup } from '../../../settings/host-setup.js';
import { refused } from '../../../terminal/exit-codes.js';
import type { Endpoint } from '../../files/haproxy-cfg.js';
import { controlSocket, savedFileName, workerFiles } from '../../files/managed.js';
import { passwordInUserlist } from '../../files/pgbouncer-ini.js';
import { consoleAt } from '../changes.js';
import type { ClusterAccess } from '../cluster-access.js';
import { type FilePlan, type FileWrite, hashOf, planFiles, usualPoolUser } from '../files.js';
import { type Inspection, inspectCluster, registeredCluster } from '../inspect.js';
import { refuseLendingCluster } from '../lending.js';
import { findManager, type Manager } from '../managed/manager.js';
import { withIncluded } from '../managed/worker-files.js';
import { consoleOf, registeredPools } from '../needs.js';
import { folderOf, type ProxyOptions, type ProxyRequest, requestOf } from '../options.js';
import { refuseNodesWithoutModule } from '../pool-module.js';
import { formatSaved, readSaved, type Saved, withGiven } from '../saved-options.js';
import { configWrite, dropInWrite, haproxyPointer, hashesIn, isInPlace } from './host-files.js';
import { chooseBind, listenAddressOf, ownNodeAddress, ownNodeNames } from './own-address.js';
import { findOtherPools, type OtherPools } from './registration.js';
import { consoleLogin, inspectPool, type RunningPool, reachableHost } from './running-pool.js';
import { refuseConfinedHaproxy } from './selinux.js';
import { type Action, actionFor } from './services.js';
import {
  directClientsOf,
  readUnit,
  refuseActiveSocket,
  refuseOtherConfig,
  refuseUsedPort,
  runsManaged,
  type Unit,
  withoutInstall,
} from './units.js';
import { isValidFor, validateHaproxy, validatePool } from './validate.js';
import { findMasterLogin, type MasterLogin, refuseUnseenMaster } from './verify.js';

export interface Program {
  readonly unit: Unit;
  readonly action: Action;
  /** Where it is to listen. */
  readonly places: readonly Endpoint[];
  /** Its configuration and its drop-in. */
  readonly writes: readonly FileWrite[];
  /** Of all the files that it reads. */
  readonly hash: string;
}

export interface PoolProgram extends Program {
  readonly running: RunningPool | null;
  readonly ini: string;
  /** Its console with the password, once it has the new files. */
  readonly login: string;
  readonly user: Account;
  /** The files that it must be able to open. */
  readonly openFiles: number;
  /** It goes on running, and may open fewer now. */
  readonly hasFewFiles: boolean;
}

export interface Prepared {
  readonly request: ProxyRequest;
  readonly found: Inspection;
  readonly files: FilePlan;
  readonly master: MasterLogin;
  /** The IP address of the listeners. */
  readonly host: string;
  readonly haproxy: Program;
  /** The connections to HAProxy's ports, apart from the pool's. A restart ends them. */
  readonly directClients: number;
  /** Null for manual proxies. */
  readonly manager: Manager | null;
  /** The value of pg_keeper.host_setup that the cluster's first pool needs. Null if it stays. */
  readonly newHostSetup: string | null;
  readonly pool: PoolProgram | null;
  readonly otherPools: OtherPools;
  /** The files that are not in place yet, in the order of writing. */
  readonly writes: readonly FileWrite[];
  /** Records that the programs have passed their test with these files. */
  readonly record: FileWrite;
  readonly warnings: readonly string[];
}

interface Cluster extends Pick<Prepared, 'request' | 'found' | 'master' | 'host' | 'newHostSetup'> {
  readonly saved: Saved;
  readonly followsNode: boolean;
  /** The nodes on this host. Null unless pg_keeper.host_setup asks for managed proxies, or is about to. */
  readonly managingNodes: readonly string[] | null;
}

interface Context extends Cluster {
  readonly files: FilePlan;
  readonly ownHashes: readonly string[];
  readonly manager: Manager | null;
  readonly start: ManagedStart | null;
}

export async function prepare(
  given: ProxyOptions,
  isGiven: (name: string) => boolean,
  access: ClusterAccess,
  mayChangeHostSetup: boolean,
): Promise<Prepared> {
  const installedFolder = installedProxyFolder();
  const options = { ...given, out: given.out ?? installedFolder };
  const before = readSaved(folderOf(options));
  const merged = withGiven(before, options, isGiven);
  const { poolPort, folder } = requestOf({ ...options, ...merged.options });
  if (!isRoot()) throw refused('only root can install the services', ['Run this with sudo.', withoutInstall]);
  const haproxyUnit = await readUnit(haproxyService);
  const poolUnit = poolPort === null ? null : await readUnit(poolService);

  const cluster = await access.asLogin(() =>
    withSession(access.conninfo, async (session): Promise<Cluster> => {
      const poll = await registeredCluster(session);
      if (poolPort !== null) refuseNodesWithoutModule(nodesWithoutPoolModule(poll));
      const own = await ownNodeAddress(poll);
      const bind = chooseBind(isGiven('bind') ? options.bind : undefined, before, own);
      const saved = { ...merged, options: { ...merged.options, bind } };
      const request = requestOf({ ...options, ...saved.options });
      const host = await listenAddressOf(request.bind, own);
      const master = await findMasterLogin(session, poll);
      const found = await inspectCluster(session, poll, request);
      await refuseLendingCluster(session, poll, found.facts.sources);
      const setup = await settingOn(session, hostSetupSetting);
      const { parts } = parseHostSetup(setup);
      const isFirstPool = poolPort !== null && registeredPools(found).length === 0 && !parts.includes('pool');
      // `off` is the operator's choice of manual proxies.
      const addsPool = mayChangeHostSetup && isFirstPool && !/\boff\b/i.test(setup);
      const newHostSetup = addsPool ? formatHostSetup(['pool', ...parts]) : null;
      const managingNodes = addsPool || parts.includes('pool') ? await ownNodeNames(poll) : null;
      return { request, found, master, host, saved, followsNode: bind === own, managingNodes, newHostSetup };
    }),
  );
  const { request, found, master, host, followsNode } = cluster;
  const { pools = [], loaded = {} } = before.installation ?? {};
  const user = lookUpAccount(poolUnit?.user ?? '') ?? usualPoolUser();
  const managedBy = (one: Manager | null) =>
    one && { managedBy: one.dataDirectory, haproxyProgram: haproxyUnit.program };
  const filesFor = (one: Manager | null): FilePlan =>
    planFiles(
      request,
      found,
      { ...cluster.saved, installation: { followsNode, pools, loaded, ...managedBy(one) } },
      user,
    );
  const { manager, whyManual } = await chooseManager(cluster, haproxyUnit, poolUnit, filesFor);
  const files = filesFor(manager);
  const start = manager && { program: haproxyUnit.program, configFile: workerFiles.haproxy, controlSocket };
  const ownHashes = [before, readSaved(installedFolder)].flatMap(hashesIn);
  const context = { ...cluster, files, ownHashes, manager, start };
  const haproxy = await prepareHaproxy(haproxyUnit, context);
  const pool = poolUnit && (await preparePool(poolUnit, context));
  const programs = pool === null ? [haproxy] : [haproxy, pool];

  const poolConsole = consoleOf(request, found);
  const place = poolConsole && formatHostPort(poolConsole);
  const otherPools =
    pool === null
      ? { former: [], silent: [] }
      : await findOtherPools(found, place, pools, pool.running?.listeners ?? []);
  const dropIns = programs.map(({ unit: { service } }) => [
    service.unit,
    hashOf(proxyDropIn(service, folder, start)),
  ]);
  const pointer = manager === null ? [] : [[haproxyService.configFile, hashOf(haproxyPointer)]];
  const savedWith = (loaded: readonly Program[]): FileWrite => ({
    path: join(folder, savedFileName),
    text: formatSaved({
      ...files.saved,
      hashes: { ...files.saved.hashes, ...Object.fromEntries([...dropIns, ...pointer]) },
      installation: {
        followsNode,
        pools:
          pool === null
            ? pools
            : [...new Set([...pools, ...otherPools.former, ...(place === null ? [] : [place])])],
        loaded: Object.fromEntries(loaded.map(({ unit, hash }) => [unit.service.name, hash])),
        ...managedBy(manager),
      },
    }),
    access: { mode: 0o644 },
  });
  // After an interruption, the next run must load the files that it finds in place.
  const untested = savedWith(programs.filter(({ action }) => action === 'none'));
  const writes = [
    ...files.writes.map((write) => (write.path === untested.path ? untested : write)),
    ...programs.flatMap((one) => one.writes),
  ].filter((write) => !isInPlace(write));
  const warnings = [
    ...(whyManual === null
      ? []
      : [
          `no worker keeps these proxies current, because ${whyManual}; repeat this command here after each change of the nodes, the client rules or max_connections`,
        ]),
    ...otherPools.silent.map(
      (at) =>
        `the pool ${at} does not answer; if it is gone for good, run: pgkeeper proxy-config --remove-pool ${at}`,
    ),
    ...(pool === null ? omittedPoolWarnings(found, host) : []),
  ];
  return {
    request,
    found,
    files,
    master,
    host,
    haproxy,
    directClients: directClientsOf(haproxyUnit, [request.writePort, request.readPort], poolUnit),
    manager,
    newHostSetup: manager && cluster.newHostSetup,
    pool,
    otherPools,
    writes,
    record: savedWith(programs),
    warnings,
  };
}

/** `whyManual` is null unless the cluster asks for managed proxies, and this host cannot have them. */
async function chooseManager(
  { request, managingNodes }: Cluster,
  haproxy: Unit,
  pool: Unit | null,
  filesFor: (manager: Manager) => FilePlan,
): Promise<{ readonly manager: Manager | null; readonly whyManual: string | null }> {
  if (managingNodes === null) return { manager: null, whyManual: null };
  const manager = findManager(request, managingNodes, pool?.user ?? null);
  if (typeof manager === 'string') return { manager: null, whyManual: manager };
  if (request.lines?.length) {
    const cfg = filesFor(manager).contents.get('haproxy.cfg') ?? '';
    const needsRoot = request.lines.some((line) =>
      /^global: *(chroot|user|group|uid|gid)\b|: *bind +\S*:(\d{1,3}|10[01]\d|102[0-3])\b/.test(line),
    );
    for (const user of [manager.owner, manager.haproxyUser])
      if (needsRoot || !(await isValidFor(user, haproxy, cfg)))
        return { manager: null, whyManual: "a line of --haproxy needs root's rights" };
  }
  return { manager, whyManual: null };
}

/** For a run without --pooler on a host that has a pool, or had one before it was replaced. */
function omittedPoolWarnings(found: Inspection, host: string): readonly string[] {
  const place = registeredPools(found).find((one) => one.startsWith(`${host}:`));
  const retire = [
    ...(place === undefined ? [] : [`pgkeeper proxy-config --remove-pool ${place}`]),
    ...(readFileOrEmpty(poolService.configFile).includes(proxyMark)
      ? [`systemctl disable --now ${poolService.name}`]
      : []),
  ];
  return retire.length === 0
    ? []
    : [
        `this host's pool was left as it is; to set it up, add --pooler; to retire it, run: ${retire.join(' && ')}`,
      ];
}

/** `names` are the files of the folder that the program reads. The first is its configuration. */
async function filesOf(
  service: ProxyService,
  names: readonly string[],
  { request, files, saved, ownHashes, manager, start }: Context,
): Promise<Pick<Program, 'writes' | 'hash'> & { readonly isLoaded: boolean }> {
  const texts = names.map((name) => files.contents.get(name) ?? '');
  const isPointer = manager !== null && service !== poolService;
  const config = await configWrite(service, isPointer ? haproxyPointer : (texts[0] ?? ''), ownHashes);
  const hash = hashOf(JSON.stringify(texts));
  const isOfPool = (path: string): boolean =>
    [workerFiles.poolSettings, workerFiles.poolRules, workerFiles.serverCa].includes(path);
  const ofWorker = [...(files.managed?.texts ?? [])].flatMap(([path, text]): readonly FileWrite[] =>
    manager !== null && isOfPool(path) === (service === poolService)
      ? [{ path, text, access: { mode: 0o644 }, asUser: manager.owner }]
      : [],
  );
  return {
    writes: [...ofWorker, config, dropInWrite(service, request.folder, ownHashes, start)],
    hash,
    isLoaded: [config, ...ofWorker].every(isInPlace) && saved.installation?.loaded[service.name] === hash,
  };
}

async function prepareHaproxy(unit: Unit, context: Context): Promise<Program> {
  const { request, found, files, master, host, manager } = context;
  await refuseConfinedHaproxy(manager !== null);
  const { isLoaded, ...rest } = await filesOf(unit.service, ['haproxy.cfg'], context);
  const [write, read] = [
    { host, port: request.writePort },
    { host, port: request.readPort },
  ];
  refuseOtherConfig(unit);
  refuseUsedPort(unit, write, '--write-port');
  refuseUsedPort(unit, read, '--read-port');
  // A reload changes neither the user nor the file of a running HAProxy, and brings no control socket back.
  const needsRestart =
    manager === null ? runsManaged(unit) : !runsManaged(unit) || !existsSync(controlSocket);
  const action = actionFor(unit, isLoaded, needsRestart);
  if (action !== 'none') {
    await validateHaproxy(unit, files.contents.get('haproxy.cfg') ?? '');
    if (!found.lacksListeners) await refuseUnseenMaster(found.nodes, master.name);
  }
  return { ...rest, unit, action, places: [write, read] };
}

async function preparePool(unit: Unit, context: Context): Promise<PoolProgram> {
  const { request, files, host } = context;
  const { password = '', user = null, openFiles = 0 } = files.pool ?? {};
  if (user === null)
    throw refused(`this host has no user for ${unit.service.title}`, ['Install its package again.']);
  const secrets = [...files.contents.keys()].filter((name) => !/\.(cfg|ini)$/.test(name));
  const { isLoaded, ...rest } = await filesOf(unit.service, ['pgbouncer.ini', ...secrets], context);
  const place = { host, port: request.poolPort ?? 0 };
  refuseOtherConfig(unit);
  await refuseActiveSocket();
  refuseUsedPort(unit, place, '--pool-port');
  const ini = withIncluded(files.contents.get('pgbouncer.ini') ?? '', files.managed);
  const oldPassword = passwordInUserlist(readFileOrEmpty(join(request.folder, 'userlist.txt'))) ?? password;
  const { soft = openFiles, hard = openFiles } = (unit.pid === null ? null : openFileLimitOf(unit.pid)) ?? {};
  const inspected = unit.pid === null ? null : await inspectPool(unit.pid, ini, [password, oldPassword]);
  const whyFewFiles = hard < openFiles ? `it needs ${openFiles} open files, and may open only ${hard}` : null;
  const running = inspected && { ...inspected, whyRestart: inspected.whyRestart ?? whyFewFiles };
  const action = actionFor(unit, isLoaded, Boolean(running?.whyRestart));
  // The worker's file is not in place yet, and root's has the same certificates.
  const trial = ini.replace(workerFiles.serverCa, () => join(request.folder, 'servers.crt'));
  if (action !== 'none')
    await validatePool(unit, user, request.folder, new Map(files.contents).set('pgbouncer.ini', trial));
  const login = consoleLogin(consoleAt({ ...place, host: reachableHost(host) }), password);
  const hasFewFiles = soft < openFiles && action !== 'restart';
  return { ...rest, unit, action, places: [place], running, ini, login, user, openFiles, hasFewFiles };
}
