/** Chooses the clone_command of `clone` and `join`. */

import { basename } from 'node:path';
import { lastValue } from '../../process/configuration-file.js';
import { setFileName } from '../../settings/cluster/set-file.js';
import { wrongUsage } from '../../terminal/exit-codes.js';
import type { CloneSource } from './source.js';
import type { CloneTarget } from './target.js';

export interface CopyOptions {
  readonly cloneCommand?: string;
  readonly rateLimit?: string;
  readonly tablespaceMapping?: readonly string[];
}

/**
 * The flag goes first, then the environment, this host's configuration, and the source's setting. '' stands for
 * pg_basebackup. So does a flag that only pg_basebackup understands.
 */
export function cloneCommandOf(
  options: CopyOptions,
  target: Pick<CloneTarget, 'entries'>,
  source: Pick<CloneSource, 'cloneCommand'>,
): string {
  const given = options.cloneCommand?.trim();
  if (options.rateLimit === undefined && options.tablespaceMapping === undefined) {
    // The source has the present values of `pgkeeper set`. Those on this host may be of a former cluster.
    const entries = target.entries.filter(({ path }) => basename(path) !== setFileName);
    const own = process.env['PGKEEPER_CLONE_COMMAND'] ?? lastValue(entries, 'pg_keeper.clone_command');
    return given ?? (own ?? source.cloneCommand).trim();
  }
  if (!given) return '';
  throw wrongUsage('--rate-limit and --tablespace-mapping do not apply to --clone-command', [
    'Put the options of your backup tool into the command.',
  ]);
}
