/** Numbers, booleans and lists in configuration files, read as PostgreSQL reads its own parameters. */

export interface Quantity {
  readonly amount: number;
  /** Empty if the text has none. */
  readonly unit: string;
}

const quantityPattern = /^\s*([+-]?)(0x[\da-f]+|(?:\d+\.?\d*|\.\d+)(?:e[+-]?\d+)?)\s*([^\s\d.]*)\s*$/i;

/** An integer may be hexadecimal (0x10) or octal (010). Null if the text is not a number. */
export function parseQuantity(text: string): Quantity | null {
  const [, sign, digits, unit = ''] = quantityPattern.exec(text) ?? [];
  if (digits === undefined) return null;
  const amount = /^0[0-7]+$/.test(digits) ? Number.parseInt(digits, 8) : Number(digits);
  return { amount: sign === '-' ? 0 - amount : amount, unit };
}

/** As rint() in C: a tie goes to the even neighbour. */
function roundToEven(value: number): number {
  const rounded = Math.round(value);
  return rounded - value === 0.5 && rounded % 2 !== 0 ? rounded - 1 : rounded;
}

/**
 * Converts to the unit whose factor is 1. A fraction is rounded to a multiple of the next smaller unit.
 * Null if `factors` does not have the unit.
 */
export function inBaseUnit({ amount, unit }: Quantity, factors: ReadonlyMap<string, number>): number | null {
  const factor = factors.get(unit);
  if (factor === undefined) return null;
  const step = Math.max(0, ...[...factors.values()].filter((other) => other < factor));
  return step === 0 ? amount * factor : roundToEven((amount * factor) / step) * step;
}

/** A parameter of type integer without a unit. A fraction is rounded. */
export function parseInteger(text: string): number | null {
  const quantity = parseQuantity(text);
  return quantity?.unit === '' ? roundToEven(quantity.amount) : null;
}

const unitBytes = new Map(['B', 'kB', 'MB', 'GB', 'TB'].map((unit, power) => [unit, 1024 ** power]));

/** In bytes, which is also the unit of a bare number. */
export function parseSize(text: string): number | null {
  const quantity = parseQuantity(text);
  if (quantity === null || quantity.amount < 0) return null;
  const bytes = inBaseUnit({ ...quantity, unit: quantity.unit || 'B' }, unitBytes);
  return bytes === null || !Number.isFinite(bytes) ? null : roundToEven(bytes);
}

/** Any unambiguous prefix of on, off, true, false, yes, no, 1 or 0, in any letter case. */
export function parseBoolean(text: string): boolean | null {
  const prefix = text.trim().toLowerCase();
  const begins = (words: readonly string[]) => words.some((word) => word.startsWith(prefix));
  const isTrue = begins(['on', 'true', 'yes', '1']);
  return isTrue === begins(['off', 'false', 'no', '0']) ? null : isTrue;
}

/** The items of a list such as unix_socket_directories. An item in double quotes may hold commas. */
export function parseList(text: string): readonly string[] {
  return [...text.matchAll(/"((?:[^"]|"")*)"|[^\s,][^,]*/g)].map(
    ([item, quoted]) => quoted?.replaceAll('""', '"') ?? item.trimEnd(),
  );
}
