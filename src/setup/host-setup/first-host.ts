/** `init --pooler --repository`: the pool and the backups of a cluster's first host. */

import { basename } from 'node:path';
import { findLocalHost } from '../../backup/setup/local-host.js';
import { type GivenRepository, readRepositoryFlags } from '../../backup/setup/repository-choice.js';
import { type RepositoryFlags, s3Flags } from '../../backup/setup/s3-options.js';
import { nodesWithoutPoolModule } from '../../cluster/polls/pool-safety.js';
import { addressOfHost } from '../../host/machine/address.js';
import { nodeRequestOf, type SettingValues, type SetupOptions } from '../../host/machine/options.js';
import type { Step } from '../../host/machine/plan.js';
import { type Login, withSuperuser } from '../../host/machine/superuser.js';
import type { GatePlan } from '../../host/node/gate-setting.js';
import { directoryAt, isRunning, type LocalServer } from '../../host/node/local-server.js';
import type { DataDirectory } from '../../process/data-directory.js';
import { registeredCluster } from '../../proxy/config/inspect.js';
import { refuseLendingServer } from '../../proxy/config/lending.js';
import { planNodePool } from '../../proxy/config/node-pool.js';
import { refuseHostWithoutModule, refuseNodesWithoutModule } from '../../proxy/config/pool-module.js';
import { setFileName } from '../../settings/cluster/set-file.js';
import { formatHostSetup, type HostPart, hostSetupSetting } from '../../settings/host-setup.js';
import { refused, wrongUsage } from '../../terminal/exit-codes.js';
import { Refusals } from '../../terminal/refusals.js';
import { hasNoClients } from './client-networks.js';
import { planFirstBackups } from './first-backups.js';
import { certificateSteps } from './first-certificate.js';
import { type FirstSettings, firstSettings } from './first-settings.js';
import {
  type HostSetupPlan,
  hasArchiver,
  noHostSetup,
  refuseMissingTool,
  refusePoolWithoutWorker,
} from './host-plan.js';

export interface FirstHostOptions extends SetupOptions, RepositoryFlags {
  readonly pooler?: boolean;
  readonly username?: string;
  readonly dbname: string;
}

/** What the flags ask for. `init` checks and writes `added` like the values of --set. */
export interface FirstHostRequest extends FirstSettings {
  readonly parts: readonly HostPart[];
  /** Null without --repository. */
  readonly given: GivenRepository | null;
  /** The values in the server's files so far. */
  readonly files: SettingValues;
  readonly needsRestart: boolean;
}

/** What `init` has decided. */
export interface FirstHost {
  readonly server: LocalServer;
  readonly login: Login;
  /** Null if the server is yet to be made. */
  readonly directory: DataDirectory | null;
  readonly settings: SettingValues;
  readonly networks: readonly string[];
  readonly address: string;
  readonly forPools: GatePlan['forPools'];
}

/** Null if the flags ask for nothing. */
export async function readFirstHostRequest(options: FirstHostOptions): Promise<FirstHostRequest | null> {
  const { settings } = nodeRequestOf(options);
  const flag = [...s3Flags, { key: 'secretsFile', flag: '--secrets-file' } as const].find(
    ({ key }) => key in options,
  )?.flag;
  if (options.repository === undefined && flag !== undefined)
    throw wrongUsage(`${flag} needs --repository s3://BUCKET/PATH`);
  const given = options.repository === undefined ? null : readRepositoryFlags(options);
  const parts: readonly HostPart[] = [
    ...(options.pooler === true ? (['pool'] as const) : []),
    ...(given === null ? [] : (['backups'] as const)),
  ];
  if (parts.length === 0) return null;
  const { directory, dataDirectory, owner } = findLocalHost(options.dataDirectory);
  const files = Object.fromEntries(
    (directory?.contents.entries ?? []).map(({ name, value }) => [name, value]),
  );
  const login = { owner, username: options.username, dbname: options.dbname };
  const lacksArchiver =
    given !== null &&
    directory !== null &&
    isRunning(dataDirectory) &&
    !(await hasArchiver(directory, login));
  return {
    ...firstSettings(parts, { files, lacksArchiver }, settings),
    parts,
    given,
    files,
    needsRestart: lacksArchiver,
  };
}

/** Changes nothing. */
export async function planFirstHost(
  request: FirstHostRequest,
  node: FirstHost,
  options: FirstHostOptions,
): Promise<HostSetupPlan> {
  const { parts, given, files } = request;
  const { server, login, directory, settings } = node;
  await refuseGrownCluster(request, node);
  const host = { ...findLocalHost(options.dataDirectory), directory };
  const found = new Refusals();
  const pool = parts.includes('pool') ? await found.gather(() => planPool(node, files, options)) : null;
  if (parts.includes('pool')) await found.gather(() => refuseMissingModule(node));
  if (given !== null) await found.gather(() => refuseMissingTool(host, server));
  found.complete({}, 'this init');
  const added = Object.keys(request.added);
  const backups =
    given === null
      ? noHostSetup
      : await planFirstBackups({ name: options.name, host, server, login, files, settings, added }, given);
  return {
    ...backups,
    parts,
    notes: [...request.notes, ...backups.notes, ...(pool?.notes ?? [])],
    last: pool?.steps ?? [],
  };
}

/** `init` writes only this server's file. That would not reach other nodes, and a value of `pgkeeper set` would win. */
async function refuseGrownCluster(
  { added, parts }: FirstHostRequest,
  { directory, login }: FirstHost,
): Promise<void> {
  if (directory === null || Object.keys(added).length === 0) return;
  const isSet = directory.contents.entries.some(
    ({ name, path }) => name in added && basename(path) === setFileName,
  );
  if (!isSet && !(isRunning(directory.path) && (await hasOtherNodes(directory, login)))) return;
  throw refused('this cluster is set up already, so init cannot add that to it; nothing was changed', [
    ...(parts.includes('backups') ? ['Run on each host: pgkeeper backup setup --repository ...'] : []),
    ...(parts.includes('pool') ? ['Run on each host: pgkeeper proxy-config --pooler --install'] : []),
    `For the hosts that join later: pgkeeper set ${hostSetupSetting}='${added[hostSetupSetting] ?? formatHostSetup(parts)}'`,
  ]);
}

function hasOtherNodes(directory: DataDirectory, login: Login): Promise<boolean> {
  return withSuperuser(directory, login, async ({ client }) => {
    const has = async (sql: string): Promise<boolean> => (await client.query(sql)).rows.length > 0;
    return (
      (await has("select where to_regclass('pgkeeper.node_info') is not null")) &&
      (await has('select from pgkeeper.node_info offset 1'))
    );
  });
}

async function refuseMissingModule({ server, directory, login, forPools }: FirstHost): Promise<void> {
  refuseHostWithoutModule(server.binDirectory, forPools);
  if (directory !== null && isRunning(directory.path) && (await hasOtherNodes(directory, login)))
    refuseNodesWithoutModule(
      nodesWithoutPoolModule(await withSuperuser(directory, login, registeredCluster)),
    );
}

async function planPool(
  node: FirstHost,
  files: SettingValues,
  { timeout }: FirstHostOptions,
): Promise<{ readonly steps: readonly Step[]; readonly notes: readonly string[] }> {
  const { server, login, directory, networks, address } = node;
  await refusePoolWithoutWorker(server);
  if (directory !== null && isRunning(directory.path)) {
    const source = await addressOfHost(address);
    await withSuperuser(directory, login, (session) => refuseLendingServer(session, 'this server', source));
  }
  const isUnused = await hasNoClients(directory, login);
  const clientNetworks = isUnused ? networks : [];
  const { stepWith, notes } = await planNodePool({
    owner: login.owner,
    host: address,
    timeout,
    master: null,
    clientNetworks,
  });
  let superuser = '';
  const step = stepWith(() => superuser);
  const run = async (): Promise<void> => {
    superuser = await withSuperuser(
      directoryAt(server.dataDirectory),
      login,
      async ({ conninfo }) => conninfo,
    );
    await step.run();
  };
  return { steps: [...(isUnused ? certificateSteps(node, files, timeout) : []), { ...step, run }], notes };
}
