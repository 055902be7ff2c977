/** What `init` and `join` add to their own steps for the pool and the backups. */

import { existsSync } from 'node:fs';
import { readHostConfig, wholeText } from '../../backup/setup/config-file.js';
import type { LocalHost } from '../../backup/setup/local-host.js';
import { PgBackRest } from '../../backup/setup/pgbackrest.js';
import type { Step } from '../../host/machine/plan.js';
import { type Login, withSuperuser } from '../../host/machine/superuser.js';
import type { LocalServer } from '../../host/node/local-server.js';
import type { DataDirectory } from '../../process/data-directory.js';
import { readInstallation } from '../../process/find-postgres.js';
import { workerRuns } from '../../process/single-worker.js';
import type { HostPart } from '../../settings/host-setup.js';
import { refused } from '../../terminal/exit-codes.js';

export interface HostSteps {
  /** Before the server's files change. */
  readonly first: readonly Step[];
  /** The server has its data and its configuration, and is about to start. */
  readonly beforeStart: readonly Step[];
  /** The server runs, and has no worker yet. */
  readonly beforeRegistration: readonly Step[];
  /** The node is registered. */
  readonly last: readonly Step[];
}

export interface HostSetupPlan extends HostSteps {
  readonly parts: readonly HostPart[];
  /** Null without backups. */
  readonly repository: string | null;
  readonly notes: readonly string[];
}

export const noHostSetup: HostSetupPlan = {
  parts: [],
  repository: null,
  notes: [],
  first: [],
  beforeStart: [],
  beforeRegistration: [],
  last: [],
};

/** The keys that `init` and `join` add to their JSON. */
export function hostSetupJson({ parts, repository }: HostSetupPlan): object {
  return { hostSetup: parts, repository };
}

/** The workers apply the settings that a pool needs. */
export async function refusePoolWithoutWorker({ services, dataDirectory }: LocalServer): Promise<void> {
  if (services !== null || (existsSync(dataDirectory) && (await workerRuns(dataDirectory)))) return;
  throw refused('the pool needs a running worker, and --no-service starts none', ['Leave out --no-service.']);
}

/** Call it before any question, so that nobody types three secrets and then learns that a package is missing. */
export async function refuseMissingTool(host: LocalHost, { binDirectory }: LocalServer): Promise<void> {
  const tool = new PgBackRest(host);
  tool.refuseUnusable(wholeText(readHostConfig(host.serverConfig, host.owner)));
  await tool.refuseOlderThan(readInstallation(binDirectory).major);
}

/** Whether archive_mode is in force on the running server. */
export function hasArchiver(directory: DataDirectory, login: Login): Promise<boolean> {
  const sql = "select where current_setting('archive_mode') <> 'off'";
  return withSuperuser(directory, login, async ({ client }) => (await client.query(sql)).rows.length > 0);
}
