/** `join`: gives this host the cluster's repository, and proves that it reaches it. It changes no setting of the cluster. */

import { join } from 'node:path';
import { type HostConfig, readHostConfig, wholeText } from '../../backup/setup/config-file.js';
import { originOf, parseConfig } from '../../backup/setup/config-text.js';
import { isUsersConfig, planFile } from '../../backup/setup/decision.js';
import { RepositoryFolder } from '../../backup/setup/folder.js';
import { type LocalHost, refuseMissingLogin } from '../../backup/setup/local-host.js';
import { askNode, type NodeFacts, refuseOtherFolders } from '../../backup/setup/nodes.js';
import {
  hostNotes,
  type OpenedRepository,
  openRepository,
  refuseUnwritableFile,
} from '../../backup/setup/open-repository.js';
import type { HostPlan } from '../../backup/setup/preparation.js';
import {
  chooseRepository,
  type GivenRepository,
  readRepositoryFlags,
} from '../../backup/setup/repository-choice.js';
import { optionsWithoutFlag, type RepositoryFlags } from '../../backup/setup/s3-options.js';
import { archives } from '../../backup/setup/settings.js';
import { hostSteps } from '../../backup/setup/steps.js';
import { withSession } from '../../cluster/connection/session.js';
import type { SettingValues } from '../../host/machine/options.js';
import type { Step } from '../../host/machine/plan.js';
import { directoryAt } from '../../host/node/local-server.js';
import { actingAs } from '../../process/change-user.js';
import { hostSetupSetting } from '../../settings/host-setup.js';
import { refused, wrongUsage } from '../../terminal/exit-codes.js';
import { printStderr } from '../../terminal/output.js';
import { type HostSetupPlan, noHostSetup } from './host-plan.js';
import { refuseOtherPassphrase, repositoryFlagsIn } from './master-repository.js';
import { plannedPlace } from './planned-place.js';

export type SecretFlags = Pick<RepositoryFlags, 'secretsFile' | 's3CaFile'>;

export interface Peer {
  readonly name: string;
  /** It has the password. */
  readonly conninfo: string;
}

export interface FurtherNode extends Peer {
  readonly host: LocalHost;
  /** Its port and its socket folders, if `join` chooses them. */
  readonly settings: SettingValues;
  readonly master: Peer;
  /** The registered nodes but this one. */
  readonly others: readonly Peer[];
  readonly systemIdentifier: string;
}

export interface FurtherBackups extends HostSetupPlan {
  /** The first backup has ended. */
  readonly hasBackup: boolean;
}

export async function planFurtherBackups(node: FurtherNode, flags: SecretFlags): Promise<FurtherBackups> {
  const { host, systemIdentifier } = node;
  const config = readHostConfig(host.serverConfig, host.owner);
  const peer = await findPeer(node, config);
  const given = repositoryOf(peer, config, flags);
  const { repository, storage } = await chooseRepository(given, config);
  refuseOtherPassphrase(peer.name, wholeText(peer.config), storage);
  const place = plannedPlace(host, node.settings, repository);
  const opened = await openRepository({ host, config, place, given, storage });
  const { store, reader } = opened;
  refuseOtherStorage(peer, opened, repository, systemIdentifier);
  const file = planFile({ ...opened, place, storage, config, nodes: [peer] });
  refuseUnwritableFile(config, file, host.owner);
  const plan: HostPlan = { ...opened, host, repository, config, file, sharing: [] };
  return {
    ...noHostSetup,
    repository,
    hasBackup: await reader.hasBackup(),
    notes: hostNotes(store, config, place, file),
    first: [shareStep(node, plan, peer), ...hostSteps(plan)],
    beforeRegistration: serverSteps(node, plan),
  };
}

const hasFile = ({ config }: NodeFacts): boolean => originOf(wholeText(config)) !== 'unused';

/** The node whose file counts: the master. If that is this node, which may lack the file, any other will do too. */
async function findPeer(
  { name, master, others }: FurtherNode,
  { additions }: HostConfig,
): Promise<NodeFacts> {
  const ask = (peer: Peer): Promise<NodeFacts> =>
    withSession(peer.conninfo, ({ client }) =>
      askNode(client, { ...peer, isMaster: peer === master }, additions),
    );
  const facts = await ask(master);
  const optOut = `If the cluster is to have no backups, remove that word: pgkeeper set ${hostSetupSetting}=...`;
  if (!archives(facts))
    throw refused(
      `${hostSetupSetting} names backups, but ${master.name} does not archive with pgBackRest's stanza main`,
      ['Run pgkeeper backup setup --repository ... on the hosts of the cluster first.', optOut],
    );
  if (hasFile(facts)) return facts;
  for (const other of master.name === name ? others : []) {
    const theirs = await ask(other).catch(() => null);
    if (theirs !== null && hasFile(theirs)) return theirs;
  }
  throw refused(
    `${hostSetupSetting} names backups, but ${master.name} has no file of pgkeeper backup setup`,
    [`Run pgkeeper backup setup --repository ... on ${master.name} first.`, optOut],
  );
}

function repositoryOf(
  peer: NodeFacts,
  config: HostConfig,
  { secretsFile, s3CaFile }: SecretFlags,
): GivenRepository {
  const text = wholeText(peer.config);
  const secrets = {
    ...(secretsFile === undefined ? {} : { secretsFile }),
    ...(s3CaFile === undefined ? {} : { s3CaFile }),
  };
  const hasSecrets = Object.keys(secrets).length > 0;
  if (isUsersConfig(config)) {
    const own = parseConfig(wholeText(config)).repository;
    const theirs = parseConfig(text).repository;
    if (theirs !== '' && own !== theirs)
      throw refused(
        `pgBackRest's settings on this host are your own, and name another repository than those of ${peer.name}`,
        [`Make ${theirs} the first repository in ${config.path}, or move your settings away.`],
      );
    return {
      repository: own === '' ? null : own,
      options: hasSecrets ? readRepositoryFlags(secrets).options : new Map(),
    };
  }
  if (originOf(text) === 'edited')
    throw refused(
      `pgBackRest's settings on ${peer.name} name a repository or a server in your own way, and root takes no such options from another host`,
      [
        `Copy ${peer.config.path} from ${peer.name} to this host, with its files in conf.d, and correct pg1-path in it. Then run this again.`,
      ],
    );
  const flags = repositoryFlagsIn(peer.name, text);
  if (flags.s3Endpoint === undefined) {
    if (hasSecrets)
      throw wrongUsage(
        `--secrets-file and --s3-ca-file are for S3, and the backups go to ${flags.repository}`,
        ['Leave them out.'],
      );
    return readRepositoryFlags(flags);
  }
  // The user must see where the keys go before typing them.
  printStderr(
    `The backups of ${peer.name} go to ${flags.repository} at ${flags.s3Endpoint}, in the region ${flags.s3Region}.`,
  );
  const given = readRepositoryFlags({ ...flags, ...secrets });
  const own = parseConfig(config.text ?? '').storage;
  const left = optionsWithoutFlag(parseConfig(text).storage).filter(
    (name) => !given.options.has(name) && !own.has(name),
  );
  if (left.length > 0)
    printStderr(
      `note: these options of ${peer.name} are not taken over; give their lines in --secrets-file: ${left.join(', ')}`,
    );
  return given;
}

/** The path comes from another host, so root never gives that directory away. */
function refuseOtherStorage(
  peer: NodeFacts,
  { store, state }: OpenedRepository,
  repository: string,
  systemIdentifier: string,
): void {
  if (state.systemIdentifier === systemIdentifier) return;
  const what = state.systemIdentifier === null ? 'has none of its files' : 'belongs to another cluster';
  throw refused(
    `${peer.name} archives into ${repository}, but on this host that ${what}; nothing was changed`,
    [
      store instanceof RepositoryFolder
        ? "Mount the same storage there. The servers' user needs the same uid on all hosts."
        : `Check that the endpoint leads to the same storage as on ${peer.name}.`,
    ],
  );
}

function probe({ owner }: LocalHost, folder: RepositoryFolder, reader: Peer): Promise<void> {
  return folder.withProbe((name) =>
    actingAs(owner, () => refuseOtherFolders([reader], join(folder.path, name), name)),
  );
}

/** It comes before the copy, which might otherwise restore from a stale copy of the repository. */
function shareStep({ name }: FurtherNode, { host, store, repository }: HostPlan, peer: Peer): Step {
  if (store instanceof RepositoryFolder)
    return {
      text: `prove that this host shares ${repository} with ${peer.name}`,
      run: () => probe(host, store, peer),
    };
  return {
    text: `prove that this host can write to ${repository}`,
    run: () => store.mark(name),
  };
}

/** The server's unit may have other mounts than this command, and the copy has brought the master's rules. */
function serverSteps(node: FurtherNode, { host, store, config, reader }: HostPlan): readonly Step[] {
  const run = async (): Promise<void> => {
    if (store instanceof RepositoryFolder) await probe(host, store, node);
    else if (!isUsersConfig(config)) await reader.tryDeleting();
    if (!isUsersConfig(config)) await refuseMissingLogin(host, directoryAt(host.dataDirectory));
  };
  return [{ text: 'check that this server could archive and be backed up as master', run }];
}
