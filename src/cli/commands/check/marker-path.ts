/** Finds a data directory beside which the marker of a rewind cannot be written (copy/unfinished-data.ts). */
import { dirname, resolve } from 'node:path';
import { about, type Finding } from '../../../cluster/diagnosis/finding.js';
import { accountOwning } from '../../../process/accounts.js';
import { mayWrite } from '../../../setup/host/owner.js';
import { shellWord } from '../../../text/shell-word.js';

export function markerPathFindings(node: string, dataDirectory: string): readonly Finding[] {
  const owner = accountOwning(dataDirectory);
  const parent = dirname(resolve(dataDirectory));
  // Only root can test the rights of another user.
  if (owner === null || ![0, owner.uid].includes(process.getuid?.() ?? 0) || mayWrite(owner, parent))
    return [];
  return [
    about(
      'warning',
      node,
      'data directory',
      `${owner.name} may not write to ${parent}, so a rewind cannot record its source there; after an interruption, an older master could finish it`,
      `keep the data directory below a directory that belongs to ${owner.name}. If ${parent} holds nothing else, run as root:\nchown ${shellWord(owner.name)} ${shellWord(parent)}`,
    ),
  ];
}
