/**
 * Durations as written in PostgreSQL's files: '500ms', '5s', '1min', '1h', '1d', '250us'. A bare number means
 * seconds, as in the original pg_keeper. Inside the program a duration is in milliseconds.
 */
import { inBaseUnit, parseQuantity } from './setting-values.js';

export const unitMs: ReadonlyMap<string, number> = new Map([
  ['us', 0.001],
  ['ms', 1],
  ['s', 1000],
  ['min', 60_000],
  ['h', 3_600_000],
  ['d', 86_400_000],
]);

/** The limit of both PostgreSQL's integer settings and setTimeout: 2^31 - 1 ms, nearly 25 days. */
const longestMs = 2_147_483_647;

export type ParsedDuration =
  | { readonly kind: 'duration'; readonly ms: number }
  | { readonly kind: 'problem'; readonly message: string };

function problem(message: string): ParsedDuration {
  return { kind: 'problem', message };
}

/**
 * Parses a duration. Units are case-sensitive, as in PostgreSQL. Spaces may surround the number and the unit.
 */
export function parseDuration(text: string, maxMs: number = longestMs): ParsedDuration {
  const quantity = parseQuantity(text);
  if (quantity === null) return problem(`"${text}" is not a duration; write it as in 500ms, 5s or 1min`);
  const unit = quantity.unit || 's';
  const ms = inBaseUnit({ ...quantity, unit }, unitMs);
  if (ms === null)
    return problem(`"${text}" has the unknown unit "${unit}"; known units are us, ms, s, min, h and d`);
  if (quantity.amount < 0) return problem(`"${text}" is negative`);
  if (ms > maxMs) return problem(`"${text}" is too long; at most ${formatDuration(maxMs)} is possible`);
  return { kind: 'duration', ms };
}

/** The shortest exact way to write a duration in one unit: 5000 -> '5s', 1500 -> '1500ms'. */
export function formatDuration(ms: number): string {
  if (ms === 0) return '0';
  for (const unit of ['d', 'h', 'min', 's'] as const) {
    const factor = unitMs.get(unit) ?? 1;
    if (ms % factor === 0) return `${ms / factor}${unit}`;
  }
  return `${Math.round(ms * 1000) / 1000}ms`;
}

/** A rounded age, such as '3 min' or '2 h'. */
export function ageText(ms: number): string {
  const seconds = Math.max(0, Math.round(ms / 1000));
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  return seconds < 172_800 ? `${Math.round(seconds / 3600)} h` : `${Math.round(seconds / 86_400)} d`;
}
