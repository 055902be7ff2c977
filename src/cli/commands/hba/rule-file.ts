/** Reads the file that `pgkeeper hba --file` names, and refuses what no server needs to be asked about. */

import { createReadStream } from 'node:fs';
import { textOfBytes } from '../../../process/raw-text.js';
import {
  givenTextProblems,
  maxRuleBytes,
  textProblems,
  tooLarge,
} from '../../../settings/hba/text-problems.js';
import { exitCodes, wrongUsage } from '../../../terminal/exit-codes.js';
import { openGivenFile } from '../../../terminal/given-files.js';
import { refusal } from '../../../terminal/refusals.js';
import { messageOf } from '../../../text/error-text.js';

/** `-` is the standard input. */
export async function readRuleFile(path: string): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let size = 0;
  try {
    for await (const chunk of path === '-'
      ? process.stdin
      : createReadStream('', { fd: openGivenFile(path) })) {
      chunks.push(chunk as Buffer);
      size += (chunk as Buffer).length;
      if (size > maxRuleBytes) break;
    }
  } catch (error) {
    throw wrongUsage(`cannot read --file ${path}: ${messageOf(error)}`, [
      'Name a file with lines as in pg_hba.conf, or - for the standard input.',
    ]);
  }
  // A failed command before the pipe must not lock every client out.
  if (path === '-' && size === 0)
    throw wrongUsage('the standard input is empty; nothing was changed', [
      'To remove all shared rules, run: pgkeeper hba --file /dev/null',
    ]);
  const rules = Buffer.concat(chunks);
  const text = textOfBytes(rules);
  const problems = size > maxRuleBytes ? [tooLarge] : [...textProblems(text), ...givenTextProblems(text)];
  if (problems.length > 0) throw refusal(exitCodes.usage, problems);
  return rules;
}
