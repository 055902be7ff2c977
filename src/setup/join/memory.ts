/** `pgkeeper join`: takes over the memory settings that `init` has sized, and lowers them on a smaller host. */

import { basename } from 'node:path';
import { chosenNames, memoryOfServer } from '../../host/machine/memory-file.js';
import type { SettingValues } from '../../host/machine/options.js';
import type { FileEntry } from '../../process/configuration-file.js';
import { fittedSizes, formatSizes, memoryFileName, memorySizes } from '../../settings/memory-sizes.js';
import { formatBytes } from '../../text/bytes.js';
import { parseInteger } from '../../text/setting-values.js';
import type { MemoryPlan } from '../init/memory.js';
import { lastValues } from './settings.js';
import type { FileSetting } from './source.js';

/** `kept` is the configuration of this host that stays in force, and `given` has the values of --set. */
export function planMemoryOfCopy(
  master: readonly FileSetting[],
  dataDirectory: string,
  kept: readonly FileEntry[],
  given: SettingValues,
): MemoryPlan {
  const isSized = ({ file }: FileSetting): boolean => basename(file) === memoryFileName;
  const theirs = lastValues(master.filter(isSized));
  const chosen = { ...lastValues(master.filter((one) => !isSized(one))), ...given };
  const memory = memoryOfServer(dataDirectory);
  const connections = parseInteger(chosen['max_connections'] ?? '') || 100;
  const sizes = fittedSizes(theirs, memorySizes(memory, connections));
  const overridden = [...Object.keys(chosen), ...chosenNames(kept)];
  const lowered = Object.entries(sizes).filter(
    ([name, size]) => size !== theirs[name] && !overridden.includes(name),
  );
  const note = `with ${formatBytes(memory)} of memory for ${connections} connections, this host gets lower values than the master: ${formatSizes(Object.fromEntries(lowered))}`;
  return { sizes, notes: lowered.length === 0 ? [] : [note] };
}
