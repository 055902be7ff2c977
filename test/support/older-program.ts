/** A copy of the built program that knows neither the version of the tests' servers nor the format of their files. */
import assert from 'node:assert/strict';
import { cpSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { program } from './command-line.js';
import { RemovableProgram } from './removable-program.js';

export function olderProgram(major: number): RemovableProgram {
  const older = new RemovableProgram();
  const dist = dirname(older.path);
  for (const name of ['migrations', 'deploy/grants.sql'])
    cpSync(join(dirname(program), '..', name), join(dist, '..', name), { recursive: true });
  const chunks = readdirSync(join(dist, 'chunks')).map((name) => join(dist, 'chunks', name));
  const path = chunks.find((one) => one.endsWith('.js') && /var newestMajor/.test(readFileSync(one, 'utf8')));
  assert.ok(path, 'the bundle has the module of the versions');
  let text = readFileSync(path, 'utf8');
  for (const [pattern, replacement] of [
    [/var newestMajor = \d+;/, `var newestMajor = ${major - 1};`],
    [/function controlLayoutOf\(\w+\) \{/, '$& return null;'],
    [/function walFormatOf\(.*\) \{/, '$& return null;'],
  ] as const) {
    assert.match(text, pattern);
    text = text.replace(pattern, replacement);
  }
  writeFileSync(path, text);
  return older;
}
