/** `init --repository`: checks the repository, and plans the steps of `backup setup` around the server's start. */

import { type HostConfig, readHostConfig, wholeText } from '../../backup/setup/config-file.js';
import { leadsTo, optionsOf, originOf, parseConfig } from '../../backup/setup/config-text.js';
import { isUsersConfig, planFile } from '../../backup/setup/decision.js';
import { type LocalHost, refuseMissingLogin } from '../../backup/setup/local-host.js';
import { hostNotes, openRepository, refuseUnwritableFile } from '../../backup/setup/open-repository.js';
import type { RepositoryState } from '../../backup/setup/pgbackrest.js';
import type { HostPlan } from '../../backup/setup/preparation.js';
import {
  chooseRepository,
  confirmPassphrase,
  type GivenRepository,
} from '../../backup/setup/repository-choice.js';
import { refuseMisreadPassphrase } from '../../backup/setup/s3-options.js';
import { archives } from '../../backup/setup/settings.js';
import { hostSteps, orRollBack, remoteSteps, stanzaSteps } from '../../backup/setup/steps.js';
import { verifyArchive } from '../../backup/setup/verify-archive.js';
import type { SettingValues } from '../../host/machine/options.js';
import type { Step } from '../../host/machine/plan.js';
import { settingsInBlock, writeSettings } from '../../host/machine/server-settings.js';
import { type Login, withSuperuser } from '../../host/machine/superuser.js';
import { directoryAt, isRunning, type LocalServer, restartServer } from '../../host/node/local-server.js';
import { readIdentity } from '../../process/control-file.js';
import { reloadBySignal } from '../../process/reload.js';
import { refused } from '../../terminal/exit-codes.js';
import { type HostSetupPlan, noHostSetup } from './host-plan.js';
import { plannedPlace } from './planned-place.js';

export interface FirstNode {
  readonly name: string;
  readonly host: LocalHost;
  readonly server: LocalServer;
  readonly login: Login;
  /** The values in the server's files so far. */
  readonly files: SettingValues;
  /** The values that `init` writes. */
  readonly settings: SettingValues;
  /** The names of those that this run adds for the pool and the backups. */
  readonly added: readonly string[];
}

export async function planFirstBackups(node: FirstNode, given: GivenRepository): Promise<HostSetupPlan> {
  const { host, name } = node;
  const { dataDirectory, directory, owner } = host;
  const config = readHostConfig(host.serverConfig, owner);
  const chosen = await chooseRepository(given, config);
  const { repository, storage } = chosen;
  const isArchiving = archives({ settings: node.files });
  if (isArchiving) refuseMove(config, repository);
  const place = plannedPlace(host, node.settings, repository);
  const systemIdentifier = directory === null ? null : readIdentity(dataDirectory).systemIdentifier;
  const opened = await openRepository({ host, config, place, given, storage });
  const { state, store } = opened;
  const isOwn = isArchiving && leadsTo(wholeText(config), repository, place.dataDirectory);
  refuseUsed(repository, state, systemIdentifier, isOwn);
  const file = planFile({ ...opened, place, storage, config, nodes: [] });
  refuseUnwritableFile(config, file, owner);
  if (state.systemIdentifier === null) refuseMisreadPassphrase(optionsOf(file.text ?? wholeText(config)));
  if (directory !== null && isRunning(dataDirectory) && !isUsersConfig(config))
    await refuseMissingLogin(host, directory);
  if (chosen.isTyped && state.systemIdentifier === null) await confirmPassphrase(chosen);

  const plan: HostPlan = { ...opened, host, repository, config, file, sharing: [] };
  // The stanza must exist before the server archives, and needs the server's pg_control.
  const stanza = [...remoteSteps(plan, name), ...stanzaSteps(plan)];
  return {
    ...noHostSetup,
    repository,
    notes: hostNotes(store, config, place, file),
    first: [...hostSteps(plan), ...(directory === null ? [] : stanza)],
    beforeStart: directory === null ? stanza : [],
    beforeRegistration: [verifyStep(node, plan)],
  };
}

function refuseMove(config: HostConfig, repository: string): void {
  const text = wholeText(config);
  const present = originOf(text) === 'unused' ? repository : parseConfig(text).repository;
  if (present !== repository)
    throw refused(`this server archives into ${present}; nothing was changed`, [
      'Give that repository. To move to another one, see "Change the repository" in docs/backups.md.',
    ]);
}

function refuseUsed(
  repository: string,
  state: RepositoryState,
  systemIdentifier: string | null,
  isOwn: boolean,
): void {
  const isForeign = state.systemIdentifier !== null && state.systemIdentifier !== systemIdentifier;
  if (!isForeign && (isOwn || !state.isUsed)) return;
  throw refused(`${repository} is in use by another cluster, or was; nothing was changed`, [
    'Give an empty repository, such as a new directory in that one.',
    'To restore its backups, use init --from-backup: docs/disaster-recovery.md',
    ...(isForeign
      ? []
      : [
          'If this very server has written them, leave out --repository, and then run pgkeeper backup setup --reuse-repository.',
        ]),
  ]);
}

/** It comes before the worker starts, which would take a backup at once, and report a failing archive. */
function verifyStep(node: FirstNode, { tool }: HostPlan): Step {
  const { server, login, added } = node;
  const verify = (): Promise<string> =>
    verifyArchive(
      (work) => withSuperuser(directoryAt(server.dataDirectory), login, work),
      tool,
      server.timeoutMs,
    );
  return {
    text: 'verify that a WAL segment reaches the repository',
    run: () =>
      orRollBack(added.length === 0 ? [] : [() => removeAdded(node)], 'the archive settings', verify),
  };
}

/** A failing archive would fill the disk. */
async function removeAdded({ host, server, added }: FirstNode): Promise<void> {
  const kept = Object.entries(settingsInBlock(host.serverConfig) ?? {}).filter(
    ([name]) => !added.includes(name),
  );
  writeSettings(host.serverConfig, server.dataDirectory, Object.fromEntries(kept));
  if (added.includes('archive_mode')) await restartServer(server);
  else await reloadBySignal(server.dataDirectory);
}
