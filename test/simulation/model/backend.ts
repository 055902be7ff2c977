/**
 * Runs a worker's commands on a modelled server, statement by statement, as src/postgres does. `yield null`
 * ends a statement, and the next one arrives over the network. `yield ms` waits inside a statement.
 */
import { isDeepStrictEqual } from 'node:util';
import { changeTimeoutMs } from '../../../src/core/links/turn.js';
import type { Awaited, Command, SyncState } from '../../../src/core/model/effects.js';
import type { Answer } from '../../../src/core/model/events.js';
import { openRequest } from '../../../src/core/model/plan.js';
import { compareRegistry, holdNames, type Registry } from '../../../src/core/model/types.js';
import { lockTimeoutMs } from '../../../src/postgres/voting/voter-sessions.js';
import { commit, notifies, StatementFailure } from './committing.js';
import { areNamesUnset, namesOf } from './configuration.js';
import type { Host } from './host.js';
import { withOpenRequest, withPause, withRequest } from './planned-work.js';
import { meetsLock, pollServer, toLsn } from './poll.js';
import { promote } from './promotion.js';
import type { Server } from './server.js';
import type { Session } from './session.js';
import { shapedRow } from './shapes.js';
import { release, tryVote } from './vote.js';

export interface BackendContext {
  /** The host of the worker that sent the command. */
  readonly host: Host;
  readonly timeoutMs: number;
}

type Steps = Generator<number | null, Answer>;

const done: Answer = { kind: 'done' };

/** Answers a command that is a single statement. Returns null for any other command. */
export function answerAtOnce(session: Session, command: Command, host: Host): Answer | null {
  if (command.kind === 'renew') return { kind: 'renewed' };
  if (command.kind === 'observe' && command.wait === undefined && !meetsLock(session, host))
    return command.isGlance ? glance(session) : { kind: 'observed', observation: pollServer(session) };
  return null;
}

/** What the last glance of each session showed, without the ages. */
const marks = new WeakMap<Session, unknown>();

function glance(session: Session): Answer {
  const observation = pollServer(session);
  if (session.server.kind !== 'node') return { kind: 'observed', observation };
  const { workers, walReceiver } = observation;
  const mark = {
    ...observation,
    birthAgeMs: 0,
    workers: workers.map((one) => ({ ...one, silentMs: 0 })),
    walReceiver: walReceiver && { ...walReceiver, lastMessageAgeMs: 0 },
  };
  const isSame = isDeepStrictEqual(marks.get(session), mark);
  marks.set(session, mark);
  return isSame ? { kind: 'observed', observation, isRepeated: true } : { kind: 'renewed' };
}

export function* runCommand(session: Session, command: Command, context: BackendContext): Steps {
  const { server } = session;
  switch (command.kind) {
    case 'observe':
      if (meetsLock(session, context.host)) {
        yield lockTimeoutMs(context.host.settings.leaseTtlMs);
        throw new StatementFailure('speaks', 'canceling statement due to lock timeout');
      }
      if (command.wait !== undefined) yield* waitFor(session, command.wait);
      return { kind: 'observed', observation: pollServer(session) };
    case 'renew':
      return { kind: 'renewed' };
    case 'try-vote':
      if (server.lockScanMs > 0) yield server.lockScanMs;
      return yield* tryVote(session, context.host, command);
    case 'release':
      yield* release(session, command.resigns, command.noticeTo, command.handsOver);
      return { kind: 'released', hasNotice: command.noticeTo !== null };
    case 'follow':
      requireRecovery(server, true);
      yield null;
      server.alterSystem({ primaryConninfo: command.conninfo });
      yield null;
      server.alterSystem({ shortRetry: true });
      yield null;
      if (command.slots?.includes(server.recovery.slotName) === false) server.recovery.slotName = '';
      server.reload();
      return done;
    case 'reset-retry':
      server.alterSystem({ shortRetry: false });
      yield null;
      server.reload();
      return done;
    case 'reload':
      server.reload();
      return done;
    case 'clear-fence':
      server.alterSystem({ fenced: false });
      yield null;
      server.reload();
      return done;
    case 'set-names':
      return yield* setNames(session, command.names, Math.min(context.timeoutMs, changeTimeoutMs));
    case 'end-sessions':
      server.endClients(session);
      return done;
    case 'resume-replay':
      requireRecovery(server, true);
      yield null;
      server.recovery.paused = false;
      server.recovery.scheduleReplay();
      yield null;
      server.endClients(session);
      return done;
    case 'promote':
      requireRecovery(server, true);
      yield null;
      yield* promote(session, command);
      yield null;
      return { kind: 'observed', observation: pollServer(session) };
    case 'prove-hold':
      return yield* proveHold(session, Math.min(context.timeoutMs, changeTimeoutMs));
    case 'write-epoch':
      if (server.lacksTransactionIds) return { kind: 'no-transaction-id', detail: 'wraparound' };
      return yield* write(
        session,
        context,
        (row) => withEpoch(server, row, command, context.host.goesBy ?? context.host.name),
        command.basis,
      );
    case 'write-witness':
      return yield* writeWitness(session, context, command);
    case 'write-sync':
      return yield* write(session, context, (row) => ({ ...row, ...syncColumns(command.sync) }));
    case 'write-voters':
      return yield* write(session, context, (row) => ({ ...row, voters: command.voters }));
    case 'write-flags':
      return yield* writeFlags(session, context, command.nextMaster ?? null, command.syncNames);
    case 'read-failover-request':
      return { kind: 'failover-request', acceptLoss: server.failoverRequest };
    case 'write-request':
      return yield* write(session, context, (row) => withRequest(row, command));
    case 'end-pause':
      return yield* write(session, context, (row) => withPause(row, null));
    case 'find-wal':
      requireRecovery(server, false);
      yield null;
      return { kind: 'wal-found', isThere: command.from >= toLsn(server.recovery.walFrom) };
    case 'read-desired-sync': {
      const { userNames } = server.configuration;
      return {
        kind: 'desired-sync',
        file: (userNames === '' && !server.filesSayEmpty) || server.filesAreBroken ? null : userNames,
        readable: !server.filesAreBroken,
        effective: namesOf(session.configuration),
        isUnset: areNamesUnset(server, session.configuration),
      };
    }
    case 'report':
      requireRecovery(server, false);
      yield server.diskMs;
      server.append(200 + 150 * command.events.length);
      return done;
  }
}

function requireRecovery(server: Server, wanted: boolean): void {
  if (server.inRecovery !== wanted)
    throw new StatementFailure('speaks', wanted ? 'no longer in recovery' : 'in recovery');
}

/** Repeats a cheap query until the condition holds, for at most 100 ms. */
function* waitFor(session: Session, wait: Awaited): Generator<number | null, void> {
  const { server } = session;
  const { world } = server.around;
  const until = world.now + 100;
  for (
    let pauseMs = 2;
    world.now < until && !isReached(server, wait);
    pauseMs = Math.min(20, pauseMs * 1.5)
  ) {
    yield pauseMs;
    yield null;
  }
}

function isReached(server: Server, wait: Awaited): boolean {
  switch (wait.kind) {
    case 'writable':
      return !server.inRecovery;
    case 'streaming':
      return server.recovery.receiver?.sender != null && server.recovery.receiver.host === wait.host;
    case 'flushed':
      return (
        server.senders.filter((sender) => BigInt(Math.round(sender.flushed)) >= wait.lsn).length >= wait.count
      );
  }
}

function* setNames(session: Session, names: string | null, timeoutMs: number): Steps {
  const { server } = session;
  const { world } = server.around;
  server.alterSystem({ autoNames: names });
  yield null;
  server.reload();
  if (names === null) return done;
  const until = world.now + timeoutMs / 2;
  for (let pauseMs = 2; ; pauseMs = Math.min(50, pauseMs * 2)) {
    yield null;
    if (namesOf(session.configuration) === names) return done;
    if (world.now > until) {
      if (server.endsForNames)
        throw new StatementFailure('speaks', 'synchronous_standby_names did not take effect');
      return { kind: 'busy', detail: 'synchronous_standby_names did not take effect' };
    }
    yield pauseMs;
  }
}

/** Changes the cluster state in one transaction. The change is flushed locally once COMMIT has returned. */
function* write(
  session: Session,
  context: BackendContext,
  change: (row: Registry) => Registry,
  basis: Registry | null = null,
): Steps {
  const { server } = session;
  requireRecovery(server, false);
  yield null;
  if (server.row === null) throw new StatementFailure('speaks', 'cluster_state is empty');
  if (server.recovery.registryIsLocked) {
    yield lockTimeoutMs(context.host.settings.leaseTtlMs);
    if (basis === null) return { kind: 'busy' };
    throw new StatementFailure('speaks', 'canceling statement due to lock timeout');
  }
  const isNotifying = notifies(session);
  yield null;
  const writeNow = () => {
    const before = server.row;
    if (before === null) throw new StatementFailure('speaks', 'cluster_state is empty');
    const after = change(before);
    const next = after === before ? before : shapedRow({ ...after, version: after.version + 1 });
    if (next.epoch < before.epoch) throw new StatementFailure('speaks', 'cluster_state moves forward only');
    const adopted = basis !== null && compareRegistry(basis, before) > 0 ? basis : null;
    if (next !== before) server.writeRow(next, adopted);
    return next;
  };
  const row = yield* commit(session, context.host.settings.leaseTtlMs, writeNow, isNotifying);
  yield null;
  return { kind: 'written', lsn: toLsn(server.end), registry: row };
}

function syncColumns(sync: SyncState) {
  return {
    syncWish: sync.desiredSync,
    syncMembers: sync.members,
    syncNeeded: sync.needed,
    syncWished: sync.wished,
  };
}

function withEpoch(
  server: Server,
  row: Registry,
  command: Extract<Command, { kind: 'write-epoch' }>,
  master: string,
): Registry {
  const isNew = command.promoted || row.promotions.at(-1)?.timeline !== server.branch.tli;
  const promotionId = isNew ? `promotion ${server.branch.id} ${server.end}` : row.promotionId;
  const promotions =
    isNew && promotionId !== null
      ? [
          ...row.promotions,
          {
            timeline: server.branch.tli,
            id: promotionId,
            ...(command.promoted ? { epoch: command.epoch } : {}),
          },
        ]
      : row.promotions;
  const { epoch, basis } = command;
  // Adopt a newer cluster state that only a witness had, as src/postgres/voting/write-epoch.ts does.
  const newer = compareRegistry(basis, row) > 0;
  const known = newer
    ? { version: Math.max(row.version, basis.version), voters: basis.voters, nodes: basis.nodes }
    : {};
  const next = { ...row, ...known, epoch, master, promotionId, promotions, ...syncColumns(command.sync) };
  return withOpenRequest(next, openRequest(row));
}

/** is_nextmaster and is_sync are columns of node_info. Changing them raises the version. */
function* writeFlags(
  session: Session,
  context: BackendContext,
  next: string | null,
  names: readonly string[],
): Steps {
  const { server } = session;
  const text = `${next ?? ''}/${names.join(',')}`;
  const same = server.around.flags.get(server.branch) === text;
  return yield* write(session, context, (row) => {
    if (same) return row;
    server.around.flags.set(server.branch, text);
    return { ...row };
  });
}

function* proveHold(session: Session, timeoutMs: number): Steps {
  const { server } = session;
  const { world } = server.around;
  const until = world.now + timeoutMs * 0.7;
  const notProven = (detail: string): Answer => ({ kind: 'proven', proven: false, detail });
  yield world.random.tail(6, 60);
  if (namesOf(server.postmasterConfiguration) !== holdNames)
    return notProven('the postmaster has not reloaded yet');
  if (server.inRecovery) throw new StatementFailure('speaks', 'in recovery');
  const marker = server.append(60);
  if (!server.waitingOn) return notProven('the marker commit did not wait');
  for (let pauseMs = 3; ; pauseMs = Math.min(100, pauseMs * 2)) {
    if (server.released >= marker || !server.waitingOn) return notProven('the marker commit did not wait');
    const counting = server.senders.filter((sender) => sender.priority > 0).length;
    if (counting === 0) return { kind: 'proven', proven: true, detail: 'marker waits, no walsender counts' };
    if (world.now > until) return notProven(`${counting} walsenders still count`);
    yield pauseMs;
  }
}

/** Stores the cluster state and the ballot on a witness if they are newer. Flushes before it answers. */
function* writeWitness(
  session: Session,
  context: BackendContext,
  command: Extract<Command, { kind: 'write-witness' }>,
): Steps {
  const { server, token } = session;
  yield null;
  const { registry } = command;
  const isNewer = yield* commit(session, context.host.settings.leaseTtlMs, () => {
    const before = server.kept.get(token) ?? { registry: null, ballot: 0 };
    const isNew =
      registry !== null &&
      (server.movesBack || before.registry === null || compareRegistry(registry, before.registry) > 0);
    const ballot =
      command.leftOver === before.ballot ? command.ballot : Math.max(before.ballot, command.ballot);
    server.kept.set(token, { registry: isNew ? registry : before.registry, ballot });
    return isNew;
  });
  if (isNewer && registry !== null) {
    server.say(`stores cluster state (epoch ${registry.epoch}, version ${registry.version})`);
    server.around.watcher.kept(server, registry);
  }
  yield null;
  return { kind: 'observed', observation: pollServer(session) };
}
