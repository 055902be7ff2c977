/** What all parts of `pgkeeper run` share. */
import type { Logger } from '../logging.js';
import type { RunOptions } from './options.js';

export interface Run {
  readonly options: RunOptions;
  readonly logger: Logger;
  /** Aborted by SIGTERM. */
  readonly stop: AbortSignal;
}
