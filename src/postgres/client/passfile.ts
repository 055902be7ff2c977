/**
 * libpq's password file: lines of host:port:database:user:password, where `*` matches anything and `\`
 * escapes. A file that others may access is ignored.
 */

import { readFileSync, statSync } from 'node:fs';
import { defaultSocketFolders, type Target } from './node-address.js';
import { openSecretFile } from './secret-files.js';
import { inHome } from './service-file.js';

const field = String.raw`((?:\\.|[^:\\])*)`;
const linePattern = new RegExp(String.raw`^${field}:${field}:${field}:${field}:((?:\\.|[^:])*)`, 's');

function unescaped(text: string): string {
  return text.replace(/\\(.)/gs, '$1');
}

function formatLines(file: string): readonly string[] {
  try {
    const stat = statSync(file);
    return stat.isFile() && (stat.mode & 0o077) === 0 ? readFileSync(file, 'utf8').split(/\r*\n|\r+$/) : [];
  } catch {
    return [];
  }
}

/** The five fields of a line, still escaped. Null unless the line is for that target. */
export function matchLine(
  line: string,
  { calledHost, port, database, user }: Target,
): readonly string[] | null {
  // `localhost` also stands for the default socket directory, but not for any other.
  const hosts = defaultSocketFolders.includes(calledHost) ? [calledHost, 'localhost'] : [calledHost];
  const wanted = [hosts, [String(port)], [database], [user]];
  const fields = line.startsWith('#') ? undefined : linePattern.exec(line)?.slice(1);
  if (fields === undefined) return null;
  return wanted.every((values, i) => fields[i] === '*' || values.includes(unescaped(fields[i] ?? '')))
    ? fields
    : null;
}

/** An empty password means none. */
export function passwordInLines(lines: readonly string[], target: Target): string | undefined {
  for (const line of lines) {
    const fields = matchLine(line, target);
    if (fields !== null) return unescaped(fields[4] ?? '') || undefined;
  }
  return undefined;
}

/** An empty path means ~/.pgpass. */
export function passwordFromFile(path: string | undefined, target: Target): string | undefined {
  const file = path || (inHome('.pgpass') ?? '');
  return passwordInLines(
    openSecretFile(file, () => formatLines(file)),
    target,
  );
}
