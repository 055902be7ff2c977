/**
 * The place of the shared rules in a node's pg_hba.conf. Pure. The first matching line decides, so the order
 * is: the workers' lines that `init` or `join` wrote, the shared rules, the node's own lines.
 */

import { withoutByteOrderMark } from '../../text/byte-order-mark.js';
import { parseRuleLines } from './rules.js';

export interface SharedRules {
  readonly text: string;
  readonly setAt: string;
}

/** Line numbers, from 1. Both marks count. */
export interface Span {
  readonly first: number;
  readonly last: number;
}

export interface SharedBlock extends SharedRules, Span {}

const begin = /^# BEGIN pgkeeper hba(?: (\d\S*Z))?(?:[\s:]|$)/;
const end = '# END pgkeeper hba';

/** Each line keeps its line break. */
const formatLines = (text: string): readonly string[] => text.match(/[^\n]*\n|[^\n]+/g) ?? [];

/** The lines that stand between the marks for this text. They mean the same, and have the same numbers. */
export function blockTextOf(text: string): string {
  const lines = formatLines(withoutByteOrderMark(text)).map((line) =>
    /^# (BEGIN|END) pgkeeper/.test(line) ? `#${line}` : line,
  );
  const whole = lines.join('').replace(/[^\n]$/, '$&\n');
  // A backslash would continue the last line into the end mark.
  return /\\\r*\n$/.test(whole) ? `${whole}\n` : whole;
}

/** Throws if the marks are damaged. Nobody could tell the shared rules from the node's own lines then. */
export function findSharedBlock(file: string): SharedBlock | null {
  const lines = formatLines(file);
  const marks = lines.flatMap((line, at) => (begin.test(line) || line.trimEnd() === end ? [at] : []));
  if (marks.length === 0) return null;
  const [first = 0, last = 0] = marks;
  const opening = begin.exec(lines[first] ?? '');
  if (marks.length !== 2 || opening === null || lines[last]?.trimEnd() !== end)
    throw new Error(
      `pg_hba.conf must have one line "# BEGIN pgkeeper hba" and one line "${end}" below it; repair these marks, or remove them with the rules between them`,
    );
  const text = lines.slice(first + 1, last).join('');
  return { text, setAt: opening[1] ?? '', first: first + 1, last: last + 1 };
}

export function withoutSharedBlock(file: string): string {
  const block = findSharedBlock(file);
  return block === null
    ? file
    : formatLines(file)
        .toSpliced(block.first - 1, block.last - block.first + 1)
        .join('');
}

/** Removes only the marks, so that the rules become the node's own lines. */
export function withoutSharedMarks(file: string): string {
  return formatLines(file)
    .filter((line) => !begin.test(line) && line.trimEnd() !== end)
    .join('');
}

/** The block of the workers' lines, or null. */
export function findWorkersBlock(file: string): Span | null {
  const lines = formatLines(file).map((line) => line.trimEnd());
  const first = lines.indexOf('# BEGIN pgkeeper');
  const last = lines.indexOf('# END pgkeeper', first);
  return first < 0 || last < 0 ? null : { first: first + 1, last: last + 1 };
}

/** The number of lines that stay above the shared rules: the workers' block, unless a rule precedes it. */
export function linesAboveShared(file: string): number {
  const block = findWorkersBlock(file);
  if (block === null) return 0;
  const above = withoutSharedBlock(file);
  const own = findWorkersBlock(above);
  return own !== null && parseRuleLines(formatLines(above).slice(0, own.first).join('')).length === 0
    ? block.last
    : 0;
}

/** Replaces the shared rules, and moves them above the node's own lines. An empty text removes them. */
export function withSharedBlock(file: string, { text, setAt }: SharedRules): string {
  const own = withoutSharedBlock(file);
  if (text === '') return own;
  const [lines, at] = [formatLines(own), linesAboveShared(own)];
  const above = lines
    .slice(0, at)
    .join('')
    .replace(/[^\n]$/, '$&\n');
  const heading = `# BEGIN pgkeeper hba ${setAt}: the rules of all nodes. Change them with that command, not here.`;
  return `${above}${heading}\n${blockTextOf(text)}${end}\n${lines.slice(at).join('')}`;
}
