/** Whether a configuration file is as its package has shipped it, according to dpkg, ucf or rpm. */
import { createHash } from 'node:crypto';
import { readFileOrEmpty } from './read-file-or-empty.js';
import { runProgram } from './run-command.js';

const answerTimeoutMs = 60_000;
const algorithmByLength: Readonly<Record<number, string>> = { 32: 'md5', 64: 'sha256', 128: 'sha512' };

/** Each line of `listing` has a path and its checksum, in either order. */
export function hasListedChecksum(listing: string, path: string, content: Uint8Array): boolean {
  const isChecksum = (word: string): boolean => {
    const algorithm = algorithmByLength[word.length];
    return algorithm !== undefined && createHash(algorithm).update(content).digest('hex') === word;
  };
  return listing
    .split('\n')
    .map((line) => line.trim().split(/\s+/))
    .some((words) => words.includes(path) && words.some(isChecksum));
}

/** Empty if this host lacks the program. */
async function outputOf(program: string, args: readonly string[]): Promise<string> {
  const options = { timeoutMs: answerTimeoutMs, readsAll: true, maxCaptured: Infinity };
  return (await runProgram(program, args, options)).captured;
}

export async function isPackageDefault(path: string, content: Uint8Array): Promise<boolean> {
  const lists = (listing: string): boolean => hasListedChecksum(listing, path, content);
  return (
    lists(await outputOf('dpkg-query', ['--show', `--showformat=\${Conffiles}\\n`])) ||
    lists(readFileOrEmpty('/var/lib/ucf/hashfile')) ||
    lists(await outputOf('rpm', ['-qf', path, '--queryformat', '[%{FILEDIGESTS} %{FILENAMES}\\n]']))
  );
}
