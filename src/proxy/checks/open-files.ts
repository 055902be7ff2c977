/** Finds a PgBouncer of `proxy-config --install` that may open fewer files than its clients and sessions need. */

import { join } from 'node:path';
import { type Finding, faultAbout } from '../../cluster/diagnosis/finding.js';
import { openFileLimitOf } from '../../process/open-files.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { folderInDropIn, poolService } from '../../process/systemd/proxy-units.js';
import { readUnit } from '../config/install/units.js';
import { includeLine } from '../config/managed/worker-files.js';
import { workerFiles } from '../files/managed.js';
import { openFilesFor } from '../files/pool-limits.js';
import { iniSettings } from '../files/pool-reload.js';

export async function openFileFindings(node: string): Promise<readonly Finding[]> {
  const folder = folderInDropIn(readFileOrEmpty(poolService.dropIn));
  // Other findings report a pool that is gone or stopped.
  const unit = folder === null ? null : await readUnit(poolService).catch(() => null);
  if (folder === null || unit === null || unit.pid === null) return [];
  const ini = readFileOrEmpty(join(folder, 'pgbouncer.ini')).replace(includeLine, () =>
    readFileOrEmpty(workerFiles.poolSettings),
  );
  const needed = openFilesFor(iniSettings(ini));
  const limit = Math.min(openFileLimitOf(unit.pid)?.soft ?? needed, unit.openFileLimit ?? needed);
  if (limit >= needed) return [];
  const text = `PgBouncer needs ${needed} open files for its clients and sessions, but may open only ${limit}: at that limit, logins and queries hang`;
  return [faultAbout(node, 'open files', text, 'as root on that host: pgkeeper proxy-config --install')];
}
