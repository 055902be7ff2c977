/** Finds what runs the node on this host, for advice (text/platform-advice.ts). */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { Platform } from '../text/platform-advice.js';
import { systemdRuns } from './systemd/installed-units.js';

/** `pgkeeper run` writes this file into the data directory at each start. */
export const runSettingsName = 'pgkeeper.run.conf';

/** Has the last value of `pgkeeper run --access`. */
export const accessFileName = 'pgkeeper.run.access';

/** The image sets PGDATA, so a command in a container needs no data directory. */
export function localPlatform(dataDirectory: string | undefined = process.env['PGDATA']): Platform {
  if (dataDirectory !== undefined && existsSync(join(dataDirectory, runSettingsName))) return 'run';
  return systemdRuns() ? 'systemd' : 'manual';
}
