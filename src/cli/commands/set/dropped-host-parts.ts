/** A new value of pg_keeper.host_setup replaces the list, so it may drop a part by accident. Pure. */
import type { Changes } from '../../../postgres/registry/cluster-settings.js';
import {
  formatHostSetup,
  hostParts,
  hostSetupSetting,
  parseHostSetup,
} from '../../../settings/host-setup.js';

/** `current` is the value before the change. Only a change that also adds a part looks like a mistake. */
export function droppedHostPartWarnings(changes: Changes, current: string): readonly string[] {
  const before = parseHostSetup(current).parts;
  const after = parseHostSetup(changes[hostSetupSetting] ?? '').parts;
  if (after.every((part) => before.includes(part))) return [];
  const both = formatHostSetup(hostParts.filter((part) => before.includes(part) || after.includes(part)));
  return before
    .filter((part) => !after.includes(part))
    .map(
      (part) =>
        `${hostSetupSetting} no longer has "${part}", so pgkeeper join will not set that up on new hosts. To keep it, run: pgkeeper set ${hostSetupSetting}='${both}'`,
    );
}
