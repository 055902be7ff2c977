/**
 * Takes and frees a vote, statement by statement. This is the model of src/postgres/voting/votes.ts and notices.ts.
 */
import type { Command, NoticeCheck } from '../../../src/core/model/effects.js';
import type { Answer } from '../../../src/core/model/events.js';
import { StatementFailure } from './committing.js';
import type { Host } from './host.js';
import type { Session } from './session.js';

/** The real statement looks every 2 ms. Fewer looks keep the runs fast. */
const lookEveryMs = 10;

export function* tryVote(
  session: Session,
  host: Host,
  { nodes, waitMs = 0 }: Extract<Command, { kind: 'try-vote' }>,
): Generator<number | null, Answer> {
  const { server } = session;
  const { leaseTtlMs } = host.settings;
  session.idleTimeoutMs = leaseTtlMs / server.clock.rate;
  yield null;
  for (let waitedMs = 0; waitedMs < waitMs && server.locks.has(session.database); waitedMs += lookEveryMs)
    yield lookEveryMs;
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
    [...server.sessions].some(
      (other) => other !== session && other.resigned && [other.owner, other.handsOver].includes(name),
    ),
  );
  if (!granted) {
    yield null;
    yield* release(session, session.resigned, session.noticeTo, session.handsOver);
  } else if (session.resigned || session.noticeTo !== null) {
    yield null;
    session.resigned = false;
    session.handsOver = undefined;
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

/** The sessions that hold a notice to this session's worker. The adapter looks for them ahead of a command. */
export function noticesTo({ server, owner, database }: Session, host: Host): readonly Session[] {
  const isSeen = (other: Session) => other.database === database || !host.mistakes.has('notices-by-database');
  return [...server.sessions].filter((other) => other.noticeTo === owner && isSeen(other));
}

/** `wasFound`: a notice stood before the command ran. Returns undefined if the check does not count. */
export function isUnderNotice(
  session: Session,
  host: Host,
  answer: Answer,
  { noticeCheck, wasFound }: { readonly noticeCheck: NoticeCheck; readonly wasFound: boolean },
): boolean | undefined {
  if (noticeCheck === 'no' || (answer.kind === 'vote' && !answer.granted)) return undefined;
  if (!wasFound || noticeCheck === 'ask') return wasFound;
  for (const giver of noticesTo(session, host))
    session.server.endSession(giver, 'planned-stop', 'ended for its notice');
  return false;
}

export function* release(
  session: Session,
  resigns: boolean,
  noticeTo: string | null,
  handsOver?: string,
): Generator<null, void> {
  session.handsOver = handsOver;
  session.resigned = resigns;
  session.noticeTo = noticeTo;
  session.server.unlock(session);
  session.idleTimeoutMs = 0;
  yield null;
}
