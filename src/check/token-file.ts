/** Names what a file of http_token_file has besides the token. The listener takes quotes as part of the token. */

import { about, type Finding } from '../cluster/diagnosis/finding.js';
import { readFileOrEmpty } from '../process/read-file-or-empty.js';
import { secretOddity } from '../text/secret-oddity.js';

export function tokenFileFindings(node: string, file: string | null): readonly Finding[] {
  const oddity = file === null ? null : secretOddity(readFileOrEmpty(file).trim());
  if (oddity === null) return [];
  return [about('warning', node, 'token file', `${file} ${oddity}`, 'put only the token into that file')];
}
