/** Values of PostgreSQL's settings with their units. */

const ladders: readonly (readonly (readonly [unit: string, factor: number])[])[] = [
  [
    ['B', 1],
    ['kB', 2 ** 10],
    ['MB', 2 ** 20],
    ['GB', 2 ** 30],
    ['TB', 2 ** 40],
  ],
  [
    ['ms', 1],
    ['s', 1000],
    ['min', 60_000],
    ['h', 3_600_000],
    ['d', 86_400_000],
  ],
];

/** A number of `unit`, such as 8kB, as SHOW prints it: in the largest unit that divides it. */
export function withUnit(value: string, unit: string | null): string {
  const [, times = '', base] = /^(\d*)(.+)$/.exec(unit ?? '') ?? [];
  const ladder = ladders.find((steps) => steps.some(([name]) => name === base));
  if (ladder === undefined || !(Number(value) > 0)) return value;
  const amount = Number(value) * Number(times || 1) * (ladder.find(([name]) => name === base)?.[1] ?? 1);
  const [name, factor] = ladder.findLast(([, size]) => amount % size === 0) ?? [];
  return factor === undefined ? `${value}${unit}` : `${amount / factor}${name}`;
}
