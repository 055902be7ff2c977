/** Lays out a topic of `pgkeeper help` for a terminal. */
import { existsSync } from 'node:fs';
import { shippedFile } from '../../../terminal/version.js';
import { wrapped } from '../../../terminal/wrapped.js';

/** Wraps to the width of the commands' help. */
export function paragraph(text: string): string {
  return `  ${wrapped(text, '  ', 80)}`;
}

export interface Entry {
  readonly name: string;
  readonly meaning: string;
}

/** A list in two columns. A long meaning continues in its column. */
export function entryLines(entries: readonly Entry[]): readonly string[] {
  const indent = ' '.repeat(Math.max(0, ...entries.map(({ name }) => name.length)) + 4);
  return entries.map(({ name, meaning }) => `  ${name}`.padEnd(indent.length) + wrapped(meaning, indent, 80));
}

/** The lines that define T, if the text uses it. */
export function timeNote(text: string): readonly string[] {
  return /\bT\b/.test(text) && !text.includes('keepalive_count')
    ? [paragraph('T is the failover timeout: keepalive_time x keepalive_count.')]
    : [];
}

/** The lines that lead to pages of the manual. The .deb and the .rpm keep it apart from the program. */
export function manualLines(pages: readonly string[]): readonly string[] {
  const folder =
    [shippedFile('docs'), '/usr/share/doc/pgkeeper/docs'].find((one) => existsSync(one)) ?? 'docs';
  return pages.length === 0 ? [] : ['', 'Manual:', ...pages.map((page) => `  ${folder}/${page}`)];
}

const link = /\[([^\]]+)\]\(([^)]+)\)/g;

export function withoutMarkdown(text: string): string {
  return text
    .replace(/\b(see) \[[^\]]+\]\([^)]+\)/gi, '$1 the manual')
    .replace(link, '$1')
    .replaceAll('`', '"');
}

export function linkedPages(markdown: string): readonly string[] {
  return [...markdown.matchAll(link)].map(([, , page = '']) => page);
}
