/** Which of the settings that a restore turns off come back, and with which values. Pure. */

import type { Options } from '../../backup/setup/config-text.js';
import { backupSettings, planSettings, usesHostConfig } from '../../backup/setup/settings.js';
import type { SettingValues } from '../../host/machine/options.js';
import { isOwnPool } from '../../postgres/upkeep/pool-login.js';
import { formatHostSetup, hostParts, hostSetupSetting, parseHostSetup } from '../../settings/host-setup.js';
import { parseListenAddress } from '../../settings/http.js';
import { consolesSetting, splitConsoles } from '../../settings/pgbouncer.js';

export interface ReturnRequest {
  /** --reuse-repository */
  readonly continues: boolean;
  readonly pooler: boolean;
  /** --repository */
  readonly hasRepository: boolean;
  /** The values of the command line, which stay as they are. */
  readonly chosen: SettingValues;
}

export interface Returning {
  /** These must be in force from the server's start. */
  readonly atStart: SettingValues;
  /** These follow when the archive works. */
  readonly later: SettingValues;
  /** The cluster archives with this host's file of pgBackRest. */
  readonly usesHostFile: boolean;
  readonly hasPool: boolean;
  /** The former values of what stays off. */
  readonly off: SettingValues;
}

const listener = 'pg_keeper.http_listen';
const archiving = ['archive_mode', 'archive_command', 'archive_library', 'archive_timeout'];
const afterArchiving = [...Object.keys(backupSettings), 'pg_keeper.event_command', 'pg_keeper.event_mode'];

const only = (values: SettingValues, isKept: (name: string) => boolean): SettingValues =>
  Object.fromEntries(Object.entries(values).filter(([name]) => isKept(name)));

/** `former` are the backup's values. `tool` has the options of this host's pgBackRest, and `others` the new node's settings. */
export function returningSettings(
  former: SettingValues,
  { continues, pooler, hasRepository, chosen }: ReturnRequest,
  tool: Options = new Map(),
  others: SettingValues = {},
): Returning {
  const old = { ...(continues ? former : {}), ...chosen };
  const hasArchiver = Boolean(old['archive_command'] || old['archive_library']);
  const usesHostFile =
    continues &&
    (hasArchiver ? usesHostConfig(old['archive_command']) && !old['archive_library'] : hasRepository);
  const usual = usesHostFile ? planSettings([{ name: '', settings: { ...others, ...old } }], tool) : null;
  const { parts: oldParts } = parseHostSetup(old[hostSetupSetting] ?? '');
  const wanted = { pool: pooler, backups: usesHostFile && hasRepository };
  const parts = hostParts.filter((part) => wanted[part] || oldParts.includes(part));
  // The address of one old host would not suit the other nodes.
  const listensEverywhere = [null, '0.0.0.0', '::'].includes(
    parseListenAddress(old[listener] ?? '')?.host as string | null,
  );
  const isFree = (name: string): boolean => !(name in chosen);
  const atStart = only(
    {
      ...only(old, (name) => (hasArchiver || usesHostFile) && archiving.includes(name)),
      ...only(old, (name) => listensEverywhere && name === listener),
      ...usual?.archiving,
      ...(parts.length === 0 ? {} : { [hostSetupSetting]: formatHostSetup(parts) }),
    },
    isFree,
  );
  const later = only({ ...only(old, (name) => afterArchiving.includes(name)), ...usual?.backups }, isFree);
  const hasPool = parts.includes('pool');
  // Each host registers its own pool again. Those of lost hosts would stay in the list for good.
  const consoles = splitConsoles(former[consolesSetting] ?? '').filter((one) => !(hasPool && isOwnPool(one)));
  const off = only(
    { ...former, ...(hasPool ? { [consolesSetting]: consoles.join('; ') } : {}) },
    (name) =>
      isFree(name) &&
      !(name in atStart || name in later) &&
      !(hasPool && (name === listener || (name === consolesSetting && consoles.length === 0))),
  );
  return { atStart, later, usesHostFile, hasPool, off };
}
