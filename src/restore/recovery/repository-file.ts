/** Gives the host pgBackRest's file before a restore. This only reads from the repository. */

import { readHostConfig, wholeText } from '../../backup/setup/config-file.js';
import { stanza } from '../../backup/setup/config-text.js';
import { isUsersConfig, planFile, refuseOtherConfig } from '../../backup/setup/decision.js';
import { RepositoryFolder } from '../../backup/setup/folder.js';
import { type LocalHost, placeOf, refuseOtherNodesFile } from '../../backup/setup/local-host.js';
import { refuseUnwritableFile } from '../../backup/setup/open-repository.js';
import { PgBackRest } from '../../backup/setup/pgbackrest.js';
import { RemoteRepository } from '../../backup/setup/remote-repository.js';
import { chooseRepository, readRepositoryFlags } from '../../backup/setup/repository-choice.js';
import type { RepositoryFlags } from '../../backup/setup/s3-options.js';
import { hostSteps } from '../../backup/setup/steps.js';
import type { Step } from '../../host/machine/plan.js';
import { findDataDirectory } from '../../process/data-directory.js';
import { refused } from '../../terminal/exit-codes.js';

/** Null without the flags. With `willWrite`, a folder must also be writable. */
export async function planRepositoryFile(
  flags: RepositoryFlags,
  server: Pick<LocalHost, 'dataDirectory' | 'serverConfig' | 'owner'>,
  willWrite: boolean,
): Promise<readonly Step[] | null> {
  const given = readRepositoryFlags(flags);
  if (given.repository === null && given.options.size === 0) return null;
  const { dataDirectory, serverConfig, owner } = server;
  const host = { ...server, directory: findDataDirectory(dataDirectory), nodeName: null };
  const config = readHostConfig(serverConfig, owner);
  const { repository, storage } = await chooseRepository(given, config);
  const place = placeOf(host, repository);
  refuseOtherConfig(config, place, given.options);
  refuseOtherNodesFile(config, place);
  const tool = new PgBackRest(host);
  tool.refuseUnusable(wholeText(config));
  const isFolder = repository.startsWith('/');
  // Its constructor refuses a folder that the server could not archive into.
  if (isFolder && willWrite) new RepositoryFolder(repository, owner, dataDirectory);
  const planned = isFolder ? new Map([['repo1-path', repository]]) : storage;
  const reader = isUsersConfig(config) ? tool : new PgBackRest(host, planned);
  const state = await reader.readState();
  if (state.systemIdentifier === null || !state.isUsed)
    throw refused(`${repository} has no backup in the stanza ${stanza}; nothing was changed`, [
      `Give the repository of the old cluster, and check its ${isFolder ? 'mount' : 'endpoint'}.`,
    ]);
  // With a RepositoryFolder, or with nodes in `sharing`, the steps would write probes into the repository.
  const store = await RemoteRepository.open(repository, reader, state);
  const opened = {
    tool,
    reader,
    store,
    state,
    recorded: await store.readRetention(),
    release: await tool.release(),
  };
  const file = planFile({ ...opened, place, storage, config, nodes: null });
  refuseUnwritableFile(config, file, owner);
  return hostSteps({ ...opened, host, repository, config, file, sharing: [] });
}
