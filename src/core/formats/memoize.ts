/**
 * Caches a pure function's results for the last few hundred strings. A worker parses the same few conninfos
 * and names many times in every step.
 */

const max = 500;

export function memoize<T>(compute: (text: string) => T): (text: string) => T {
  const known = new Map<string, { readonly value: T }>();
  return (text) => {
    let found = known.get(text);
    if (found === undefined) {
      if (known.size >= max) known.clear();
      found = { value: compute(text) };
      known.set(text, found);
    }
    return found.value;
  };
}
