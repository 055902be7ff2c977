// Asks git what has changed: for `--changed` on this branch, and for `--ci` since the last pass of `--all`.
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../setup.mjs';

/** It is committed, so that a fresh clone makes the same choice. */
export const wholePassFile = 'test/last-whole-pass.txt';

const git = (cwd, ...args) =>
  execFileSync('git', args, { cwd, encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] })
    .split(/\0|\n$/)
    .filter((line) => line !== '');

/** The commit at which this branch left its upstream branch or main. Without either, that is HEAD. */
function branchPoint() {
  for (const other of ['@{upstream}', 'main'])
    try {
      return git(root, 'merge-base', 'HEAD', other)[0];
    } catch {
      // There is no such branch.
    }
  return 'HEAD';
}

/** The paths that differ from the branch point, committed or not. Throws outside a git repository. */
export function changedPaths() {
  return [
    ...git(root, 'diff', '--name-only', '-z', branchPoint()),
    ...git(root, 'ls-files', '--others', '--exclude-standard', '-z'),
  ];
}

/** Null without git or outside a clone. */
export function headCommit(clone = root) {
  try {
    return git(clone, 'rev-parse', '--verify', 'HEAD')[0];
  } catch {
    return null;
  }
}

/** The paths that commits have changed since the last whole pass. Null if the history of HEAD lacks that pass. */
export function changedSinceWholePass(clone = root) {
  try {
    const [base] = /^[0-9a-f]{40,}/.exec(readFileSync(join(clone, wholePassFile), 'utf8'));
    // After a rebase, this clone still has the old commit, but a fresh clone does not.
    git(clone, 'merge-base', '--is-ancestor', base, 'HEAD');
    return git(clone, 'diff', '--name-only', '--no-renames', '-z', base, 'HEAD');
  } catch {
    return null;
  }
}

export function recordWholePass(commit, clone = root) {
  writeFileSync(join(clone, wholePassFile), `${commit}\n`);
}
