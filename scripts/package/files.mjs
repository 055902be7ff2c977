// File operations for assembling a package.
import { execFileSync } from 'node:child_process';
import {
  chmodSync,
  copyFileSync,
  mkdirSync,
  readdirSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join, relative } from 'node:path';

/** Runs a program and returns its output. The error of a failure includes the program's stderr. */
export function output(program, args) {
  return execFileSync(program, args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] });
}

export function write(path, content, mode = 0o644) {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, content, { mode });
}

/** Makes `path` a relative symbolic link to `target`. */
export function link(path, target) {
  mkdirSync(dirname(path), { recursive: true });
  symlinkSync(relative(dirname(path), target), path);
}

/** The regular files in a folder and below it, as sorted relative paths. Links are not followed. */
export function filesUnder(folder) {
  return readdirSync(folder, { withFileTypes: true })
    .flatMap((entry) => {
      if (!entry.isDirectory()) return entry.isFile() ? [entry.name] : [];
      return filesUnder(join(folder, entry.name)).map((name) => join(entry.name, name));
    })
    .sort();
}

/** Copies a file, or the files of a folder that `isWanted` accepts. Each copy gets mode 644 or 755. */
export function copy(from, to, isWanted = () => true) {
  const stats = statSync(from);
  if (stats.isDirectory()) {
    for (const name of filesUnder(from).filter(isWanted)) copy(join(from, name), join(to, name));
    return;
  }
  mkdirSync(dirname(to), { recursive: true });
  copyFileSync(from, to);
  chmodSync(to, stats.mode & 0o100 ? 0o755 : 0o644);
}
