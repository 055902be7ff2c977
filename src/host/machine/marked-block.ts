/** Edits the operator's configuration files. pgkeeper's lines stand between two marks, and nothing else changes. */

import { existsSync, statSync } from 'node:fs';
import { fileBehind } from '../../process/files/access.js';
import { replaceFile, rewriteFile } from '../../process/files/durable.js';
import { readUsersFile } from '../../process/files/user-rights.js';
import { bytesOfText, textOfBytes } from '../../process/raw-text.js';
import { refused } from '../../terminal/exit-codes.js';

export const backupEnding = '.before-pgkeeper';
const begin = '# BEGIN pgkeeper';
const end = '# END pgkeeper';

interface Parts {
  readonly before: readonly string[];
  /** Null if the text has no block. */
  readonly block: readonly string[] | null;
  readonly after: readonly string[];
}

function partsOf(text: string): Parts {
  const lines = text === '' ? [] : text.replace(/\n$/, '').split('\n');
  const first = lines.findIndex((line) => line.trimEnd() === begin);
  if (first < 0) return { before: lines, block: null, after: [] };
  const last = lines.findIndex((line, i) => i > first && line.trimEnd() === end);
  if (last < 0)
    throw refused(`a configuration file has the line "${begin}" but no "${end}" after it`, [
      "Add the missing line below pgkeeper's lines, or remove them all.",
    ]);
  return { before: lines.slice(0, first), block: lines.slice(first + 1, last), after: lines.slice(last + 1) };
}

const joined = (lines: readonly string[]): string => lines.map((line) => `${line}\n`).join('');

export function findBlock(text: string): readonly string[] | null {
  return partsOf(text).block;
}

/**
 * Replaces the block, or adds it at `place`. In postgresql.conf the last line of a name wins, and in
 * pg_hba.conf the first matching one.
 */
export function withBlock(text: string, lines: readonly string[], place: 'top' | 'bottom'): string {
  const { before, block, after } = partsOf(text);
  const marked = [begin, ...lines, end];
  return joined(
    block === null && place === 'top' ? [...marked, ...before] : [...before, ...marked, ...after],
  );
}

/** Removes the marks, and those lines between them that `keeps` rejects. */
export function withoutBlock(text: string, keeps: (line: string) => boolean): string {
  const { before, block, after } = partsOf(text);
  return block === null ? text : joined([...before, ...block.filter(keeps), ...after]);
}

/** Removes the lines outside the block that `isRemoved` accepts. */
export function withoutOuterLines(text: string, isRemoved: (line: string) => boolean): string {
  const { before, block, after } = partsOf(text);
  if (![...before, ...after].some(isRemoved)) return text;
  const kept = (lines: readonly string[]): readonly string[] => lines.filter((line) => !isRemoved(line));
  return joined([...kept(before), ...(block === null ? [] : [begin, ...block, end]), ...kept(after)]);
}

export function fileText(path: string): string {
  return existsSync(path) ? textOfBytes(readUsersFile(path)) : '';
}

/** Replaces a file atomically, and keeps its owner and mode. The first edit leaves a copy beside it. */
export function editFile(given: string, edit: (text: string) => string): void {
  const [before, after] = [fileText(given), edit(fileText(given))];
  if (after === before) return;
  if (!existsSync(given)) return replaceFile(given, bytesOfText(after));
  const path = fileBehind(given);
  if (!existsSync(path + backupEnding)) replaceFile(path + backupEnding, bytesOfText(before), statSync(path));
  rewriteFile(path, bytesOfText(after));
}
