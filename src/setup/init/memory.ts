/** `pgkeeper init --pooler`: sizes the memory settings of a new or unused server that has its host to itself. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { otherServers } from '../../host/machine/host-servers.js';
import { chosenNames, memoryOfServer, writeMemoryFile } from '../../host/machine/memory-file.js';
import type { SettingValues } from '../../host/machine/options.js';
import type { ServerOwner } from '../../host/machine/owner.js';
import type { Step } from '../../host/machine/plan.js';
import { isUnused } from '../../host/machine/unused-server.js';
import { lastValue } from '../../process/configuration-file.js';
import type { DataDirectory } from '../../process/data-directory.js';
import { formatSizes, memorySizes } from '../../settings/memory-sizes.js';
import { parseInteger } from '../../text/setting-values.js';
import type { MasterFacts } from './facts.js';

export interface MemoryPlan {
  /** Empty if the settings stay. */
  readonly sizes: SettingValues;
  readonly notes: readonly string[];
}

export const noSizing: MemoryPlan = { sizes: {}, notes: [] };

interface Server {
  readonly dataDirectory: string;
  /** Null if the server is yet to be made. */
  readonly directory: DataDirectory | null;
  readonly owner: ServerOwner;
  /** Null unless it runs. */
  readonly facts: MasterFacts | null;
}

/** `given` has the values of --set. */
export async function planMemory(server: Server, given: SettingValues): Promise<MemoryPlan> {
  const { dataDirectory, directory, owner } = server;
  const hasNeverRun = !existsSync(join(dataDirectory, 'postmaster.opts'));
  if (directory !== null && !hasNeverRun && !(await isUnused(directory, owner))) return noSizing;
  return sizesFor(server, given);
}

/** For a server whose postgresql.conf has had no tuning. */
export function sizesFor(
  { dataDirectory, directory, facts }: Omit<Server, 'owner'>,
  given: SettingValues,
): MemoryPlan {
  const others = otherServers(dataDirectory);
  if (others.length > 0)
    return {
      sizes: {},
      notes: [`the memory settings stay, because this host also has ${others.join(', ')}`],
    };
  const entries = directory?.contents.entries ?? [];
  const chosen = [...chosenNames(entries), ...Object.keys(given)];
  const connections = parseInteger(given['max_connections'] ?? lastValue(entries, 'max_connections') ?? '');
  const sizes = Object.entries(memorySizes(memoryOfServer(dataDirectory), connections || 100)).filter(
    ([name]) => !chosen.includes(name) && facts?.settings[name]?.source !== 'command line',
  );
  return { sizes: Object.fromEntries(sizes), notes: [] };
}

/** These come after the server exists, and before its start or restart. */
export function memorySteps(
  sizes: SettingValues,
  configFile: string,
  dataDirectory: string,
): readonly Step[] {
  if (Object.keys(sizes).length === 0) return [];
  const run = (): void => writeMemoryFile(configFile, dataDirectory, sizes);
  return [{ text: `size the memory settings for this host: ${formatSizes(sizes)}`, run }];
}
