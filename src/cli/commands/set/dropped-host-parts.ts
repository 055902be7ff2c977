/** A new value of pg_keeper.host_setup replaces the list, so it may drop the pool by accident. Pure. */
import type { Changes } from '../../../postgres/registry/cluster-settings.js';
import { hostSetupSetting, parseHostSetup } from '../../../settings/host-setup.js';

/** `current` is the value before the change. Only a change that also adds a part looks like a mistake. */
export function droppedHostPartWarnings(changes: Changes, current: string): readonly string[] {
  const [before, after] = [current, changes[hostSetupSetting] ?? ''].map((text) =>
    parseHostSetup(text).parts.join(),
  );
  return before === 'pool' && after === 'backups'
    ? [
        `${hostSetupSetting} no longer has "pool", so pgkeeper join will not set that up on new hosts. To keep it, run: pgkeeper set ${hostSetupSetting}='pool, backups'`,
      ]
    : [];
}
