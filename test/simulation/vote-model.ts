/** The vote of a modelled server, taken and given back statement by statement, as src/postgres/votes.ts does it. */
import type { Answer } from '../../src/core/events.js';
import { recentlyUsedMs } from '../../src/core/types.js';
import { StatementFailure } from './committing.js';
import type { Host } from './host.js';
import type { Session } from './session.js';

export function* tryVote(session: Session, host: Host, knownMs: number): Generator<null, Answer> {
  const { server } = session;
  const { leaseTtlMs } = host.settings;
  session.idleTimeoutMs = leaseTtlMs / server.clock.rate;
  yield null;
  const holder = server.locks.get(session.database);
  if (holder === undefined) {
    server.locks.set(session.database, session);
    session.locked = true;
  }
  const got = holder === undefined || holder === session;
  yield null;
  const birthAgeMs = server.clock.ageMs(server.bornAt);
  if (got && host.triesFailOn === server.name) {
    // The lock survives the failure (P5).
    if (host.mistakes.has('error-keeps-session'))
      return { kind: 'vote', granted: false, birthAgeMs, workers: [] };
    throw new StatementFailure('speaks', 'canceling statement due to statement timeout');
  }
  const isOnlyHolder = server.locks.size === 1 || host.mistakes.has('holders-uncounted');
  const left = got && isOnlyHolder && !host.mistakes.has('left-sessions-stay') ? leftBehind(session) : [];
  for (const other of left) server.endSession(other, 'cut', 'ended by its worker');
  const granted = got && isOnlyHolder && left.length === 0 && isInForce(session);
  if (!granted) {
    yield null;
    yield* giveBack(session);
  }
  return { kind: 'vote', granted, birthAgeMs, workers: workersAtWork(session, host, knownMs) };
}

/** Those that its worker has lost, of which the voter has not heard. */
function leftBehind(session: Session): readonly Session[] {
  const all = [...session.server.sessions];
  return all
    .slice(0, all.indexOf(session))
    .filter(({ kind, owner }) => kind === 'worker' && owner === session.owner);
}

/** Those with a session there that is `knownMs` old and was used just now. */
function workersAtWork(
  { server }: Session,
  { settings, mistakes }: Host,
  knownMs: number,
): readonly string[] {
  const workers: string[] = [];
  const recentMs = recentlyUsedMs(settings.leaseTtlMs);
  for (const { kind, running, idleSince, bornAt, owner, isEnding } of server.sessions) {
    if (isEnding && !mistakes.has('ending-sessions-count')) continue;
    const idleMs = running ? 0 : server.clock.ageMs(idleSince);
    const isKnown = kind === 'worker' && server.tracksActivity && server.clock.ageMs(bornAt) >= knownMs;
    if (isKnown && idleMs >= 0 && idleMs <= recentMs) workers.push(owner);
  }
  return workers;
}

/** What others wrote there is judged, and written over. */
function isInForce({ server, configuration }: Session): boolean {
  if (server.kind !== 'node' || server.votesEarly || server.filesAreBroken) return true;
  if (server.configuration.primaryConninfo === configuration.primaryConninfo) return true;
  server.reload();
  return false;
}

export function* giveBack(session: Session): Generator<null, void> {
  session.server.unlock(session);
  session.idleTimeoutMs = 0;
  yield null;
}
