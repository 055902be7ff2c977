/** What the steps of a major upgrade need while the worker is out of the cluster. */
import { join } from 'node:path';
import type { Logger } from '../../logging.js';
import { parseWarnings } from '../../process/program-warnings.js';
import { describeFailure } from '../../process/run-command.js';
import type { ServerControl } from '../../process/server-control.js';
import { lastBinDirectory } from '../../process/start-configuration.js';
import type { Upgrade } from '../../process/upgrade-journal.js';
import type { Settings } from '../../settings/settings.js';
import { workFolderOf } from '../host/folders.js';
import { runAt, type Workspace } from '../host/private-server.js';

export interface UpgradeContext {
  readonly logger: Logger;
  readonly control: ServerControl;
  readonly dataDirectory: string;
  readonly settings: () => Settings;
  /** The new version may have changed bin_directory. */
  readonly reloadSettings: () => Promise<void>;
  /** Starts the old server in the role that it had. */
  readonly startAgain: () => Promise<void>;
  /** Keeps systemd and liveness probes content during `work`. Resolves with false when a signal comes first. */
  readonly outsideCluster: (work: () => Promise<void>) => Promise<boolean>;
}

export const stopTimeoutMs = 3_600_000;
/** A server that still replays WAL after this time counts as started. */
export const startTimeoutMs = 5000;

export function workspaceOf(dataDirectory: string, { plan, superuser }: Upgrade): Workspace {
  return { dataDirectory, folder: workFolderOf(dataDirectory), newBin: plan.newBin, superuser };
}

export function oldBinOf(dataDirectory: string): string {
  const folder = lastBinDirectory(dataDirectory);
  if (folder === undefined)
    throw new Error(`${dataDirectory}/postmaster.opts does not name the server's program`);
  return folder;
}

/** Throws if pg_controldata cannot tell, or warns of the control file. */
export async function hasChecksums(workspace: Workspace, cluster: string): Promise<boolean> {
  const program = join(oldBinOf(workspace.dataDirectory), 'pg_controldata');
  const result = await runAt(workspace, program, ['-D', cluster], { readsAll: true });
  const version = /^Data page checksum version:\s+(\d+)/m.exec(result.output)?.[1];
  const [warning] = parseWarnings(result.output);
  if (warning !== undefined) throw new Error(`pg_controldata: ${warning}`);
  if (version === undefined) throw new Error(describeFailure('pg_controldata', result, null));
  return version !== '0';
}
