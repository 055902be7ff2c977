/** `pgkeeper init`: what a new cluster records of slow queries and lock waits. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { SettingValues } from '../../host/machine/options.js';
import { preloadSetting } from '../../process/gate-library.js';
import { libraryFolder } from '../../process/installation-folders.js';

/** Leaves out the `named` settings, which the operator has chosen. */
export function queryStatisticsUnless(named: readonly string[], binDirectory: string): SettingValues {
  const folder = libraryFolder(binDirectory);
  const loads =
    !named.includes(preloadSetting) &&
    folder !== undefined &&
    existsSync(join(folder, 'pg_stat_statements.so'));
  const wanted = {
    log_lock_waits: 'on',
    // The module would keep the text of CREATE ROLE with its password, and show it to every monitoring role.
    ...(loads ? { [preloadSetting]: 'pg_stat_statements', 'pg_stat_statements.track_utility': 'off' } : {}),
  };
  return Object.fromEntries(Object.entries(wanted).filter(([name]) => !named.includes(name)));
}
