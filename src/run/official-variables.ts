/** The POSTGRES_* variables of PostgreSQL's official image. */
import { existsSync, readFileSync } from 'node:fs';
import { wrongUsage } from '../terminal/exit-codes.js';
import { withoutByteOrderMark } from '../text/byte-order-mark.js';

/** The value of NAME, or else the contents of the file that NAME_FILE names. */
export function officialVariable(
  name: string,
  value: string | undefined = process.env[name],
): string | undefined {
  const file = process.env[`${name}_FILE`];
  if (value && file) throw wrongUsage(`both ${name} and ${name}_FILE are set; set one`);
  if (file && !existsSync(file)) throw wrongUsage(`${name}_FILE: ${file} does not exist`);
  return (file ? withoutByteOrderMark(readFileSync(file, 'utf8')).replace(/\r?\n$/, '') : value) || undefined;
}

/** Splits POSTGRES_INITDB_ARGS at blanks outside quotes. */
export function initdbArguments(): readonly string[] {
  const words = officialVariable('POSTGRES_INITDB_ARGS')?.match(/(?:"[^"]*"|'[^']*'|[^\s"'])+/g) ?? [];
  return words.map((word) => word.replace(/"([^"]*)"|'([^']*)'/g, '$1$2'));
}
