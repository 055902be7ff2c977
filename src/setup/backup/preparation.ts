/** `pgkeeper backup setup`: checks everything and decides everything, before the first change. */
import { dirname } from 'node:path';
import { readIdentity } from '../../process/control-file.js';
import { settingsOfServer } from '../../process/start-configuration.js';
import { refused } from '../../terminal/exit-codes.js';
import { parseTimeout } from '../../terminal/timeout-option.js';
import { isRoot, mayWrite } from '../host/owner.js';
import { isRunning, isStandby } from '../node/local-server.js';
import { configVariable, type HostConfig, readHostConfig } from './config-file.js';
import { leadsTo } from './config-text.js';
import {
  type FilePlan,
  isSetUp,
  isUsersConfig,
  planFile,
  refuseOtherConfig,
  refuseWrongRepository,
  usedRepository,
} from './decision.js';
import { parseRepository, RepositoryFolder } from './folder.js';
import {
  asWorker,
  findLocalHost,
  type LocalHost,
  placeOf,
  refuseMissingLogin,
  refuseOtherNodesFile,
} from './local-host.js';
import { type NodeFacts, type Survey, surveyNodes } from './nodes.js';
import { emptyRepository, PgBackRest, type RepositoryState } from './pgbackrest.js';
import { archives, planSettings, refuseOtherArchiver, type SettingsPlan } from './settings.js';

export interface SetupOptions {
  readonly repository?: string;
  readonly dataDirectory?: string;
  readonly reuseRepository?: boolean;
  readonly restart?: boolean;
  readonly dryRun?: boolean;
  readonly timeout: string;
  readonly json?: boolean;
}

/** What is left for the cluster, once every node has the file. */
export interface ClusterPlan extends SettingsPlan {
  readonly nodes: readonly NodeFacts[];
  /** The nodes on which archive_mode is not in force. */
  readonly toRestart: readonly string[];
}

export interface PreparedSetup {
  readonly host: LocalHost;
  readonly tool: PgBackRest;
  readonly folder: RepositoryFolder;
  readonly config: HostConfig;
  readonly file: FilePlan;
  readonly state: RepositoryState;
  readonly timeoutMs: number;
  /** This node, and those that have the file. Empty if this host is no node. */
  readonly sharing: readonly NodeFacts[];
  /** The other nodes. */
  readonly waitingFor: readonly string[];
  /** Null if this host is no node, or while it waits for one. */
  readonly cluster: ClusterPlan | null;
  readonly notes: readonly string[];
}

export async function prepareSetup(options: SetupOptions): Promise<PreparedSetup> {
  const repository = parseRepository(options.repository);
  const timeoutMs = parseTimeout(options);
  const host = findLocalHost(options.dataDirectory);
  const { dataDirectory, owner, directory } = host;
  const survey = await surveyOf(host);
  const nodes = survey?.nodes ?? null;
  refuseOtherArchiver(nodes ?? []);
  // pgBackRest compares its path with the server's as text, and -D may be a link.
  const own = nodes?.find(({ name }) => name === host.nodeName);
  const place = placeOf({ directory, dataDirectory: own?.dataDirectory ?? dataDirectory }, repository);
  const config = readHostConfig(host.serverConfig, owner);
  refuseOtherConfig(config, place);
  refuseOtherNodesFile(config, place);
  const tool = new PgBackRest(host);
  tool.refuseUnusable(config.text ?? '');
  const folder = new RepositoryFolder(repository, owner, dataDirectory);
  const state = folder.needsOwner
    ? emptyRepository
    : await tool.readState(isUsersConfig(config) ? undefined : repository);
  const situation = { place, config, state, nodes, recorded: folder.readRetention() };
  const mayReuse = options.reuseRepository === true;
  if (nodes !== null)
    refuseWrongRepository(situation, nodes, readIdentity(dataDirectory).systemIdentifier, mayReuse);
  else if (
    state.isUsed &&
    !mayReuse &&
    !leadsTo(config.text, repository, dataDirectory) &&
    wouldArchive(host)
  )
    throw usedRepository(repository);
  const file = planFile(situation);
  if (file.text !== null && (config.isChosen || !isRoot()) && !mayWrite(owner, dirname(config.path)))
    throw refused(`the user ${owner.name} may not write ${config.path}`, [
      config.isChosen ? `Correct ${configVariable} in the server's file "environment".` : 'Run this as root.',
    ]);
  if (nodes !== null && directory !== null && !isUsersConfig(config))
    await refuseMissingLogin(host, directory);

  const sharing = (nodes ?? []).filter((node) => node.name === host.nodeName || isSetUp(node, repository));
  const silent = survey?.silent ?? [];
  const waitingFor = [...(nodes ?? []).filter((node) => !sharing.includes(node)), ...silent]
    .map(({ name }) => name)
    .sort();
  const cluster = nodes === null || waitingFor.length > 0 ? null : clusterPlanOf(nodes);
  const notes = [
    ...(folder.isOnRootFileSystem
      ? [`${repository} is on this host's root file system, and would be lost with it; is a mount missing?`]
      : []),
    ...(config.isChosen ? [`backups need ${configVariable} in the environment of the worker too`] : []),
    ...file.notes,
    ...silent.map(({ name, why }) => `${name} cannot be asked: ${why}`),
    ...(cluster?.notes ?? []),
  ];
  return { host, tool, folder, config, file, state, timeoutMs, sharing, waitingFor, cluster, notes };
}

async function surveyOf(host: LocalHost): Promise<Survey | null> {
  const { nodeName, dataDirectory } = host;
  if (nodeName === null || host.directory === null) return null;
  if (!isRunning(dataDirectory))
    throw refused(`the server of ${nodeName} does not run, so the cluster cannot be asked`, [
      'Start it, or finish its init or join. Then run this command again.',
    ]);
  return asWorker(host, (session) => surveyNodes(session, nodeName));
}

/** A server that was restored by hand may have its origin's archive_command, and lack only the file. */
function wouldArchive({ directory, dataDirectory }: LocalHost): boolean {
  if (directory === null || isStandby(dataDirectory)) return false;
  return archives({ settings: Object.fromEntries(settingsOfServer(dataDirectory)) });
}

function clusterPlanOf(nodes: readonly NodeFacts[]): ClusterPlan {
  const toRestart = nodes.filter(({ hasArchiver }) => !hasArchiver).map(({ name }) => name);
  return { ...planSettings(nodes), nodes, toRestart };
}
