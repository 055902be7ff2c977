// Remembers which runs of `--full` or `--all` have passed, so that `--resume` runs only the others.
import { appendFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';

/** The file has the commit at which the run began, and then one title a line. */
export function beginLedger(path, commit) {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, `${commit ?? ''}\n`);
}

/** Null if no such run has begun in this clone. */
export function readLedger(path) {
  if (!existsSync(path)) return null;
  const [commit, ...titles] = readFileSync(path, 'utf8').trimEnd().split('\n');
  return { commit: commit || null, passed: new Set(titles) };
}

/** It writes at once, because the run may be interrupted. */
export function addToLedger(path, { title }) {
  appendFileSync(path, `${title}\n`);
}
