/**
 * Parses the syntax of postgresql.conf: `name = value` lines, quotes, comments and include directives. Used
 * for the file given with --config, and for a server's files while it is down. Values are not interpreted
 * here.
 */

import { readdirSync, statSync } from 'node:fs';
import { dirname, isAbsolute, join } from 'node:path';
import { withoutByteOrderMark } from '../text/byte-order-mark.js';
import { readUsersFile, withRightsAt } from './files/user-rights.js';
import { bytesOfText, textOfBytes } from './raw-text.js';

export interface FileEntry {
  /** Lower case. */
  readonly name: string;
  /** Bytes that are not UTF-8 are kept as raw-text.ts describes. */
  readonly value: string;
  readonly path: string;
  readonly line: number;
}

export interface FileContents {
  /** In the order of reading. The last entry of a name wins. */
  readonly entries: readonly FileEntry[];
  readonly problems: readonly string[];
}

interface Line {
  readonly name: string;
  readonly value: string;
}

/**
 * Matches a line with one character for each byte, as PostgreSQL's lexer sees it. Unlike that lexer it takes
 * any value without blanks unquoted, such as a path or 1.5s.
 */
const linePattern =
  /^[ \t\r]*([A-Za-z_\x80-\xff][\w$.\x80-\xff]*)(?:[ \t\r]*=[ \t\r]*|[ \t\r]+|(?=['+]))('(?:[^'\\]|''|\\.)*'|[^ \t\r'#=][^ \t\r'#]*)[ \t\r]*(?:#.*)?$/s;

const escapes: Readonly<Record<string, string>> = { b: '\b', f: '\f', n: '\n', r: '\r', t: '\t' };

/** An octal escape is one byte. The value ends at a zero byte, as a string in C does. */
function unquote(value: string): string {
  if (!value.startsWith("'")) return value;
  const [bytes = ''] = value
    .slice(1, -1)
    .replace(/''|\\([0-7]{1,3})|\\(.)/gs, (_, octal: string | undefined, char: string | undefined) => {
      if (octal !== undefined) return String.fromCharCode(Number.parseInt(octal, 8) % 256);
      return char === undefined ? "'" : (escapes[char] ?? char);
    })
    .split('\0');
  return bytes;
}

/** Parses one line. Returns null for a blank line or a comment, and undefined for a syntax error. */
export function parseLine(line: string): Line | null | undefined {
  if (/^\s*(#|$)/.test(line)) return null;
  const [, name, value] = linePattern.exec(bytesOfText(line).toString('latin1')) ?? [];
  if (name === undefined || value === undefined) return undefined;
  const decoded = (bytes: string) => textOfBytes(Buffer.from(bytes, 'latin1'));
  return {
    name: decoded(name.replace(/[A-Z]/g, (letter) => letter.toLowerCase())),
    value: decoded(unquote(value)),
  };
}

/** The same limit as PostgreSQL's. */
const deepestInclude = 10;

/** Reads a file and all that it includes. Unreadable files are listed in `problems`, not thrown. */
export function readConfigurationFile(path: string): FileContents {
  const entries: FileEntry[] = [];
  const problems: string[] = [];
  read(path, 0, false);
  return { entries, problems };

  /** The owner of a file chooses what it includes. */
  function read(file: string, depth: number, mayBeMissing: boolean): void {
    withRightsAt(file, () => readWithIncludes(file, depth, mayBeMissing));
  }

  function readWithIncludes(file: string, depth: number, mayBeMissing: boolean): void {
    if (depth > deepestInclude) {
      problems.push(`${file}: included too deep`);
      return;
    }
    let text: string;
    try {
      text = withoutByteOrderMark(textOfBytes(readUsersFile(file)));
    } catch (error) {
      const code = (error as NodeJS.ErrnoException).code ?? String(error);
      if (!(mayBeMissing && ['ENOENT', 'ENOTDIR'].includes(code)))
        problems.push(`cannot read ${file}: ${reasonOf(code)}`);
      return;
    }
    for (const [index, raw] of text.split('\n').entries()) take(file, index + 1, raw, depth);
  }

  function take(file: string, line: number, raw: string, depth: number): void {
    const found = parseLine(raw);
    if (found === null) return;
    if (found === undefined) {
      problems.push(`${file} line ${line}: not of the form name = value`);
      return;
    }
    const target = (): string => (isAbsolute(found.value) ? found.value : join(dirname(file), found.value));
    if (found.name === 'include') read(target(), depth + 1, false);
    else if (found.name === 'include_if_exists') read(target(), depth + 1, true);
    else if (found.name === 'include_dir') readFolder(target(), depth);
    else entries.push({ ...found, path: file, line });
  }

  function readFolder(folder: string, depth: number): void {
    try {
      const files = readdirSync(bytesOfText(folder), 'buffer')
        .sort(Buffer.compare)
        .map(textOfBytes)
        .filter((name) => name.endsWith('.conf') && !name.startsWith('.'))
        .map((name) => join(folder, name))
        .filter((file) => statSync(bytesOfText(file), { throwIfNoEntry: false })?.isDirectory() !== true);
      for (const file of files) read(file, depth + 1, false);
    } catch (error) {
      problems.push(
        `cannot read the directory ${folder}: ${reasonOf((error as NodeJS.ErrnoException).code ?? String(error))}`,
      );
    }
  }
}

function reasonOf(code: string): string {
  if (code === 'ENOENT') return 'it does not exist';
  if (code === 'EACCES') return 'permission denied';
  return code === 'EISDIR' ? 'it is a directory' : code;
}

/** The effective value of a setting. */
export function lastValue(entries: readonly FileEntry[], name: string): string | undefined {
  return entries.findLast((entry) => entry.name === name)?.value;
}
