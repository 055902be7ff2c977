/** A copy of the built program that knows neither the version of the tests' servers nor the format of their files. */
import assert from 'node:assert/strict';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { program } from './command-line.js';
import { RemovableProgram } from './removable-program.js';

export function olderProgram(major: number): RemovableProgram {
  const older = new RemovableProgram();
  const dist = dirname(older.path);
  for (const name of ['migrations', 'deploy/grants.sql'])
    cpSync(join(dirname(program), '..', name), join(dist, '..', name), { recursive: true });
  const path = join(dist, 'main.js');
  let text = readFileSync(path, 'utf8');
  for (const [pattern, replacement] of [
    [/\bnewestMajor=\s*\d+/, `newestMajor=${major - 1}`],
    [/function controlLayoutOf\([^)]*\)\s*\{/, '$& return null;'],
    [/function walFormatOf\([^)]*\)\s*\{/, '$& return null;'],
  ] as const) {
    assert.ok(pattern.test(text), `the bundle lacks ${pattern}`);
    text = text.replace(pattern, replacement);
  }
  writeFileSync(path, text);
  return older;
}
