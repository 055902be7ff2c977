/** V8 collects old garbage only when the heap has grown, so an idle worker would keep it for hours. */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

let collect: (() => void) | undefined;

/** Blocks for some 30 ms. */
export function collectGarbage(): void {
  if (collect === undefined) {
    // The flag applies to contexts that are created after it.
    setFlagsFromString('--expose-gc');
    collect = runInNewContext('gc') as () => void;
  }
  collect();
}
