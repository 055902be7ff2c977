/** Gives a new cluster the formats and locales of the old node, if the backup lacks its postgresql.conf. */
import { join } from 'node:path';
import type { SettingValues } from '../../host/machine/options.js';
import type { ServerOwner } from '../../host/machine/owner.js';
import { serverComplaints } from '../../host/machine/server-settings.js';
import { changeConfiguration } from '../../process/configuration-change.js';
import { formatSettings } from '../../process/format-settings.js';

export interface Formats {
  /** Those of the old node. Null if the backup does not have them. */
  readonly recorded: SettingValues | null;
  readonly ofHost: ReadonlyMap<string, string>;
  /** The names that --set, ALTER SYSTEM or `pgkeeper set` decide. */
  readonly decided: readonly string[];
}

/** Returns notes for the operator. */
export async function keepFormats(
  folder: string,
  { recorded, ofHost, decided }: Formats,
  owner: ServerOwner,
  binDirectory: string,
): Promise<readonly string[]> {
  const isOpen = ([name]: readonly [string, string]): boolean => !decided.includes(name);
  if (recorded === null) {
    const shown = Object.entries(formatSettings(ofHost)).filter(isOpen);
    const list = shown.length === 0 ? '' : ` (${shown.map((one) => one.join(' = ')).join(', ')})`;
    return [
      `the backup has no postgresql.conf, so this host's time zone, formats and locales apply${list}. If the old nodes had others, set them before clients write: lc_monetary decides what a stored amount of money means`,
    ];
  }
  const notes: string[] = [];
  for (const [name, value] of Object.entries(recorded).filter(isOpen)) {
    if (ofHost.get(name) === value) continue;
    const [complaint] = await serverComplaints({ [name]: value }, owner, binDirectory);
    if (complaint === undefined) changeConfiguration(join(folder, 'postgresql.auto.conf'), { [name]: value });
    else
      notes.push(
        `the old node had ${name} = ${value}, which this host does not accept (${complaint}), so values may mean something else here. Install that locale or file, and then set ${name} with pgkeeper set`,
      );
  }
  return notes;
}
