/**
 * Commits that wait for standbys. A flag that the checkpointer sets decides whether a commit waits. Each
 * walsender decides whether to release it, by its own copy of synchronous_standby_names.
 */
import type { WalSender } from './replication.js';
import type { Server } from './server.js';
import type { Session } from './session.js';

export interface CommitWaiter {
  readonly lsn: number;
  readonly session: Session;
  readonly done: (isAcknowledged: boolean) => void;
}

export function commitsWait({ waitingOn, gate }: Server): boolean {
  return waitingOn || gate?.needsStandbys === true;
}

/** Acknowledges a locally flushed commit, either now or when the standbys have it. */
export function waitForStandbys(
  server: Server,
  session: Session,
  lsn: number,
  done: CommitWaiter['done'],
): void {
  if (!commitsWait(server) || server.released >= lsn) answer(server, { lsn, session, done }, null);
  else server.waiters.push({ lsn, session, done });
}

/** The gate's second check. If the gate stays closed, the session ends without an answer. */
export function beforeAnswer(session: Session, lsn: number, then: (mayAnswer: boolean) => void): void {
  const { server } = session;
  if (server.gate === null) return then(true);
  server.gate.waitToAnswer(lsn, (isOpen) => {
    if (!isOpen) server.endSession(session, 'cut', 'the gate is closed');
    then(session.alive);
  });
}

function answer(server: Server, { lsn, session, done }: CommitWaiter, by: WalSender | null): void {
  const releasedAt = server.world.now;
  beforeAnswer(session, lsn, (mayAnswer) => {
    // After a wait at the gate, the walsender's setting no longer shows what released the commit.
    if (mayAnswer)
      server.around.watcher.acknowledged(server, lsn, server.world.now === releasedAt ? by : null);
    done(mayAnswer);
  });
}

/** SyncRepReleaseWaiters, as this walsender runs it. */
export function releaseBy(server: Server, sender: WalSender): void {
  releaseWaiters(server, sender);
  server.gate?.recheck();
}

function releaseWaiters(server: Server, sender: WalSender): void {
  if (server.inRecovery || sender.priority === 0 || sender.state !== 'streaming') return;
  const { quorum, needed } = sender.setting;
  // PostgreSQL counts two walsenders with one name as two standbys. This also happens briefly when a standby
  // reconnects and its old walsender still exists, and k >= 2 then means k - 1. The gate prevents that (I70).
  // Without it, that is a known gap (P42). The model therefore counts each name once.
  const countsSenders = server.gate?.mistake === 'counts-senders';
  if (server.waiters.length === 0 && server.released >= sender.flushed) return;
  const counted: WalSender[] = [];
  for (const [place, other] of server.senders.entries()) {
    if (other.priority === 0 || other.state !== 'streaming' || other.flushed <= 0) continue;
    if (
      countsSenders ||
      !server.senders.some(
        (duplicate, at) => at > place && duplicate.name === other.name && duplicate.priority > 0,
      )
    )
      counted.push(other);
  }
  if (counted.length < needed) return;
  let upTo: number;
  if (quorum) {
    counted.sort((a, b) => b.flushed - a.flushed);
    upTo = counted[needed - 1]?.flushed ?? 0;
  } else {
    counted.sort((a, b) => a.priority - b.priority);
    counted.length = needed;
    if (!counted.includes(sender)) return;
    upTo = Math.min(...counted.map((other) => other.flushed));
  }
  if (upTo <= server.released) return;
  server.released = upTo;
  if (server.waiters.length === 0) return;
  const ready = server.waiters.filter((waiter) => waiter.lsn <= upTo);
  if (ready.length === 0) return;
  server.waiters = server.waiters.filter((waiter) => waiter.lsn > upTo);
  for (const waiter of ready) answer(server, waiter, sender);
}

/** Clearing synchronous_standby_names releases all waiting commits as successful. */
export function releaseUnheld(server: Server): void {
  if (commitsWait(server)) return;
  const ready = server.waiters;
  server.waiters = [];
  for (const waiter of ready) answer(server, waiter, null);
}
