/** The options of `pgkeeper clone`. */
import type { CopyOptions } from '../../../host/standby/clone-command.js';

export interface CloneOptions extends CopyOptions {
  readonly from: string;
  readonly dataDirectory: string;
  readonly name?: string;
  /** false with --no-slot. */
  readonly slot?: string | boolean;
  readonly force?: boolean;
  readonly removeOld?: boolean;
  readonly register?: boolean;
  readonly conninfo?: string;
  readonly zone?: string;
  readonly checkpoint: string;
  readonly set?: readonly string[];
  readonly binDirectory?: string;
  readonly timeout: string;
  readonly json?: boolean;
}
