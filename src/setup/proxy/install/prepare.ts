/** Decides what `proxy-config --install` must do, and makes every check that it can make beforehand. It changes nothing. */

import { join } from 'node:path';
import { withSession } from '../../../cluster/connection/session.js';
import { formatHostPort } from '../../../core/formats/conninfo.js';
import { lookUpAccount } from '../../../process/accounts.js';
import { readFileOrEmpty } from '../../../process/read-file-or-empty.js';
import {
  haproxyService,
  installedProxyFolder,
  type ProxyService,
  poolService,
  proxyDropIn,
  proxyMark,
} from '../../../process/systemd/proxy-units.js';
import type { Endpoint } from '../../../proxy/haproxy-cfg.js';
import { passwordInUserlist } from '../../../proxy/pgbouncer-ini.js';
import { refused } from '../../../terminal/exit-codes.js';
import { isRoot } from '../../host/owner.js';
import { unitProperty } from '../../units/services.js';
import { consoleAt } from '../changes.js';
import type { ClusterAccess } from '../cluster-access.js';
import { type FilePlan, type FileWrite, hashOf, planFiles, usualPoolUser } from '../files.js';
import { type Inspection, inspectCluster, registeredCluster } from '../inspect.js';
import { consoleOf, registeredPools } from '../needs.js';
import { folderOf, type ProxyOptions, type ProxyRequest, requestOf } from '../options.js';
import { formatSaved, readSaved, type Saved, savedFileName, withGiven } from '../saved-options.js';
import { configWrite, dropInWrite, hashesIn, isInPlace } from './host-files.js';
import { chooseBind, listenAddressOf, ownNodeAddress } from './own-address.js';
import { findOtherPools, type OtherPools } from './registration.js';
import { consoleLogin, inspectPool, type RunningPool, reachableHost } from './running-pool.js';
import { type Action, actionFor } from './services.js';
import { readUnit, refuseOtherConfig, refuseUsedPort, type Unit, withoutInstall } from './units.js';
import { validateHaproxy, validatePool } from './validate.js';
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
}

export interface Prepared {
  readonly request: ProxyRequest;
  readonly found: Inspection;
  readonly files: FilePlan;
  readonly master: MasterLogin;
  /** The IP address of the listeners. */
  readonly host: string;
  readonly haproxy: Program;
  readonly pool: PoolProgram | null;
  readonly otherPools: OtherPools;
  /** The files that are not in place yet, in the order of writing. */
  readonly writes: readonly FileWrite[];
  /** Records that the programs have passed their test with these files. */
  readonly record: FileWrite;
  readonly warnings: readonly string[];
}

interface Cluster extends Pick<Prepared, 'request' | 'found' | 'master' | 'host'> {
  readonly saved: Saved;
  readonly followsNode: boolean;
}

interface Context extends Cluster {
  readonly files: FilePlan;
  readonly ownHashes: readonly string[];
}

export async function prepare(
  given: ProxyOptions,
  isGiven: (name: string) => boolean,
  access: ClusterAccess,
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
      const own = await ownNodeAddress(poll);
      const bind = chooseBind(isGiven('bind') ? options.bind : undefined, before, own);
      const saved = { ...merged, options: { ...merged.options, bind } };
      const request = requestOf({ ...options, ...saved.options });
      const host = await listenAddressOf(request.bind, own);
      const master = await findMasterLogin(session, poll);
      const found = await inspectCluster(session, poll, request);
      return { request, found, master, host, saved, followsNode: bind === own };
    }),
  );
  const { request, found, master, host, followsNode } = cluster;
  const installation = { pools: [], loaded: {}, ...before.installation, followsNode };
  const user = lookUpAccount(poolUnit?.user ?? '') ?? usualPoolUser();
  const files = planFiles(request, found, { ...cluster.saved, installation }, user);
  const ownHashes = [before, readSaved(installedFolder)].flatMap(hashesIn);
  const context = { ...cluster, files, ownHashes };
  const haproxy = await prepareHaproxy(haproxyUnit, context);
  const pool = poolUnit && (await preparePool(poolUnit, context));
  const programs = pool === null ? [haproxy] : [haproxy, pool];

  const poolConsole = consoleOf(request, found);
  const place = poolConsole && formatHostPort(poolConsole);
  const otherPools =
    pool === null
      ? { former: [], silent: [] }
      : await findOtherPools(found, place, installation.pools, pool.running?.listeners ?? []);
  const dropIns = programs.map(({ unit: { service } }) => [
    service.unit,
    hashOf(proxyDropIn(service, folder)),
  ]);
  const savedWith = (loaded: readonly Program[]): FileWrite => ({
    path: join(folder, savedFileName),
    text: formatSaved({
      ...files.saved,
      hashes: { ...files.saved.hashes, ...Object.fromEntries(dropIns) },
      installation: {
        followsNode,
        pools:
          pool === null
            ? installation.pools
            : [...new Set([...installation.pools, ...otherPools.former, ...(place === null ? [] : [place])])],
        loaded: Object.fromEntries(loaded.map(({ unit, hash }) => [unit.service.name, hash])),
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
    pool,
    otherPools,
    writes,
    record: savedWith(programs),
    warnings,
  };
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
  { request, files, saved, ownHashes }: Context,
): Promise<Pick<Program, 'writes' | 'hash'> & { readonly isLoaded: boolean }> {
  const texts = names.map((name) => files.contents.get(name) ?? '');
  const config = await configWrite(service, texts[0] ?? '', ownHashes);
  const hash = hashOf(JSON.stringify(texts));
  return {
    writes: [config, dropInWrite(service, request.folder, ownHashes)],
    hash,
    isLoaded: isInPlace(config) && saved.installation?.loaded[service.name] === hash,
  };
}

async function prepareHaproxy(unit: Unit, context: Context): Promise<Program> {
  const { request, found, files, master, host } = context;
  const { isLoaded, ...rest } = await filesOf(unit.service, ['haproxy.cfg'], context);
  const [write, read] = [
    { host, port: request.writePort },
    { host, port: request.readPort },
  ];
  refuseOtherConfig(unit);
  refuseUsedPort(unit, write, '--write-port');
  refuseUsedPort(unit, read, '--read-port');
  const action = actionFor(unit, isLoaded, false);
  if (action !== 'none') {
    await validateHaproxy(unit, files.contents.get('haproxy.cfg') ?? '');
    if (!found.lacksListeners) await refuseUnseenMaster(found.nodes, master.name);
  }
  return { ...rest, unit, action, places: [write, read] };
}

async function preparePool(unit: Unit, context: Context): Promise<PoolProgram> {
  const { request, files, host } = context;
  const { password = '', user = null } = files.pool ?? {};
  if (user === null)
    throw refused(`this host has no user for ${unit.service.title}`, ['Install its package again.']);
  const secrets = [...files.contents.keys()].filter((name) => !/\.(cfg|ini)$/.test(name));
  const { isLoaded, ...rest } = await filesOf(unit.service, ['pgbouncer.ini', ...secrets], context);
  const place = { host, port: request.poolPort ?? 0 };
  refuseOtherConfig(unit);
  if ((await unitProperty('pgbouncer.socket', 'ActiveState')) === 'active')
    throw refused('pgbouncer.socket is active, so PgBouncer would ignore its address and port', [
      'Run systemctl disable --now pgbouncer.socket, and repeat this command.',
    ]);
  refuseUsedPort(unit, place, '--pool-port');
  const ini = files.contents.get('pgbouncer.ini') ?? '';
  const oldPassword = passwordInUserlist(readFileOrEmpty(join(request.folder, 'userlist.txt'))) ?? password;
  const running = unit.pid === null ? null : await inspectPool(unit.pid, ini, [password, oldPassword]);
  const action = actionFor(unit, isLoaded, Boolean(running?.whyRestart));
  if (action !== 'none') await validatePool(unit, user, request.folder, files.contents);
  const login = consoleLogin(consoleAt({ ...place, host: reachableHost(host) }), password);
  return { ...rest, unit, action, places: [place], running, ini, login };
}
