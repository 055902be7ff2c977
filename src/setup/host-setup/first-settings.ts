/** The settings that `init` adds for --pooler and --repository. Pure. */

import { otherArchiverOf, planSettings } from '../../backup/setup/settings.js';
import type { SettingValues } from '../../host/machine/options.js';
import {
  formatHostSetup,
  type HostPart,
  hostParts,
  hostSetupSetting,
  parseHostSetup,
} from '../../settings/host-setup.js';
import { refused, wrongUsage } from '../../terminal/exit-codes.js';

export interface FirstServer {
  /** The values in its files. */
  readonly files: SettingValues;
  /** It runs without archive_mode. */
  readonly lacksArchiver: boolean;
}

export interface FirstSettings {
  readonly added: SettingValues;
  readonly notes: readonly string[];
}

/** `given` are the values of --set. A value of the user's is never replaced. */
export function firstSettings(
  parts: readonly HostPart[],
  server: FirstServer,
  given: SettingValues,
): FirstSettings {
  const earlier = parseHostSetup(server.files[hostSetupSetting] ?? '').parts;
  const all = hostParts.filter((part) => parts.includes(part) || earlier.includes(part));
  const own = all.length === earlier.length ? {} : { [hostSetupSetting]: formatHostSetup(all) };
  const backups = parts.includes('backups') ? backupSettingsFor(server, given) : { added: {}, notes: [] };
  const added = Object.entries({ ...backups.added, ...own }).filter(([name]) => !Object.hasOwn(given, name));
  return { added: Object.fromEntries(added), notes: backups.notes };
}

function backupSettingsFor({ files, lacksArchiver }: FirstServer, given: SettingValues): FirstSettings {
  const settings = { ...files, ...given };
  const other = otherArchiverOf(settings);
  if (other !== null)
    throw refused(`this server has an ${other} of your own, which is kept; nothing was changed`, [
      'To give that archive up, remove the setting, and run this again.',
      'To keep it, leave out --repository, and see "By hand" in docs/backups.md.',
    ]);
  const { archiving, backups, notes } = planSettings([{ name: '', settings }]);
  // After an interruption, the files have archive_mode, and the restart is still to come.
  const added = {
    ...(lacksArchiver ? { archive_mode: settings['archive_mode'] ?? 'on' } : {}),
    ...archiving,
    ...backups,
  };
  const contrary = ['archive_mode', 'archive_command'].find(
    (name) => Object.hasOwn(given, name) && name in archiving,
  );
  if (contrary !== undefined)
    throw wrongUsage(`--set ${contrary} turns off the archive that --repository needs`, [
      'Leave out one of them.',
    ]);
  return { added, notes };
}
