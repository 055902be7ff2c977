/** Wraps text for a terminal. It is apart from output.ts, so that the guard's bundle does without commander. */
import { Help } from 'commander';

const help = Object.assign(new Help(), { minWidthToWrap: 0 });

/** Wraps at spaces to the terminal's width, and indents the continuation lines. */
export function wrapped(text: string, indent: string, width = process.stdout.columns || 100): string {
  const wrap = (line: string): string =>
    help.boxWrap(line, Math.max(0, width - indent.length)).replaceAll('\n', `\n${indent}`);
  return text.split('\n').map(wrap).join('\n');
}
