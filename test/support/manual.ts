/** Reads the examples of the manual, so that tests run them as they are written. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';

/** The indented blocks of a page, in their order. */
export function manualBlocks(page: string): string[] {
  return blocksOf(readFileSync(new URL(`../../../docs/${page}`, import.meta.url), 'utf8'));
}

export function blocksOf(source: string): string[] {
  return (source.match(/^ {4}.*(\n+ {4}.*)*/gm) ?? []).map((block) => block.replace(/^ {4}/gm, ''));
}

/** The first block that contains `text`. */
export function manualBlock(page: string, text: string): string {
  return (
    manualBlocks(page).find((one) => one.includes(text)) ?? assert.fail(`${page} has no example with ${text}`)
  );
}
