/**
 * The synchronous set in force: how many standbys a commit waits for, which ones, and how many are
 * configured. Pure.
 */

import type { Registry } from '../../core/model/types.js';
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
