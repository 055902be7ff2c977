/**
 * Takes and frees a vote, statement by statement. This is the model of src/postgres/voting/votes.ts and notices.ts.
 */
import type { Heed } from '../../../src/core/model/effects.js';
import type { Answer } from '../../../src/core/model/events.js';
import { StatementFailure } from './committing.js';
import type { Host } from './host.js';
import type { Session } from './session.js';

export function* tryVote(session: Session, host: Host, nodes: readonly string[]): Generator<null, Answer> {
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
      return { kind: 'vote', granted: false, birthAgeMs, resigned: [] };
    throw new StatementFailure('speaks', 'canceling statement due to statement timeout');
  }
  const isOnlyHolder = server.locks.size === 1 || host.mistakes.has('holders-uncounted');
  const left = got && isOnlyHolder && !host.mistakes.has('left-sessions-stay') ? staleSessions(session) : [];
  for (const other of left) server.endSession(other, 'cut', 'ended by its worker');
  const granted = got && isOnlyHolder && left.length === 0 && isInForce(session);
  const resigned = nodes.filter((name) =>
    [...server.sessions].some((other) => other !== session && other.owner === name && other.resigned),
  );
  if (!granted) {
    yield null;
    yield* release(session, session.resigned, session.noticeTo);
  } else if (session.resigned || session.noticeTo !== null) {
    yield null;
    session.resigned = false;
    session.noticeTo = null;
  }
  return { kind: 'vote', granted, birthAgeMs, resigned };
}

/** The sessions that this worker has lost without the voter noticing. */
function staleSessions(session: Session): readonly Session[] {
  const all = [...session.server.sessions];
  const place = all.indexOf(session);
  return all.filter(
    ({ kind, owner, resigned }, i) =>
      kind === 'worker' && owner === session.owner && (i < place || (i > place && resigned)),
  );
}

/**
 * Whether primary_conninfo in the files is in force. If not, reloads: a worker must see what another worker
 * wrote before it overwrites that.
 */
function isInForce({ server, configuration }: Session): boolean {
  if (server.kind !== 'node' || server.votesEarly || server.filesAreBroken) return true;
  if (server.configuration.primaryConninfo === configuration.primaryConninfo) return true;
  server.reload();
  return false;
}

/**
 * Checks for a notice with the last statement of a command. The real adapter sends one more statement for
 * that. Returns undefined if no check was made.
 */
export function isUnderNotice(
  { server, owner, database }: Session,
  host: Host,
  answer: Answer,
  heed: Heed,
): boolean | undefined {
  if (heed === 'no' || (answer.kind === 'vote' && !answer.granted)) return undefined;
  let hasNotice = false;
  for (const noticeSession of server.sessions) {
    if (noticeSession.noticeTo !== owner) continue;
    if (noticeSession.database !== database && host.mistakes.has('notices-by-database')) continue;
    if (heed === 'end') server.endSession(noticeSession, 'planned-stop', 'ended for its notice');
    else hasNotice = true;
  }
  return hasNotice;
}

export function* release(session: Session, resigns: boolean, noticeTo: string | null): Generator<null, void> {
  session.resigned = resigns;
  session.noticeTo = noticeTo;
  session.server.unlock(session);
  session.idleTimeoutMs = 0;
  yield null;
}
