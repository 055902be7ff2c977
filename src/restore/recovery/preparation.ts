/** `pgkeeper init --from-backup`: checks all that can be checked without the backup, before the first change. */

import { existsSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { reuseFlag } from '../../backup/setup/decision.js';
import type { RepositoryFlags } from '../../backup/setup/s3-options.js';
import { cloneCommand, usesHostConfig } from '../../backup/setup/settings.js';
import { refuseUnknownVersion } from '../../cluster/requests/known-version.js';
import { listenAddressesFor } from '../../host/machine/address.js';
import { refuseMissingDblink } from '../../host/machine/contrib.js';
import { refuseForeignFile } from '../../host/machine/foreign-file.js';
import { finishNewServer } from '../../host/machine/new-server.js';
import { refuseOtherManagers } from '../../host/machine/one-manager.js';
import { nodeRequestOf, type SettingValues } from '../../host/machine/options.js';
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
import { refuseBadSettings } from '../../host/machine/server-settings.js';
import { isUnused } from '../../host/machine/unused-server.js';
import { isStoppedNode } from '../../host/node/idle-worker.js';
import { directoryAt, isRunning, type LocalServer } from '../../host/node/local-server.js';
import { type CloneTarget, cloneTarget, formerNodesPort, programsFor } from '../../host/standby/target.js';
import { planServices } from '../../host/units/services.js';
import { generatePassword } from '../../postgres/client/new-password.js';
import { withRightsOf } from '../../process/change-user.js';
import { lastValue, readConfigurationFile } from '../../process/configuration-file.js';
import { canReplace } from '../../process/copy/replacement.js';
import { resolveDataPath } from '../../process/data-directory.js';
import { systemInstallations } from '../../process/find-postgres.js';
import { workerRuns } from '../../process/single-worker.js';
import { type PoolPlan, planNodePool } from '../../proxy/config/node-pool.js';
import { riskWarnings } from '../../settings/cluster/risks.js';
import { hostSetupSetting, parseHostSetup } from '../../settings/host-setup.js';
import {
  firstConninfo,
  type InitOptions,
  locateServer,
  programsOf,
  programsOfUnit,
  refuseUsedPort,
  type ServerLocation,
  settingsOfFlags,
} from '../../setup/init/preparation.js';
import { refuseHarmfulValues } from '../../setup/init/validate.js';
import { refused, wrongUsage } from '../../terminal/exit-codes.js';
import { earlierAsidesOf, hasNoData } from './leftovers.js';
import { clusterOfData, refuseOldNodes } from './old-nodes.js';
import { otherRestores } from './other-restores.js';
import { planRepositoryFile } from './repository-file.js';
import { debianMajor, keyOf, type Restored, type RestoreRequest, readRestored } from './restore.js';
import { firstTargetFlag, parseTargetOptions, type TargetOptions } from './target-options.js';

export interface BackupOptions extends InitOptions, TargetOptions, RepositoryFlags {
  /** True without a command, for pgBackRest's usual restore. */
  readonly fromBackup?: string | true;
  readonly reuseRepository?: boolean;
  readonly pooler?: boolean;
  readonly force?: boolean;
  readonly acceptDataLoss?: boolean;
}

export interface PreparedRestore {
  readonly request: RestoreRequest;
  /** With the programs that are expected. The backup may need others. */
  readonly server: LocalServer;
  readonly configFile: string;
  readonly place: ServerLocation;
  readonly port: number;
  /** The settings of this node that the command line decides. */
  readonly chosen: SettingValues;
  /** The result of an earlier run that was interrupted after the restore. */
  readonly earlier: Restored | null;
  /** The server that the directory holds, and that is to be moved aside. */
  readonly replaces: 'unused' | 'stopped' | null;
  /** The ports of this node and of the server that it replaces. */
  readonly ownPorts: readonly number[];
  /** They write pgBackRest's file. Null without --repository. */
  readonly fileSteps: readonly Step[] | null;
  /** Null without --pooler. */
  readonly pool: PoolPlan | null;
  readonly notes: readonly string[];
}

export async function prepareRestore(options: BackupOptions): Promise<PreparedRestore> {
  const { fromBackup, name: nodeName, dbname } = options;
  const command = fromBackup === true ? cloneCommand : fromBackup;
  const continues = options.reuseRepository === true;
  const acceptsLoss = options.acceptDataLoss === true;
  const other = firstTargetFlag(options) ?? (continues ? reuseFlag : '--accept-data-loss');
  if (command === undefined)
    throw wrongUsage(`${options.force === true ? '--force' : other} needs --from-backup`);
  if (command.trim() === '')
    throw wrongUsage('--from-backup: give a shell command that restores a backup into %d');
  const wanted = parseTargetOptions(options);
  const { settings: given, timeoutMs, port: givenPort } = nodeRequestOf(options);
  if (!continues && options.repository !== undefined) refuseWritingSettings(given);
  const dataDirectory = resolveDataPath(resolve(options.dataDirectory));
  const managerNotes = await refuseOtherManagers(dataDirectory, options);
  const owner = ownerFor(dataDirectory);
  refuseUnusableFolder(owner, dataDirectory, 'Give another directory with -D.');
  withRightsOf(owner, () => finishNewServer(dataDirectory));
  const found = cloneTarget(options.dataDirectory);
  const target = {
    ...found,
    entries: found.configFile === null ? [] : readConfigurationFile(found.configFile).entries,
  };
  if (target.configFile !== null) refuseForeignFile(target.configFile, owner.uid);
  const record = readRestored(dataDirectory);
  const earlier = record?.key === keyOf({ command, wanted, nodeName, continues }) ? record : null;
  const replaces = earlier === null ? await serverInTheWay(options, target, owner) : null;
  const place = await locateServer(options, null);
  const ownPort = Number(
    lastValue(isRunning(dataDirectory) ? found.entries : target.entries, 'port') ?? 5432,
  );
  const port = givenPort ?? (replaces === 'stopped' ? formerNodesPort(found) : undefined) ?? ownPort;
  if (earlier !== null && isRunning(dataDirectory) && port !== ownPort)
    throw wrongUsage(`--port ${port}: this server runs on port ${ownPort}`, ['Leave out --port.']);
  const listen = listenAddressesFor(place.addresses);
  if (!isRunning(dataDirectory) || port !== ownPort) await refuseUsedPort(listen, port);
  const asked = options.binDirectory === undefined ? undefined : programsOf(options.binDirectory);
  const major = debianMajor(target);
  if (major !== null) refuseUnknownVersion(`${target.configFile} is for`, major);
  const binDirectory =
    earlier?.binDirectory ??
    asked ??
    (major === null ? programsOf(programsOfUnit(dataDirectory)) : programsFor(target, undefined, major));
  // With several installations, only the backup shows which one is needed.
  if (asked !== undefined || systemInstallations().length === 1) refuseMissingDblink(binDirectory);
  const secret = await secretOf(options, owner, dataDirectory, earlier);
  // On a node, a restore_command can cost commits. So this one is only for the recovery.
  const { restore_command: _, ...lasting } = given;
  const chosen = { listen_addresses: listen, port: String(port), ...settingsOfFlags(options), ...lasting };
  await refuseBadSettings({ ...chosen, 'pg_keeper.node_name': nodeName }, owner, binDirectory);
  const conninfo = firstConninfo({ host: place.host, port, dbname, passfile: secret.passfile }, false);
  await refuseHarmfulValues(
    { owner, binDirectory, given: lasting, next: new Map(Object.entries(chosen)), conninfo },
    { facts: null, commandLine: new Map(), addresses: place.addresses, starts: true },
  );
  const configFile = target.configFile ?? join(dataDirectory, 'postgresql.conf');
  const services = options.service
    ? await planServices({ dataDirectory, configFile, binDirectory }, owner, options)
    : null;
  const ownPorts = replaces === 'unused' ? [port, ownPort] : [port];
  if (continues && replaces === 'stopped')
    await refuseOldNodes([clusterOfData(dataDirectory, owner)], { owner, ports: ownPorts });
  const host = { dataDirectory, serverConfig: configFile, owner };
  const fileSteps = await planRepositoryFile(options, host, continues);
  const pool = options.pooler === true ? await planPool(options, owner, place) : null;
  const login = { owner, username: options.username, dbname };
  return {
    request: {
      command,
      wanted: { ...wanted, ...otherRestores(options.forwarded === true, services) },
      acceptsLoss,
      nodeName,
      continues,
      // `run` cannot tell a copy from a recovery, whose clients would refuse a new authority.
      keepsAuthority: continues || options.forwarded === true,
      target,
      login,
      binDirectory: asked,
      given,
      ...secret,
    },
    server: { dataDirectory, binDirectory, services, timeoutMs },
    ...{ configFile, place, port, chosen, earlier, replaces, ownPorts, fileSteps, pool },
    notes: [
      ...managerNotes,
      ...(services?.notes ?? []),
      ...(pool?.notes ?? []),
      ...riskWarnings(lasting),
      ...earlierAsidesOf(dataDirectory).map(
        (place) => `an earlier restore has moved a server to ${place}; it stays there`,
      ),
    ],
  };
}

function refuseWritingSettings(given: SettingValues): void {
  const writes = {
    archive_command: usesHostConfig(given['archive_command']),
    'pg_keeper.backup_command': /\bpgbackrest\b(?!.*--(config|repo\d*-path))/.test(
      given['pg_keeper.backup_command'] ?? '',
    ),
    [hostSetupSetting]: parseHostSetup(given[hostSetupSetting] ?? '').parts.includes('backups'),
  };
  const [name] = Object.entries(writes).find(([, isWriting]) => isWriting) ?? [];
  if (name !== undefined)
    throw wrongUsage(`--set ${name} would write to the repository, which is only read without ${reuseFlag}`, [
      `If the old cluster is gone for good, add ${reuseFlag}. Give a copy an empty repository afterwards, with pgkeeper backup setup.`,
    ]);
}

function planPool(
  { service, timeout }: BackupOptions,
  owner: ServerOwner,
  { host }: ServerLocation,
): Promise<PoolPlan> {
  if (!service) throw wrongUsage('--pooler installs services, so it cannot be used with --no-service');
  return planNodePool({ owner, host, timeout, master: null, clientNetworks: [] });
}

async function serverInTheWay(
  options: BackupOptions,
  { dataDirectory }: CloneTarget,
  owner: ServerOwner,
): Promise<PreparedRestore['replaces']> {
  const other = 'Give an empty or new directory with -D.';
  const mayEndWorker = options.reuseRepository === true && isStoppedNode(dataDirectory);
  if (!mayEndWorker && existsSync(dirname(dataDirectory)) && (await workerRuns(dataDirectory)))
    throw refused(`${dataDirectory} is in use: a worker or another pgkeeper command runs there`, [
      other,
      `To take this node's cluster back in time, run pgkeeper stop first, and give ${reuseFlag} and --force.`,
    ]);
  if (hasNoData(dataDirectory)) return null;
  if (!existsSync(join(dataDirectory, 'PG_VERSION')))
    throw refused(`${dataDirectory} is not empty, and is not a PostgreSQL data directory`, [other]);
  const runs = isRunning(dataDirectory);
  if (runs && !(await isUnused(directoryAt(options.dataDirectory), owner)))
    throw refused(`${dataDirectory} is not empty: it holds a server that runs`, [other]);
  if (!canReplace(dataDirectory))
    throw refused(`${dataDirectory} is not empty: it holds a server that cannot be moved aside`, [
      'It is a mount point or a link, has tablespaces or its WAL elsewhere, or its parent is not writable.',
      'Move its files away yourself, or give an empty directory with -D.',
    ]);
  if (!runs && options.force !== true)
    throw refused(`${dataDirectory} is not empty: it holds a server that does not run`, [
      `${other} Or add --force: that server's data is then moved aside, not deleted.`,
    ]);
  return runs ? 'unused' : 'stopped';
}

/** A new password keeps the workers of the old cluster out, also if this node has the address of an old one. */
async function secretOf(
  options: BackupOptions,
  owner: ServerOwner,
  dataDirectory: string,
  earlier: Restored | null,
): Promise<Pick<RestoreRequest, 'passfile' | 'password'>> {
  const passfile =
    earlier?.passfile ??
    (options.passfile === undefined ? newPassfile(owner, dataDirectory) : resolve(options.passfile));
  const hint = 'Give another place for the password with --passfile.';
  refuseUnusablePassfile(owner, passfile, [options.passfile, options.passwordFile], hint);
  const [given, stored] = [
    await givenPassword(options, workerRole),
    storedPassword(owner, passfile, workerRole),
  ];
  if (given !== null && stored !== undefined && given !== stored)
    throw refused(`${passfile} has another password of ${workerRole}, which a cluster may use`, [hint]);
  if (earlier !== null && stored === undefined)
    throw refused(`the password that the interrupted run has set is no longer in ${passfile}`, [
      `Put that file back, or empty ${dataDirectory} to restore again.`,
    ]);
  return { passfile, password: validateNewPassword(given ?? stored ?? generatePassword()) };
}
