/** `pgkeeper join`: decides whether this host gets a pool and backups, and what that means for its node. */

import { dirname } from 'node:path';
import { originOf } from '../../backup/setup/config-text.js';
import { archives, settingNames } from '../../backup/setup/settings.js';
import type { SettingValues } from '../../host/machine/options.js';
import { withSuperuser } from '../../host/machine/superuser.js';
import { isRunning, startNotes } from '../../host/node/local-server.js';
import { readModuleVersion, servesPools } from '../../postgres/upkeep/pool-module.js';
import { lastValue } from '../../process/configuration-file.js';
import { findDataDirectory } from '../../process/data-directory.js';
import { preloadSetting } from '../../process/gate-library.js';
import { localPlatform } from '../../process/platform.js';
import { nextStartFaults } from '../../settings/cluster/next-start.js';
import { type HostPart, hostSetupSetting, parseHostSetup } from '../../settings/host-setup.js';
import { wrongUsage } from '../../terminal/exit-codes.js';
import { isSupervised } from '../../terminal/supervisor.js';
import type { FurtherBackups, SecretFlags } from '../host-setup/further-backups.js';
import { type FurtherHost, nodeOnly, planFurtherHost } from '../host-setup/further-host.js';
import { hasArchiver } from '../host-setup/host-plan.js';
import { isJoining } from './joining-mark.js';
import { masterBackupFile } from './missing-setup.js';
import type { PreparedJoin } from './preparation.js';
import { lastValues, sharedSettings } from './settings.js';
import { type JoinOptions, withPassword } from './source.js';

export interface HostJoinOptions extends JoinOptions, SecretFlags {
  readonly nodeOnly?: boolean;
}

export interface JoinHostPlan extends FurtherBackups {
  /** The master's settings that an adopted standby needs to archive. A copy has them anyway. */
  readonly taken: SettingValues;
  /** The settings for which the running server must be restarted. */
  readonly restartFor: readonly string[];
}

export const onlyNode: JoinHostPlan = { ...nodeOnly, taken: {}, restartFor: [] };

/** What the cluster asks of this host. */
export function askedParts({ source, replica, server }: PreparedJoin): readonly HostPart[] {
  if (replica !== null || isSupervised() || localPlatform(server.dataDirectory) === 'run') return [];
  return parseHostSetup(lastValues(source.settings)[hostSetupSetting] ?? '').parts;
}

/** A cluster that sets up its hosts gives them its backups too, whether or not the setting names them. */
async function partsOf(ready: PreparedJoin): Promise<readonly HostPart[]> {
  const asked = askedParts(ready);
  if (asked.length === 0 || asked.includes('backups')) return asked;
  const hasBackups =
    archives({ settings: lastValues(ready.source.settings) }) &&
    originOf(await masterBackupFile(ready)) !== 'unused';
  return hasBackups ? [...asked, 'backups'] : asked;
}

/** Changes nothing. */
export async function planJoinHost(ready: PreparedJoin, options: HostJoinOptions): Promise<JoinHostPlan> {
  if (options.nodeOnly === true) return onlyNode;
  const parts = await partsOf(ready);
  if (!parts.includes('backups') && (options.secretsFile ?? options.s3CaFile) !== undefined)
    throw wrongUsage('--secrets-file and --s3-ca-file are for the backups, and this join sets up none', [
      `It does so for a node, if ${hostSetupSetting} names backups. Otherwise leave them out.`,
    ]);
  if (parts.length === 0) return onlyNode;
  const node = furtherHostOf(ready, options.name);
  const further = await planFurtherHost(parts, node, options);
  const restartFor = parts.includes('pool') ? await restartForModule(node) : [];
  const plan = { ...onlyNode, ...further, restartFor };
  const isAdopted =
    !ready.copies && !ready.isRegistered && !isJoining(ready.server.dataDirectory, options.name);
  return isAdopted && parts.includes('backups') ? withArchiving(plan, ready, node) : plan;
}

function furtherHostOf(ready: PreparedJoin, name: string): FurtherHost {
  const { source, server, target, owner, configFile, copies } = ready;
  const { dataDirectory } = server;
  const directory = copies
    ? null
    : findDataDirectory(target.configFile === null ? dataDirectory : dirname(configFile));
  const sockets = copies ? lastValue(target.entries, 'unix_socket_directories') : undefined;
  return {
    name,
    conninfo: withPassword(ready.conninfo, source.password),
    host: { dataDirectory, serverConfig: configFile, owner, directory, nodeName: name },
    server,
    forPools: ready.forPools,
    settings: { ...(sockets === undefined ? {} : { unix_socket_directories: sockets }), ...ready.settings },
    master: { name: source.master.name, conninfo: source.session.conninfo },
    others: source.nodes
      .filter((one) => one.name !== name)
      .map((one) => ({ name: one.name, conninfo: withPassword(one.conninfo, source.password) })),
    systemIdentifier: ready.origin.systemIdentifier,
  };
}

/** A standby that runs already may not have loaded the module that its pool needs. */
async function restartForModule({
  host: { directory, owner },
  server,
}: FurtherHost): Promise<readonly string[]> {
  if (directory === null || !isRunning(server.dataDirectory)) return [];
  const login = { owner, username: undefined, dbname: 'postgres' };
  if (servesPools(await withSuperuser(directory, login, ({ client }) => readModuleVersion(client))))
    return [];
  startNotes(await nextStartFaults(server), true);
  return [preloadSetting];
}

async function withArchiving(
  plan: JoinHostPlan,
  ready: PreparedJoin,
  { host }: FurtherHost,
): Promise<JoinHostPlan> {
  const { source, server, owner } = ready;
  const shared = Object.entries(sharedSettings(source.settings));
  const taken = Object.fromEntries(shared.filter(([name]) => settingNames.includes(name)));
  const { directory } = host;
  if (directory === null || !isRunning(server.dataDirectory)) return { ...plan, taken };
  if (await hasArchiver(directory, { owner, username: undefined, dbname: 'postgres' }))
    return { ...plan, taken };
  startNotes(await nextStartFaults(server), true);
  return { ...plan, taken, restartFor: [...plan.restartFor, 'archive_mode'] };
}
