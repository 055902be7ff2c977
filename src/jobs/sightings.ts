/** Reports a fault from its second sighting in a row, because somebody may be in the middle of a change. */
import { isDeepStrictEqual } from 'node:util';

export class Sightings<Fault> {
  readonly #keyOf: (fault: Fault) => string;
  readonly #onChange: () => void;
  #seen: readonly Fault[] = [];
  reported: readonly Fault[] = [];

  constructor(keyOf: (fault: Fault) => string, onChange: () => void) {
    this.#keyOf = keyOf;
    this.#onChange = onChange;
  }

  /** Some fault has been seen only once. */
  get isUndecided(): boolean {
    return this.#seen.length > this.reported.length;
  }

  take(found: readonly Fault[]): void {
    const [keys, before] = [this.#seen.map(this.#keyOf), this.reported];
    this.#seen = found;
    this.reported = found.filter((one) => keys.includes(this.#keyOf(one)));
    if (!isDeepStrictEqual(before, this.reported)) this.#onChange();
  }
}
