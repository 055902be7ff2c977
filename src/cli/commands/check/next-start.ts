/** Checks that the local server would start again, and as it runs now. */

import { about, type Finding } from '../../../cluster/diagnosis/finding.js';
import { installedUnit } from '../../../process/systemd/installed-units.js';
import { startDifference, startProblem } from '../../../process/systemd/next-start.js';
import { missingStartFile } from '../../../settings/cluster/missing-start-file.js';

export async function nextStartFindings(
  node: string,
  dataDirectory: string,
  startCommand: string,
): Promise<readonly Finding[]> {
  const problem = startProblem(dataDirectory, startCommand);
  if (problem !== null)
    return [
      about('warning', node, 'next start', `the server would not start again: ${problem.text}`, problem.fix),
    ];
  const missing = startCommand === '' ? await missingStartFile(dataDirectory, null) : null;
  if (missing !== null)
    return [
      about(
        'warning',
        node,
        'next start',
        missing,
        'restore that file, or correct the setting that names it',
      ),
    ];
  const unit = installedUnit(dataDirectory);
  const difference = unit && (await startDifference(dataDirectory, unit.name));
  return difference === null ? [] : [about('warning', node, 'next start', difference.text, difference.fix)];
}
