/**
 * The local disk accepts no write. Such a master still answers polls and renews its lease while no commit
 * returns, so nothing else would replace it.
 */

import { isLeftAlone } from '../lease/pause.js';
import { excusesServer } from '../lease/permit.js';
import { ownLink } from '../links/links.js';
import { note, type Turn } from '../links/turn.js';
import type { KeeperEvent } from '../model/events.js';
import type { Arrived, Keeper } from '../model/state.js';
import { failoverTimeMs, type Registry } from '../model/types.js';
import { retire } from './own-server.js';
import { hasSuccessor } from './successor.js';

type Stall = Extract<KeeperEvent, { kind: 'disk-stalled' }>;

/** A stall that does not lead to a failover is logged once in this time. */
const logEveryMs = 60_000;

/**
 * Remembers when the local server's WAL position last moved: a slow disk that makes progress is left alone.
 */
export function ingestWalProgress(k: Keeper, { voter, answer }: Arrived): void {
  if (voter !== k.settings.name || answer.kind !== 'observed') return;
  const { received } = answer.observation;
  if (k.walProgress?.position !== received) k.walProgress = { position: received, at: k.now };
}

export function ingestDiskStall(k: Keeper, turn: Turn, { path, forMs, deviceIdle }: Stall): void {
  const timeoutMs = failoverTimeMs(k.settings);
  const walMoves = k.walProgress !== null && k.now - k.walProgress.at < timeoutMs;
  if (forMs < timeoutMs || (walMoves && !deviceIdle)) return;
  // WAL may be on another disk. So an idle device is believed, unless the host itself has just stalled.
  const isProven = deviceIdle && k.now - k.awakeSince >= timeoutMs;
  if (!isProven && excusesServer(k, k.now - forMs)) return;
  const whyNot = whyNotReplaced(k);
  if (whyNot !== null && k.now < k.diskStallLoggedAt + logEveryMs) return;
  k.diskStallLoggedAt = k.now;
  const action = whyNot ?? 'stopping this master, so that a standby takes over';
  note(k, turn, 'disk-stalled', { path, forMs: Math.round(forMs), action });
  if (whyNot === null) retire(k, turn);
}

/**
 * Null = the server is to be stopped. Without a successor it keeps running, because it still serves reads.
 */
function whyNotReplaced(k: Keeper): string | null {
  const { registry, role } = k;
  if (role.kind === 'down' && role.server !== 'unknown')
    return 'the server stays down until the disk answers';
  if (registry === null || !isRunningMaster(k, registry))
    return 'this node cannot store WAL until the disk answers';
  if (isLeftAlone(k)) return 'the cluster is paused, so this master is not replaced';
  return hasSuccessor(k, registry) ? null : 'no standby could take over safely, so this master keeps running';
}

/**
 * Ignores the role: a hung write costs the worker its local session, and it then reconnects and claims again.
 */
function isRunningMaster(k: Keeper, registry: Registry): boolean {
  return (
    k.role.kind !== 'rejoining' &&
    registry.master === k.settings.name &&
    ownLink(k).observation?.inRecovery === false
  );
}
