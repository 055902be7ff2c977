// Reads the source of a test file together with its fixtures.
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { root } from '../setup.mjs';

const tests = join(root, 'test/');

/** The text of the file, and of all files below test/ that it imports or starts, directly or not. */
export function readWithFixtures({ name }) {
  const paths = new Set([join(tests, `${name}.test.ts`)]);
  const texts = [];
  // The loop also visits the paths that it adds.
  for (const path of paths) {
    texts.push(readFileSync(path, 'utf8'));
    for (const [, target] of texts.at(-1).matchAll(/'([\w./-]+)\.js'/g)) {
      const imported = join(dirname(path), `${target}.ts`);
      if (imported.startsWith(tests) && existsSync(imported)) paths.add(imported);
    }
  }
  return texts.join('\n');
}
