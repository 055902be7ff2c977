/**
 * `pgkeeper update-proxies`, which the worker runs after a change of the cluster. It validates the new files, replaces
 * the old ones, reloads the programs, and logs in through them. After a failure it puts the old files back.
 */

import { join } from 'node:path';
import type { Session } from '../../../cluster/connection/session.js';
import { workerStateOf } from '../../../cluster/polls/cluster-poll.js';
import { onMaster } from '../../../cluster/polls/on-master.js';
import { pollUntil } from '../../../poll-until.js';
import { classifyFailure } from '../../../postgres/client/failure.js';
import { askConsole } from '../../../postgres/upkeep/pool-closure.js';
import {
  examineConsole,
  pausedAlready,
  sendBetweenLogins,
  withConsole,
} from '../../../postgres/upkeep/pool-console.js';
import { accountOwning } from '../../../process/accounts.js';
import { switchUser } from '../../../process/change-user.js';
import { hasCode } from '../../../process/files/access.js';
import { readFileOrEmpty } from '../../../process/read-file-or-empty.js';
import { installedProxyFolder } from '../../../process/systemd/proxy-units.js';
import { listensAt, tcpSockets } from '../../../process/tcp-sockets.js';
import type { ProxyNode } from '../../../proxy/haproxy-cfg.js';
import { askHaproxy, loadedDescription } from '../../../proxy/haproxy-control.js';
import {
  type PoolLimits,
  requestVariable,
  type UpdateRequest,
  type UpdateResult,
  workerFiles,
} from '../../../proxy/managed.js';
import { hasLoaded, iniSettings, type ShownSetting } from '../../../proxy/pool-reload.js';
import { CommandFailure, type ExitCode, exitCodes, wrongUsage } from '../../../terminal/exit-codes.js';
import { print } from '../../../terminal/output.js';
import { maskedMessageOf } from '../../../text/error-text.js';
import { isRoot } from '../../host/owner.js';
import { consoleAt } from '../changes.js';
import { poolCountOf } from '../files.js';
import { type Inspection, inspectCluster, registeredCluster } from '../inspect.js';
import { UndoableWrites } from '../install/host-files.js';
import { listenAddressOf } from '../install/own-address.js';
import { consoleLogin, reachableHost } from '../install/running-pool.js';
import { validateHaproxy } from '../install/validate.js';
import {
  findMasterLogin,
  type MasterLogin,
  refuseUnseenMaster,
  verifyPool,
  verifyWritePort,
} from '../install/verify.js';
import { defaultProxyOptions, type ProxyRequest, requestOf } from '../options.js';
import { readSaved, type Saved } from '../saved-options.js';
import { tryUpdateLock } from './update-lock.js';
import { type ManagedFiles, managedFiles, withIncluded } from './worker-files.js';

const stepTimeoutMs = 10_000;

/** Nothing is wrong with the proxies, but they must not be reloaded now. */
class Postponed extends Error {}

const postpone = (error: unknown): never => {
  throw new Postponed(maskedMessageOf(error));
};

export async function runUpdateProxies(): Promise<ExitCode> {
  const request = process.env[requestVariable];
  if (request === undefined)
    throw wrongUsage('only a worker runs this command', ['Run pgkeeper proxy-config --install.']);
  const result = await update(JSON.parse(request)).catch((error: unknown): UpdateResult => {
    const hints = error instanceof CommandFailure ? error.hints.slice(0, 1) : [];
    const why = [maskedMessageOf(error), ...hints].join(': ');
    return { state: error instanceof Postponed ? 'postponed' : 'failed', why };
  });
  print(JSON.stringify(result));
  return exitCodes.done;
}

async function update({ conninfo, dataDirectory }: UpdateRequest): Promise<UpdateResult> {
  if (isRoot()) {
    const owner = accountOwning(dataDirectory);
    if (owner === null) throw new Error(`${dataDirectory} has no ordinary owner`);
    switchUser(owner);
  }
  const folder = installedProxyFolder();
  const requestIn = (saved: Saved): ProxyRequest =>
    requestOf({ ...defaultProxyOptions, ...saved.options, out: folder, timeout: '' });
  const release = await tryUpdateLock(requestIn(readSaved(folder)));
  if (release === null) throw new Postponed('proxy-config --install is running');
  try {
    const saved = readSaved(folder);
    const request = requestIn(saved);
    const { loaded = {} } = saved.installation ?? {};
    if (!('haproxy' in loaded) || (request.poolPort !== null && !('pgbouncer' in loaded)))
      throw new Error('the last proxy-config --install did not finish');
    return await updateWith(await planUpdate(conninfo, request, saved));
  } finally {
    release();
  }
}

interface Plan {
  readonly request: ProxyRequest;
  readonly found: Inspection;
  readonly files: ManagedFiles;
  readonly haproxyProgram: string;
  /** The address at which this host reaches both programs. */
  readonly host: string;
  readonly master: MasterLogin;
  /** Asks the cluster again. */
  readonly findMaster: () => Promise<MasterLogin>;
  /** `ini` has the included settings. */
  readonly pool: { readonly console: string; readonly login: string; readonly ini: string } | null;
}

async function planUpdate(conninfo: string, request: ProxyRequest, saved: Saved): Promise<Plan> {
  const withMaster = async <T>(work: (session: Session) => Promise<T>): Promise<T> => {
    let isReached = false;
    const run = (session: Session): Promise<T> => {
      isReached = true;
      return work(session);
    };
    return onMaster(conninfo, run, { announce: () => undefined }).catch((error: unknown) =>
      isReached ? Promise.reject(error) : postpone(error),
    );
  };
  const settled = async (session: Session) => {
    const cluster = await registeredCluster(session).catch(postpone);
    if (workerStateOf(cluster, cluster.registry.master ?? '')?.isCalm !== true)
      throw new Postponed('the master is changing, or has no worker');
    return { cluster, master: await findMasterLogin(session, cluster).catch(postpone) };
  };
  const { master, found } = await withMaster(async (session) => {
    const { cluster, master } = await settled(session);
    return { master, found: await inspectCluster(session, cluster, request, formerNodes()) };
  });
  const rootsIni = readFileOrEmpty(join(request.folder, 'pgbouncer.ini'));
  const files = managedFiles(request, found, {
    pools: poolCountOf(request, found, saved),
    serverCa: iniSettings(rootsIni).has('server_tls_ca_file') ? currentServerCa(request, found) : '',
  });
  const host = reachableHost(await listenAddressOf(request.bind, null));
  const console = request.poolPort === null ? null : consoleAt({ host, port: request.poolPort });
  return {
    request,
    found,
    files,
    haproxyProgram: saved.installation?.haproxyProgram ?? 'haproxy',
    host,
    master,
    findMaster: async () => (await withMaster(settled)).master,
    pool:
      console === null
        ? null
        : {
            console,
            login: consoleLogin(console, found.password ?? null),
            ini: withIncluded(rootsIni, files),
          },
  };
}

/** While the nodes' own file cannot be read, the pool keeps the certificates that it has. */
function currentServerCa({ folder }: ProxyRequest, { serverCa }: Inspection): string {
  return (
    serverCa || (readFileOrEmpty(workerFiles.serverCa) || readFileOrEmpty(join(folder, 'servers.crt'))).trim()
  );
}

function formerNodes(): readonly ProxyNode[] {
  try {
    return [...JSON.parse(readFileOrEmpty(workerFiles.nodes))];
  } catch {
    return [];
  }
}

/** Undefined if HAProxy does not run. systemd then starts it with the file that it finds. */
function runningDescription({ host, request }: Plan): Promise<string | null | undefined> {
  return loadedDescription().catch(async (error: unknown) => {
    if (
      hasCode(error, 'ENOENT', 'ECONNREFUSED') &&
      !tcpSockets().some((one) => listensAt(one, host, request.writePort))
    )
      return undefined;
    throw new Error(`HAProxy does not answer on its control socket: ${maskedMessageOf(error)}`);
  });
}

/** None if PgBouncer does not run. */
function runningSettings(login: string): Promise<readonly ShownSetting[]> {
  return withConsole(login, 'pgkeeper', (client) => askConsole<ShownSetting>(client, 'SHOW CONFIG')).catch(
    (error: unknown) =>
      classifyFailure(error).kind === 'refused'
        ? []
        : Promise.reject(new Error(`PgBouncer's console does not answer: ${maskedMessageOf(error)}`)),
  );
}

async function updateWith(plan: Plan): Promise<UpdateResult> {
  const { found, files, master, pool } = plan;
  const stale = [...files.texts].filter(([path, text]) => readFileOrEmpty(path) !== text);
  const isStale = (path: string): boolean => stale.some(([one]) => one === path);
  const running = await runningDescription(plan);
  // A pool that does not answer must not keep HAProxy from learning of a node.
  const settings = pool === null ? [] : await runningSettings(pool.login).catch((error: Error) => error);
  const shown = settings instanceof Error ? [] : settings;
  const reloads: Reloads = {
    haproxy: running !== undefined && running !== files.description,
    // A server_check_query of --set hides the checksum.
    pool: shown.length > 0 && (isStale(workerFiles.poolSettings) || !hasLoaded(shown, pool?.ini ?? '')),
  };
  if (reloads.haproxy || reloads.pool) {
    // A reloaded HAProxy has forgotten the last master.
    await refuseUnseenMaster(found.nodes, master.name).catch(postpone);
    if (pool !== null && (await examineConsole(pool.login, 'pgkeeper'))?.endsWith(pausedAlready))
      throw new Postponed('the pool is paused');
  }
  if (reloads.haproxy || isStale(workerFiles.haproxy))
    await validateHaproxy({ program: plan.haproxyProgram }, files.texts.get(workerFiles.haproxy) ?? '');
  const writes = new UndoableWrites();
  try {
    for (const [path, text] of stale) writes.write({ path, text, access: { mode: 0o644 } });
    await reload(plan, reloads, files.description);
    await verify(plan, reloads, running !== undefined);
  } catch (error) {
    // After a change of master, the failure says nothing about the files, and HAProxy must not forget its master again.
    if ((await plan.findMaster()).startedAt !== master.startedAt)
      throw new Postponed('the master has changed');
    writes.undo();
    await reload(plan, reloads, null).catch(() => undefined);
    throw error;
  }
  if (settings instanceof Error) throw settings;
  const changes = [
    ...(reloads.haproxy || isStale(workerFiles.haproxy) ? ['HAProxy'] : []),
    ...(reloads.pool || isStale(workerFiles.poolSettings) ? ['PgBouncer'] : []),
  ];
  return { state: 'current', changes, pool: limitsOf(plan) };
}

interface Reloads {
  readonly haproxy: boolean;
  readonly pool: boolean;
}

/** `description` is that of HAProxy's file. Null takes any. */
async function reload({ pool }: Plan, reloads: Reloads, description: string | null): Promise<void> {
  if (reloads.haproxy) {
    // Before HAProxy 2.7, the socket closes without an answer.
    const answer = await askHaproxy('reload').catch(() => '');
    if (answer.startsWith('Success=0'))
      throw new Error(
        `HAProxy has not loaded the new file: ${/\[ALERT].*/.exec(answer)?.[0] ?? 'see its log'}`,
      );
    const isLoaded = async (): Promise<boolean> =>
      description === null || (await loadedDescription().catch(() => null)) === description;
    if (!(await pollUntil({ everyMs: 100, timeoutMs: stepTimeoutMs }, isLoaded)))
      throw new Error('HAProxy has not loaded the new file');
  }
  if (pool !== null && reloads.pool) await sendBetweenLogins(pool.login, 'RELOAD');
}

async function verify(plan: Plan, reloads: Reloads, hasHaproxy: boolean): Promise<void> {
  const { request, found, host, master, pool } = plan;
  if (reloads.haproxy) await verifyWritePort(master, { host, port: request.writePort }, stepTimeoutMs);
  if (pool === null || !reloads.pool) return;
  if (!hasLoaded(await runningSettings(pool.login), pool.ini))
    throw new Error('PgBouncer has not loaded the new settings');
  if (hasHaproxy) await verifyPool(pool.login, found.facts.database, master.name, stepTimeoutMs);
}

function limitsOf({ pool, files }: Plan): PoolLimits | null {
  if (pool === null) return null;
  const settings = iniSettings(pool.ini);
  return {
    console: consoleLogin(pool.console, null),
    sessions: files.poolSessions,
    perDatabase: Number(settings.get('max_db_connections')),
    perRole: Number(settings.get('default_pool_size')),
    lifetimeSeconds: Number(settings.get('server_lifetime') ?? defaultLifetimeSeconds),
  };
}

const defaultLifetimeSeconds = 3600;
