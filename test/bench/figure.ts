/** One row of the benchmark's table. */

export interface Figure {
  readonly name: string;
  readonly unit: string;
  /** One for each run. */
  readonly values: readonly number[];
  /** Decimal places in the table. Default: 2 for seconds, else 0. */
  readonly digits?: number;
}
