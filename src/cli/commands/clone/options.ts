/** The options of `pgkeeper clone`. */
export interface CloneOptions {
  readonly from: string;
  readonly dataDirectory: string;
  readonly name?: string;
  /** false with --no-slot. */
  readonly slot?: string | boolean;
  readonly cloneCommand?: string;
  readonly rateLimit?: string;
  readonly force?: boolean;
  readonly removeOld?: boolean;
  readonly register?: boolean;
  readonly conninfo?: string;
  readonly checkpoint: string;
  readonly tablespaceMapping?: readonly string[];
  readonly set?: readonly string[];
  readonly binDirectory?: string;
  readonly timeout: string;
  readonly json?: boolean;
}
