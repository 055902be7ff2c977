/**
 * Checks whether the master still has the WAL that this standby needs next. If not, only a fresh copy helps.
 */

import { due, isIdle, send, type Turn } from '../links/turn.js';
import type { Arrived, Keeper, Link, Standby } from '../model/state.js';
import { holdNames, type Observation } from '../model/types.js';

/** restore_command may fetch the removed WAL from an archive. If so, the position moves within this time. */
const archiveTimeoutMs = 15_000;
/** The same limit for a restore_command that keeps running or hangs. */
const slowArchiveTimeoutMs = 600_000;
const askEveryMs = 5000;

/** 'asking' = not known yet, or an archive may still help. */
export function findMissingWal(
  k: Keeper,
  turn: Turn,
  role: Pick<Standby, 'wal'>,
  master: Link,
  ours: Observation,
): 'asking' | 'there' | 'gone' {
  if (role.wal === null || due(k, turn, role.wal.askedAt + askEveryMs)) {
    if (isIdle(master)) send(k, turn, master, { kind: 'find-wal', from: ours.received });
  }
  if (role.wal === null || role.wal.from !== ours.received) return 'asking';
  const { goneSince } = role.wal;
  if (goneSince === null) return 'there';
  if (ours.replayHeldUp) {
    // The WAL whose replay is held up may have come from an archive, so the wait restarts.
    role.wal = { ...role.wal, goneSince: k.now, idleSince: k.now };
    return 'asking';
  }
  if (!ours.waitsForWal) role.wal = { ...role.wal, idleSince: k.now };
  // While commits wait, a standby without an archive does not wait for one.
  const hasArchive = ours.readsArchive || ours.isArchiveGuarded === true;
  if (ours.waitsForWal && !hasArchive && master.observation?.names === holdNames) return 'gone';
  const until = Math.min(role.wal.idleSince + archiveTimeoutMs, goneSince + slowArchiveTimeoutMs);
  return due(k, turn, until) ? 'gone' : 'asking';
}

export function ingestMissingWal(role: Pick<Standby, 'wal'>, { command, answer, sentAt }: Arrived): void {
  if (command.kind !== 'find-wal' || answer.kind !== 'wal-found') return;
  const before = role.wal?.from === command.from && role.wal.goneSince !== null ? role.wal : null;
  role.wal = {
    from: command.from,
    askedAt: sentAt,
    goneSince: answer.isThere ? null : (before?.goneSince ?? sentAt),
    idleSince: before?.idleSince ?? sentAt,
  };
}
