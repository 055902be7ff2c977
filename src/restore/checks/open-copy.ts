/** Names a copy of `restore open`, which takes disk space until it is closed. */
import { about, type Finding } from '../../cluster/diagnosis/finding.js';
import { closeCommand, describeCopy, findOperatorsCopy } from '../../process/copy/restore-copy.js';

export async function restoreCopyFindings(node: string, dataDirectory: string): Promise<readonly Finding[]> {
  const copy = await findOperatorsCopy(dataDirectory);
  if (copy === null) return [];
  const fix = `when nobody needs it any more:\n${closeCommand(dataDirectory)}`;
  return [about('warning', node, 'restore', describeCopy(copy), fix)];
}
