/** A worker's sessions on the voters. This is the model of src/postgres/voting/voter-sessions.ts. */

import type { Command, NoticeCheck } from '../../../src/core/model/effects.js';
import type { Answer } from '../../../src/core/model/events.js';
import type { LinkFailure, Registry } from '../../../src/core/model/types.js';
import { fencedStates, leaseMarginMs, loginTimeoutMs, pollTimeoutMs } from '../../../src/core/model/types.js';
import type { Emit, SessionRequest, VoterSessions } from '../../../src/ports.js';
import { withMemory } from '../../../src/postgres/voting/poll.js';
import { renewsByStatement } from '../../../src/postgres/voting/voter-sessions.js';
import { changesElsewhere, sendApart } from '../mutations/late-statements.js';
import { answerAtOnce, runCommand } from './backend.js';
import { StatementFailure } from './committing.js';
import { targetOf } from './configuration.js';
import type { Host } from './host.js';
import { Connection } from './network.js';
import type { Server } from './server.js';
import type { Session } from './session.js';
import { isUnderNotice, noticesTo } from './vote.js';

/** A command in progress. A session has at most one. */
interface Pending {
  readonly id: number;
  readonly command: Command;
  readonly timeoutMs: number;
  readonly noticeCheck: NoticeCheck;
  dueAt: number;
  /** When the present statement was sent, by the worker's clock. */
  sentAt: number;
  /** From then on, each answered statement renews the vote. */
  readonly slowAt: number;
  readonly couldTakeOver: boolean;
  steps: ReturnType<typeof runCommand> | null;
  /** The check ahead of the command found a notice. */
  wasFound: boolean;
}

/** A FATAL message has reached the client. */
export function heardFatal(connection: Connection, failure: LinkFailure): void {
  connection.fatal = failure;
}

/** Both ends of one session. Its callbacks are created once and not for each statement, for speed. */
class VoterSession {
  readonly voter: string;
  readonly attempt: number;
  readonly token: string;
  readonly connection: Connection;
  readonly server: Server;
  readonly #model: SessionsModel;
  readonly #host: Host;
  session: Session | null = null;
  /** The server's kernel has accepted the connection. */
  accepted = false;
  ended = false;
  pending: Pending | null = null;
  /** The server's last answer, on its way to the worker. */
  #answer: Answer | null = null;
  #underNotice: boolean | undefined;
  #lastCommandAt = 0;
  /** When to check next whether the answer is overdue. */
  #checkAt = Number.POSITIVE_INFINITY;

  constructor(
    model: SessionsModel,
    host: Host,
    open: { readonly voter: string; readonly attempt: number; readonly token: string },
    server: Server,
  ) {
    this.#model = model;
    this.#host = host;
    this.voter = open.voter;
    this.attempt = open.attempt;
    this.token = open.token;
    this.server = server;
    this.connection = new Connection(server.around.network, host, server.machine);
  }

  begin(id: number, command: Command, timeoutMs: number, noticeCheck: NoticeCheck): void {
    const { world, clock, settings } = this.#host;
    const sentAt = clock.monotonicMs();
    const renews = this.server === this.#host.server && renewsByStatement(this.#model.state, command);
    const dueAt = world.now + timeoutMs / clock.rate;
    this.pending = {
      id,
      command,
      timeoutMs,
      noticeCheck,
      dueAt,
      sentAt,
      slowAt: renews ? this.#lastCommandAt + leaseMarginMs(settings) : Number.POSITIVE_INFINITY,
      couldTakeOver: this.#model.couldTakeOver,
      steps: null,
      wasFound: false,
    };
    this.#lastCommandAt = sentAt;
    this.#watch(dueAt);
    this.connection.send(0, this.#arrive);
  }

  /** Keeps one check pending at a time, because nearly every answer comes long before its deadline. */
  #watch(at: number): void {
    if (this.#checkAt <= at) return;
    this.#checkAt = at;
    this.#host.world.at(at, this.#checkDeadline);
  }

  readonly #checkDeadline = () => {
    const { now } = this.#host.world;
    if (this.ended || this.#checkAt > now) return;
    this.#checkAt = Number.POSITIVE_INFINITY;
    const { pending } = this;
    if (pending === null) return;
    if (pending.dueAt > now) return this.#watch(pending.dueAt);
    this.#host.run(() => {
      const { command, timeoutMs } = pending;
      if (this.pending === pending)
        this.#model.lose(this, 'timeout', `no answer to ${command.kind} in ${timeoutMs} ms`);
    }, 'timer');
  };

  /** A message from the client has arrived. The backend reads it when it next runs. */
  readonly #arrive = () => {
    if (this.server.answerMs > 0) this.server.after(this.server.answerMs, this.#read);
    else if (this.server.frozen) this.server.receiveMessage(this.#read);
    else this.#read();
  };

  readonly #read = () => {
    if (this.session !== null) this.session.configuration = this.server.postmasterConfiguration;
    this.#proceed();
  };

  /** On the server: runs the current statement, then answers. */
  readonly #proceed = () => {
    const { session, pending, server } = this;
    if (session === null || pending === null || !session.alive) return;
    session.running = true;
    if (pending.command.kind === 'observe') {
      session.fenced = server.kind === 'node' && this.#model.fenced;
      session.isOfStandby = this.#model.isOfStandby;
      session.isOfMaster = this.#model.isOfMaster;
      session.couldTakeOver = pending.couldTakeOver;
      session.rejoining = session.fenced && this.#model.rejoining;
    }
    if (pending.steps === null && pending.noticeCheck !== 'no')
      pending.wasFound = noticesTo(session, this.#host).length > 0;
    let answer = pending.steps === null ? answerAtOnce(session, pending.command, this.#host) : null;
    if (answer === null) {
      pending.steps ??= runCommand(session, pending.command, {
        host: this.#host,
        timeoutMs: pending.timeoutMs / server.clock.rate,
      });
      const result = this.#next(session, pending.steps);
      if (result === null) return;
      if (!result.done && result.value !== null) return server.after(result.value, this.#proceed);
      if (result.done) answer = result.value;
    }
    session.running = false;
    session.idleSince = this.#host.world.now;
    session.watchIdle();
    this.#answer = this.#withMemory(answer);
    if (answer !== null) this.#underNotice = isUnderNotice(session, this.#host, answer, pending);
    this.connection.send(1, this.#answered);
  };

  #withMemory(answer: Answer | null): Answer | null {
    if (answer?.kind !== 'observed') return answer;
    const memory = this.#model.memoryOf(this.voter);
    if (this.server.recovery.registryIsLocked)
      return withMemory({ memory }, { ...answer.observation, registry: null }, true);
    memory.registry = answer.observation.registry;
    return answer;
  }

  /** Returns null if the statement failed. The worker then closes the session. */
  #next(
    session: Session,
    steps: ReturnType<typeof runCommand>,
  ): IteratorResult<number | null, Answer> | null {
    try {
      return steps.next();
    } catch (error) {
      if (!(error instanceof StatementFailure)) throw error;
      session.running = false;
      session.idleSince = this.#host.world.now;
      this.connection.send(1, () => this.#host.run(() => this.#model.lose(this, error.kind, error.message)));
      return null;
    }
  }

  readonly #answered = () => this.#host.run(this.#take);

  /** On the worker: emits the complete answer, or sends the next statement of the command. */
  readonly #take = () => {
    if (this.ended || this.pending === null) return;
    const answer = this.#answer;
    if (answer === null) return this.#sendNext(this.pending);
    const { id } = this.pending;
    this.pending = null;
    this.#answer = null;
    this.#model.emit({ kind: 'answer', voter: this.voter, id, answer, underNotice: this.#underNotice });
  };

  #sendNext(pending: Pending): void {
    const { world, clock } = this.#host;
    const { id, sentAt } = pending;
    pending.sentAt = clock.monotonicMs();
    if (pending.sentAt >= pending.slowAt) {
      pending.dueAt = world.now + pending.timeoutMs / clock.rate;
      this.#model.emit({ kind: 'statement-answered', id, sentAt });
    }
    if (!this.ended) this.connection.send(0, this.#arrive);
  }
}

export class SessionsModel implements VoterSessions {
  readonly #host: Host;
  readonly emit: Emit;
  readonly #links = new Map<string, VoterSession>();
  readonly #memories = new Map<string, { registry: Registry | null }>();

  constructor(host: Host, emit: Emit) {
    this.#host = host;
    this.emit = emit;
  }

  state = '';
  /** Every session on a node shows this from its next poll on. A witness does not report it. */
  fenced = false;
  rejoining = false;
  isOfStandby = false;
  isOfMaster = false;
  couldTakeOver = false;

  /** Whether the worker still counts on a session that a reset has ended on the server's side. */
  get count(): number {
    return this.#links.size;
  }

  get missesReset(): boolean {
    return [...this.#links.values()].some(({ ended, connection }) => !ended && connection.wasResetOnServer);
  }

  /** The cluster state that was last read on this voter. */
  memoryOf(voter: string): { registry: Registry | null } {
    const memory = this.#memories.get(voter) ?? { registry: null };
    this.#memories.set(voter, memory);
    return memory;
  }

  setState(state: string, _isOverloaded: boolean, couldTakeOver: boolean): void {
    this.state = state;
    this.couldTakeOver = couldTakeOver;
    this.fenced = fencedStates.includes(state);
    this.isOfStandby = state.startsWith('standby:');
    this.isOfMaster = state.startsWith('master:');
    this.rejoining = state === 'rejoining';
  }

  open({ voter, conninfo, database, attempt, witness }: SessionRequest): void {
    this.close(voter);
    const host = this.#host;
    const { around } = host.server;
    const server = conninfo === null ? host.server : around.serverNamed(targetOf(conninfo).host);
    if (server === undefined) {
      host.world.after(1, () => this.emit(lostEvent(voter, attempt, 'unreachable', 'no such host')));
      return;
    }
    const link = new VoterSession(this, host, { voter, attempt, token: witness?.token ?? '' }, server);
    const { connection } = link;
    this.#links.set(voter, link);
    connection.onEnd[0] = () =>
      host.run(() => this.lose(link, connection.fatal ?? cutKind(link), 'the session ended'));
    this.#watchOpening(link);
    connection.send(0, () => {
      // The kernel accepts the connection, whatever the server is doing.
      if (server.life !== 'down' && around.network.path(server.machine, host) === 'up') link.accepted = true;
      server.accept(connection, 'worker', database ?? 'postgres', (result) => this.#answered(link, result));
    });
  }

  /**
   * Gives up after one poll deadline if the connection is not accepted. Otherwise the server gets
   * `loginTimeoutMs` to become ready.
   */
  #watchOpening(link: VoterSession): void {
    const { world, clock, settings } = this.#host;
    const pollMs = pollTimeoutMs(settings) / clock.rate;
    const giveUp = (detail: string) => this.#host.run(() => this.lose(link, 'timeout', detail), 'timer');
    world.after(pollMs, () => {
      if (link.session !== null || link.ended) return;
      if (!link.accepted) return giveUp('the connection was not accepted');
      world.after(loginTimeoutMs(settings) / clock.rate - pollMs, () => {
        if (link.session === null) giveUp('the server took too long to be ready');
      });
    });
  }

  /** On the server: sends the answer. One more round trip then applies the session's settings. */
  #answered(link: VoterSession, result: Session | LinkFailure): void {
    const host = this.#host;
    const { connection } = link;
    if (typeof result === 'string') {
      connection.send(1, () => host.run(() => this.lose(link, result, result)));
      return;
    }
    result.owner = host.goesBy ?? host.name;
    result.token = link.token;
    connection.send(1, () =>
      host.run(() => {
        if (link.ended) return;
        connection.send(0, () =>
          link.server.receiveMessage(() =>
            connection.send(1, () =>
              host.run(() => {
                if (link.ended) return;
                link.session = result;
                this.emit({ kind: 'session-opened', voter: link.voter, attempt: link.attempt });
              }),
            ),
          ),
        );
      }),
    );
  }

  close(voter: string): void {
    const link = this.#links.get(voter);
    if (link === undefined) return;
    this.#links.delete(voter);
    link.ended = true;
    link.connection.close(0);
  }

  command(voter: string, id: number, command: Command, timeoutMs: number, noticeCheck: NoticeCheck): void {
    const link = this.#links.get(voter);
    if (link === undefined || link.session === null || link.ended) return;
    if (changesElsewhere(command) && this.#host.mistakes.has('statements-apart'))
      return sendApart(this.#host, link.session, command, timeoutMs, (answer) => {
        if (!link.ended) this.emit({ kind: 'answer', voter, id, answer });
      });
    link.begin(id, command, timeoutMs, noticeCheck);
  }

  lose(link: VoterSession, failure: LinkFailure, detail: string): void {
    if (link.ended) return;
    link.ended = true;
    if (this.#links.get(link.voter) === link) this.#links.delete(link.voter);
    link.connection.close(0);
    this.emit(lostEvent(link.voter, link.attempt, failure, detail, !link.accepted && link.session === null));
  }

  closeAll(): void {
    for (const voter of [...this.#links.keys()]) this.close(voter);
  }

  vanishAll(): void {
    for (const link of this.#links.values()) {
      link.ended = true;
      link.connection.vanish(0);
    }
    this.#links.clear();
  }

  end(): Promise<void> {
    this.closeAll();
    return Promise.resolve();
  }
}

/** A connection that ends before the session is open counts as refused. */
function cutKind(link: VoterSession): LinkFailure {
  return link.session === null ? 'refused' : 'cut';
}

function lostEvent(
  voter: string,
  attempt: number,
  failure: LinkFailure,
  detail: string,
  isUnaccepted = false,
) {
  return { kind: 'session-lost' as const, voter, attempt, failure, detail, isUnaccepted };
}
