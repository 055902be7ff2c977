/** `pgkeeper backup setup`: checks everything and decides everything, before the first change. */

import { isRunning, isStandby } from '../../host/node/local-server.js';
import { readIdentity } from '../../process/control-file.js';
import { readDataMajor } from '../../process/data-version.js';
import { settingsOfServer } from '../../process/start-configuration.js';
import { refused } from '../../terminal/exit-codes.js';
import { parseTimeout } from '../../terminal/timeout-option.js';
import { type HostConfig, readHostConfig, wholeText } from './config-file.js';
import { leadsTo, type Options, optionsOf } from './config-text.js';
import {
  type FilePlan,
  isSetUp,
  isUsersConfig,
  planFile,
  refuseWrongRepository,
  usedRepository,
} from './decision.js';
import { RepositoryFolder } from './folder.js';
import { asWorker, findLocalHost, type LocalHost, placeOf, refuseMissingLogin } from './local-host.js';
import { type NodeFacts, type Survey, surveyNodes } from './nodes.js';
import { hostNotes, type OpenedRepository, openRepository, refuseUnwritableFile } from './open-repository.js';
import { chooseRepository, confirmPassphrase, type GivenRepository } from './repository-choice.js';
import { type RepositoryFlags, refuseMisreadPassphrase } from './s3-options.js';
import { archives, planSettings, refuseOtherArchiver, type SettingsPlan } from './settings.js';
import { sharingRemote } from './sharing.js';

export interface SetupOptions extends RepositoryFlags {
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

export interface HostPlan extends OpenedRepository {
  readonly host: LocalHost;
  /** Its path or URL. */
  readonly repository: string;
  readonly config: HostConfig;
  readonly file: FilePlan;
  /** This node, and those that have the file. Empty if this host is no node. */
  readonly sharing: readonly NodeFacts[];
}

export interface PreparedSetup extends HostPlan {
  readonly timeoutMs: number;
  /** The other nodes. */
  readonly waitingFor: readonly string[];
  /** Null if this host is no node, or while it waits for one. */
  readonly cluster: ClusterPlan | null;
  readonly notes: readonly string[];
}

/** `given` is the result of `readRepositoryFlags`. */
export async function prepareSetup(options: SetupOptions, given: GivenRepository): Promise<PreparedSetup> {
  const timeoutMs = parseTimeout(options);
  const host = findLocalHost(options.dataDirectory);
  const { dataDirectory, owner, directory } = host;
  const config = readHostConfig(host.serverConfig, owner);
  const chosen = await chooseRepository(given, config);
  const { repository, storage } = chosen;
  const survey = await surveyOf(host, config);
  const nodes = survey?.nodes ?? null;
  refuseOtherArchiver(nodes ?? []);
  // pgBackRest compares its path with the server's as text, and -D may be a link.
  const own = nodes?.find(({ name }) => name === host.nodeName);
  const place = placeOf({ directory, dataDirectory: own?.dataDirectory ?? dataDirectory }, repository);
  const systemIdentifier = nodes === null ? null : readIdentity(dataDirectory).systemIdentifier;
  const opened = await openRepository({ host, config, place, given, storage });
  const { store, state, tool } = opened;
  if (directory !== null) await tool.refuseOlderThan(readDataMajor(dataDirectory));
  const situation = { ...opened, place, storage, config, nodes };
  const mayReuse = options.reuseRepository === true;
  if (nodes !== null) refuseWrongRepository(situation, nodes, systemIdentifier, mayReuse);
  else if (
    state.isUsed &&
    !mayReuse &&
    !leadsTo(wholeText(config), repository, dataDirectory) &&
    wouldArchive(host)
  )
    throw usedRepository(repository);
  const file = planFile(situation);
  refuseUnwritableFile(config, file, owner);
  if (nodes !== null && directory !== null && !isUsersConfig(config))
    await refuseMissingLogin(host, directory);

  const text = file.text ?? wholeText(config);
  const others = (nodes ?? []).filter((node) => node !== own);
  const hasStanza = state.systemIdentifier !== null;
  if (nodes !== null && !hasStanza) refuseMisreadPassphrase(optionsOf(text));
  const alike =
    store instanceof RepositoryFolder
      ? others.filter((node) => isSetUp(node, repository))
      : sharingRemote(others, {
          repository,
          text,
          textBefore: wholeText(config),
          hasAdditions: config.additions.length > 0,
          hasStanza,
          isArchiving: hasStanza && (nodes ?? []).some(archives),
          hasMark: (node) => store.hasMark(node),
        });
  if (chosen.isTyped && !hasStanza && alike.length === 0) await confirmPassphrase(chosen);
  const sharing = (nodes ?? []).filter((node) => node === own || alike.includes(node));
  const unproved = store instanceof RepositoryFolder ? [] : alike.filter(({ name }) => !store.hasMark(name));
  const silent = survey?.silent ?? [];
  const waitingFor = [...(nodes ?? []).filter((node) => !sharing.includes(node)), ...silent]
    .map(({ name }) => name)
    .sort();
  const cluster = nodes === null || waitingFor.length > 0 ? null : clusterPlanOf(nodes, optionsOf(text));
  const notes = [
    ...hostNotes(store, config, place, file),
    ...unproved.map(
      ({ name }) =>
        `the file of ${name} names this repository; to prove that ${name} reaches it, run this command there too`,
    ),
    ...(store instanceof RepositoryFolder && config.additions.length > 0 && waitingFor.length > 0
      ? ["another host's files in conf.d are found only if they have the names of this host's"]
      : []),
    ...silent.map(({ name, why }) => `${name} cannot be asked: ${why}`),
    ...(cluster?.notes ?? []),
  ];
  return { ...opened, host, repository, config, file, timeoutMs, sharing, waitingFor, cluster, notes };
}

async function surveyOf(host: LocalHost, { additions }: HostConfig): Promise<Survey | null> {
  const { nodeName, dataDirectory } = host;
  if (nodeName === null || host.directory === null) return null;
  if (!isRunning(dataDirectory))
    throw refused(`the server of ${nodeName} does not run, so the cluster cannot be asked`, [
      'Start it, or finish its init or join. Then run this command again.',
    ]);
  return asWorker(host, (session) => surveyNodes(session, nodeName, additions));
}

/** A server that was restored by hand may have its origin's archive_command, and lack only the file. */
function wouldArchive({ directory, dataDirectory }: LocalHost): boolean {
  if (directory === null || isStandby(dataDirectory)) return false;
  return archives({ settings: Object.fromEntries(settingsOfServer(dataDirectory)) });
}

function clusterPlanOf(nodes: readonly NodeFacts[], options: Options): ClusterPlan {
  const toRestart = nodes.filter(({ hasArchiver }) => !hasArchiver).map(({ name }) => name);
  return { ...planSettings(nodes, options), nodes, toRestart };
}
