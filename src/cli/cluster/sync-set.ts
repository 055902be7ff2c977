/** Synchronous replication as the master goes by it now: how many standbys a commit waits for, which, and how many were wished. Pure. */

import type { Registry } from '../../core/model/types.js';
import { resolveWish } from '../../core/replication/sync-plan.js';
import { counted } from '../terminal/output.js';
import type { SyncMode } from './cluster-poll.js';

export interface SyncSet {
  /** Standbys that a commit waits for. */
  readonly needed: number;
  /** As many as synchronous_standby_names asks for. */
  readonly wished: number;
  /** Those that may be the ones. */
  readonly members: readonly string[];
}

/** Degraded keeps the members of before in the registry, but no commit waits for them. */
export function syncSetOf({ syncNeeded, syncWished, syncMembers }: Registry): SyncSet {
  return { needed: syncNeeded, wished: syncWished, members: syncNeeded === 0 ? [] : syncMembers };
}

/** For the first line of `status`. */
export function syncText(mode: SyncMode, { needed, wished }: SyncSet): string {
  return mode === 'on' && needed < wished ? `${needed} of ${wished}` : mode;
}

/** Commits wait for fewer standbys than wished. Null = for as many, or for none, which is told in other words. */
export function tooFewSync(registry: Registry): { readonly text: string; readonly mend: string } | null {
  const { needed, wished, members } = syncSetOf(registry);
  if (needed === 0 || needed >= wished) return null;
  const wish = resolveWish(registry.syncWish, registry.master ?? '', null, registry.nodes);
  const named = wish.kind === 'wish' ? wish.members : [];
  const away = named.filter((name) => !members.includes(name));
  const text = `commits wait for ${counted(needed, 'standby', 'standbys')}, and synchronous_standby_names asks for ${wished}`;
  return {
    text,
    mend:
      named.length < wished
        ? `it names ${counted(named.length, 'other registered node')}: correct the names, or ask for fewer`
        : `let ${away.join(', ') || 'every standby that it names'} stream again`,
  };
}
