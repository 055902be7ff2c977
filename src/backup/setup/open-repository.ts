/** Checks that this host can use a repository, and reads what that holds. It changes nothing. */
import { dirname } from 'node:path';
import { isRoot, mayWrite, type ServerOwner } from '../../host/machine/owner.js';
import { refused } from '../../terminal/exit-codes.js';
import { shellWord } from '../../text/shell-word.js';
import { configVariable, type HostConfig, wholeText } from './config-file.js';
import { type Options, optionsOf, type Place, parseConfig, passphraseOption } from './config-text.js';
import { type FilePlan, isUsersConfig, refuseOtherConfig } from './decision.js';
import { RepositoryFolder } from './folder.js';
import { type LocalHost, refuseOtherNodesFile } from './local-host.js';
import { emptyRepository, PgBackRest, type RepositoryState } from './pgbackrest.js';
import { RemoteRepository } from './remote-repository.js';
import type { GivenRepository } from './repository-choice.js';

export interface RepositoryRequest {
  readonly host: LocalHost;
  readonly config: HostConfig;
  readonly place: Place;
  readonly given: GivenRepository;
  /** The options that our file gets for S3. */
  readonly storage: Options;
}

export interface OpenedRepository {
  /** It uses the host's file. */
  readonly tool: PgBackRest;
  /** It works before that file is written. */
  readonly reader: PgBackRest;
  readonly store: RepositoryFolder | RemoteRepository;
  readonly state: RepositoryState;
  /** The retention that the repository has recorded. */
  readonly recorded: readonly string[] | null;
  /** Of pgBackRest 2 on this host. */
  readonly release: number;
}

export async function openRepository(request: RepositoryRequest): Promise<OpenedRepository> {
  const { host, config, place, given, storage } = request;
  const [{ dataDirectory, owner }, { repository }] = [host, place];
  refuseOtherConfig(config, place, given.options);
  refuseOtherNodesFile(config, place);
  const tool = new PgBackRest(host);
  tool.refuseUnusable(wholeText(config));
  const folder = repository.startsWith('/') ? new RepositoryFolder(repository, owner, dataDirectory) : null;
  // The server's user may be able to write pgBackRest's file, and so must not choose what root gives away.
  if (folder?.needsOwner === true && given.repository === null)
    throw refused(`the user ${owner.name} may not write to ${repository}; nothing was changed`, [
      `If that directory is meant for the backups, add --repository ${shellWord(repository)}. The command then gives it to ${owner.name}.`,
    ]);
  // Our file is written only when its options have reached the repository.
  const planned = folder === null ? storage : new Map([['repo1-path', repository]]);
  const reader = isUsersConfig(config) ? tool : new PgBackRest(host, planned);
  const state = folder?.needsOwner === true ? emptyRepository : await reader.readState();
  const store = folder ?? (await RemoteRepository.open(repository, reader, state));
  return { tool, reader, store, state, recorded: await store.readRetention(), release: await tool.release() };
}

export function refuseUnwritableFile(config: HostConfig, file: FilePlan, owner: ServerOwner): void {
  if (file.text !== null && (config.isChosen || !isRoot()) && !mayWrite(owner, dirname(config.path)))
    throw refused(`the user ${owner.name} may not write ${config.path}`, [
      config.isChosen ? `Correct ${configVariable} in the server's file "environment".` : 'Run this as root.',
    ]);
}

export function hostNotes(
  store: OpenedRepository['store'],
  config: HostConfig,
  place: Place,
  file: FilePlan,
): readonly string[] {
  return [
    ...(store instanceof RepositoryFolder && store.isOnRootFileSystem
      ? [`${store.path} is on this host's root file system, and would be lost with it; is a mount missing?`]
      : []),
    ...(config.isChosen ? [`backups need ${configVariable} in the environment of the worker too`] : []),
    ...file.notes,
    ...(isUsersConfig(config) ? portNotes(config, place) : []),
    ...(optionsOf(file.text ?? wholeText(config)).has(passphraseOption)
      ? [
          `the repository is encrypted. Keep a copy of the passphrase (${passphraseOption}) away from these hosts: without it, no backup can be restored`,
        ]
      : []),
  ];
}

/** Archiving needs no port, so only the first backup would fail. */
function portNotes(config: HostConfig, { port }: Place): readonly string[] {
  if (port === null || port === parseConfig(wholeText(config)).port) return [];
  return [`backups need pg1-port=${port} in [main] of ${config.path}`];
}
