/** A password that a command stores, from --password-file or from a prompt. */

import { closeSync, fstatSync, readFileSync } from 'node:fs';
import { withoutByteOrderMark } from '../text/byte-order-mark.js';
import { messageOf } from '../text/error-text.js';
import { secretOddity } from '../text/secret-oddity.js';
import { wrongUsage } from './exit-codes.js';
import { openGivenFile } from './given-files.js';
import { printStderr } from './output.js';
import { promptForPassword } from './password-prompt.js';

const longestPassword = 1000;
const largestFile = 64 * 1024;

/** `whose` completes "Password for". */
export async function askPassword(whose: string): Promise<string> {
  return checked(await promptForPassword(`Password for ${whose}: `), 'the prompt');
}

/** The first line of the file. That may also be the line of the password file that `init` wrote. */
export function passwordInFile(
  file: string,
  hintsIfMissing: readonly string[] = [],
  flag = '--password-file',
): string {
  const { password, oddity } = readPassword(file, hintsIfMissing, flag);
  if (oddity !== null)
    throw wrongUsage(`${flag} ${file} ${oddity}`, [
      'Put only the password on the first line.',
      'If the password itself looks like that, write *:*:*:pgkeeper: before it, and a backslash before each backslash.',
    ]);
  return checked(password, `${flag} ${file}`);
}

const warned = new Set<string>();

/** For the file that a container reads at every start. An odd line may be the password in use, so it only warns, once. */
export function lastingPasswordInFile(file: string, flag = '--password-file'): string {
  const { password, oddity } = readPassword(file, [], flag);
  const warning = `warning: ${flag} ${file} ${oddity}; its whole first line counts as the password`;
  if (oddity !== null && !warned.has(warning)) printStderr(warning);
  warned.add(warning);
  return checked(password, `${flag} ${file}`);
}

function readPassword(
  file: string,
  hintsIfMissing: readonly string[],
  flag: string,
): { readonly password: string; readonly oddity: string | null } {
  const text = withoutByteOrderMark(bytesIn(file, hintsIfMissing, flag).toString());
  const [line = ''] = text.split(/\r?\n/);
  if (line === '# BEGIN pgkeeper password')
    throw wrongUsage(`${flag} ${file} was copied during a change of the password`, [
      'Give a file with only the new password.',
    ]);
  const exact = /^\*:\*:\*:[^:]+:(.*)$/.exec(line)?.[1]?.replace(/\\(.)/g, '$1');
  return exact === undefined
    ? { password: line, oddity: secretOddity(text) }
    : { password: exact, oddity: null };
}

/** The content of a small file that the user has named with `flag`. */
export function bytesIn(file: string, hintsIfMissing: readonly string[], flag: string): Buffer {
  try {
    const descriptor = openGivenFile(file);
    try {
      const stats = fstatSync(descriptor);
      if (stats.isCharacterDevice() || stats.size > largestFile) throw new Error('it is no small text file');
      return readFileSync(descriptor);
    } finally {
      closeSync(descriptor);
    }
  } catch (error) {
    const isMissing = (error as NodeJS.ErrnoException).code === 'ENOENT';
    throw wrongUsage(
      `${flag} ${file} cannot be read: ${isMissing ? 'this host has no such file' : messageOf(error)}`,
      isMissing ? hintsIfMissing : [],
    );
  }
}

function checked(password: string, source: string): string {
  if (password === '') throw wrongUsage(`${source} gave an empty password`);
  if (password.length > longestPassword || /[\p{Cc}\ufffd]/u.test(password))
    throw wrongUsage(
      `${source}: a password must be UTF-8 text of at most ${longestPassword} characters, without control characters`,
    );
  return password;
}
