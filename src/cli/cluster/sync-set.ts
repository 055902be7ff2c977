/**
 * The synchronous set in force: how many standbys a commit waits for, which ones, and how many are
 * configured. Pure.
 */

import type { Registry } from '../../core/model/types.js';
import { resolveWish } from '../../core/replication/sync-plan.js';
import { counted } from '../terminal/output.js';
import type { SyncMode } from './cluster-poll.js';

export interface SyncSet {
  /** The number of standbys that a commit waits for. */
  readonly needed: number;
  /** The number that the configured synchronous_standby_names asks for. */
  readonly wished: number;
  /** The standbys that can confirm a commit. */
  readonly members: readonly string[];
}

/** In degraded mode the registry keeps the former members, but no commit waits for them. */
export function syncSetOf({ syncNeeded, syncWished, syncMembers }: Registry): SyncSet {
  return { needed: syncNeeded, wished: syncWished, members: syncNeeded === 0 ? [] : syncMembers };
}

/** For the first line of `status`. */
export function syncText(mode: SyncMode, { needed, wished }: SyncSet): string {
  return mode === 'on' && needed < wished ? `${needed} of ${wished}` : mode;
}

/** Warns if commits wait for fewer standbys than configured. Degraded mode has its own warning. */
export function tooFewSync(registry: Registry): { readonly text: string; readonly mend: string } | null {
  const { needed, wished, members } = syncSetOf(registry);
  if (needed === 0 || needed >= wished) return null;
  const wish = resolveWish(registry.syncWish, registry.master ?? '', null, registry.nodes);
  const named = wish.kind === 'wish' ? wish.members : [];
  const missing = named.filter((name) => !members.includes(name));
  const text = `commits wait for ${counted(needed, 'standby', 'standbys')}, but synchronous_standby_names asks for ${wished}`;
  return {
    text,
    mend:
      named.length < wished
        ? `it names ${counted(named.length, 'other registered node')}: correct the names, or ask for fewer`
        : `restore replication to ${missing.join(', ') || 'every standby that it names'}`,
  };
}
