/** The output of commands. Results go to stdout, as a table or JSON. Messages go to stderr. */

export { formatBytes } from '../text/bytes.js';

/**
 * Shows control characters as text, except line breaks and tabs. Servers and hooks supply much of the output,
 * and a terminal would obey their escape sequences. The notation is JSON's, so JSON stays valid.
 */
function printable(text: string): string {
  return text.replace(
    /(?![\n\t])\p{Cc}/gu,
    (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

export function print(line = ''): void {
  process.stdout.write(`${printable(line)}\n`);
}

export function printJson(value: unknown): void {
  print(JSON.stringify(value, null, process.stdout.isTTY ? 2 : 0));
}

export function printStderr(line: string): void {
  process.stderr.write(`${printable(line)}\n`);
}

/**
 * Waits until stdout and stderr are flushed or their reader has gone. Writes to a pipe are asynchronous, and
 * whatever is still buffered at exit is lost.
 */
export async function untilRead(): Promise<void> {
  // Even an empty write blocks on a frozen file system.
  const streams = [process.stdout, process.stderr].filter((stream) => stream.writableLength > 0);
  await Promise.all(streams.map((stream) => new Promise((resolve) => stream.write('', resolve))));
}

export type Cell = string | number | boolean | null | undefined;

function textOf(cell: Cell): string {
  if (cell === null || cell === undefined || cell === '') return '-';
  return typeof cell === 'boolean' ? (cell ? 'yes' : 'no') : String(cell);
}

/** Lays out a table. Each column is as wide as its widest cell, and numbers are right-aligned. */
export function tableLines(
  headings: readonly string[],
  rows: readonly (readonly Cell[])[],
): readonly string[] {
  const lines = [headings, ...rows.map((row) => row.map(textOf))];
  const widths = headings.map((_, column) => Math.max(...lines.map((line) => (line[column] ?? '').length)));
  const isNumeric = headings.map(
    (_, column) =>
      rows.length > 0 && rows.every((row) => row[column] === null || typeof row[column] === 'number'),
  );
  return lines.map((line) =>
    line
      .map((text, column) => {
        const width = widths[column] ?? 0;
        return isNumeric[column] === true ? text.padStart(width) : text.padEnd(width);
      })
      .join('  ')
      .trimEnd(),
  );
}

/** Returns '1 problem' or '2 problems'. Pass `several` to spell out the plural. */
export function counted(count: number, what: string, several = `${what}s`): string {
  return `${count} ${count === 1 ? what : several}`;
}
