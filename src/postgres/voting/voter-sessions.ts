/**
 * Keeps one session on each voter. commands.ts runs the commands. Any error that it throws ends the session,
 * because a vote must never survive in a session whose state is unknown.
 */

import type pg from 'pg';
import { withKeywords } from '../../core/formats/conninfo.js';
import type { Command, NoticeCheck, WitnessKey } from '../../core/model/effects.js';
import type { Answer } from '../../core/model/events.js';
import { type LinkFailure, leaseMarginMs, type Observation } from '../../core/model/types.js';
import type { Emit, SessionRequest, VoterSessions } from '../../ports.js';
import { isUnmetDemand } from '../client/authentication.js';
import { discardClient, openClient, queryWithTimeout } from '../client/connect.js';
import { ConnectionError, classifyFailure } from '../client/failure.js';
import { onTimeout } from '../client/timeout.js';
import { runCommand } from './commands.js';
import { CutRecovery } from './cut-recovery.js';
import { dryRunElection } from './dry-run.js';
import { linkFailureOf } from './link-failure.js';
import { LocalReports } from './local-reports.js';
import { endNotices, hasNotice } from './notices.js';
import { showOverload } from './overload-lock.js';
import { awaitPipeline } from './pipeline.js';
import { remoteWalTail } from './remote-wal-tail.js';
import { CommandError, type SessionContext } from './session-context.js';
import { type Backend, backendSql, type Connection } from './vote-transfer.js';
import { witnessSessionPrefix } from './witness.js';

export interface SessionOptions {
  readonly nodeName: string;
  /** How this worker reaches the local server. */
  readonly ownConninfo: string;
  readonly leaseTtlMs: () => number;
  readonly connectTimeoutMs: () => number;
  /** How long a server that accepted the connection may take to get ready for queries. */
  readonly startupTimeoutMs: () => number;
  /** Whether an incomplete WAL record is all that the local server has left to replay. */
  readonly endsWithinRecord: (poll: Observation) => boolean;
  /** Prepares the local server's files. Never rejects. */
  readonly beforePromotion?: () => Promise<void>;
  readonly storedSync?: SessionContext['storedSync'];
  /** Whether this worker, or its backend on the local server, mostly waits for a processor. */
  readonly lacksCpu?: (backendPid: number | null) => boolean;
  readonly warn?: (message: string) => void;
}

interface Session {
  readonly voter: string;
  readonly attempt: number;
  client: pg.Client | null;
  context: SessionContext | null;
  /** Null on the local server. */
  recovery: CutRecovery | null;
  ended: boolean;
  lastCommandAt: number;
}

/**
 * ALTER SYSTEM SET primary_conninfo may carry a password, which log_statement = ddl would log. This statement
 * turns logging off for a superuser only. For other roles, `check` recommends ALTER ROLE ... SET.
 */
const unloggedSql = `select set_config('log_statement', 'none', false) from pg_roles where rolname = current_user and rolsuper;`;

/**
 * A blocked write tries twice, and terminates idle lock holders in between (registry-writes.ts). All of that must
 * fit into the command's deadline, or the session and its vote are lost. The deadline is lease_ttl / 2, and
 * at most 3 s (core/links/turn.ts). Each try gets a third of it, which leaves a third for the rest.
 */
export function lockTimeoutMs(leaseTtlMs: number): number {
  return Math.floor(Math.min(3000, leaseTtlMs / 2) / 3);
}

/**
 * The settings of every voter session. Nothing may end the session before its lease ends, and no statement
 * may hang in it for longer than that.
 *
 * idle_session_timeout uses the wall clock, so it fires late if the voter's clock is set back. TCP keepalives
 * then end the session of a vote holder that is gone. No keepalives are sent while data is unacknowledged, so
 * tcp_user_timeout covers that case after the same time.
 */
function sessionSettingsSql(leaseTtlMs: number): string {
  const keepaliveSeconds = Math.ceil((2 * leaseTtlMs) / 1000) + 1;
  return `set statement_timeout = ${Math.max(1000, Math.ceil(leaseTtlMs))};
set lock_timeout = ${lockTimeoutMs(leaseTtlMs)};
set idle_session_timeout = 0;
set tcp_keepalives_idle = ${keepaliveSeconds};
set tcp_keepalives_interval = ${keepaliveSeconds};
set tcp_keepalives_count = 2;
set tcp_user_timeout = ${3 * keepaliveSeconds * 1000};
set client_connection_check_interval = 0;
set synchronous_commit = local;
set default_transaction_read_only = off;
set default_transaction_isolation = 'read committed';
set search_path = pg_catalog;
set jit = off;
set plan_cache_mode = force_generic_plan;
${unloggedSql}`;
}

/** Whether each answered statement of this command on the local server renews the vote, and starts the timeout again. */
export function renewsByStatement(state: string, { kind }: Command): boolean {
  if (kind === 'promote' || kind === 'write-epoch') return true;
  return state === 'standby:electing' && (kind === 'set-names' || kind === 'observe');
}

export class PostgresVoterSessions implements VoterSessions {
  readonly #emit: Emit;
  readonly #options: SessionOptions;
  readonly #sessions = new Map<string, Session>();
  readonly #closing = new Set<Promise<void>>();
  readonly #memories = new Map<string, SessionContext['memory']>();
  readonly #reports: LocalReports;
  #state = 'starting';
  #isOverloaded = false;
  #couldTakeOver = false;

  constructor(options: SessionOptions, emit: Emit) {
    this.#options = options;
    this.#emit = emit;
    this.#reports = new LocalReports(options.warn);
  }

  setState(state: string, isOverloaded = false, couldTakeOver = false): void {
    this.#couldTakeOver = couldTakeOver;
    this.#isOverloaded = isOverloaded;
    this.#state = state;
  }

  open(request: SessionRequest): void {
    const { voter, attempt } = request;
    this.close(voter);
    const session: Session = {
      voter,
      attempt,
      client: null,
      context: null,
      recovery: null,
      ended: false,
      lastCommandAt: 0,
    };
    this.#sessions.set(voter, session);
    this.#connect(session, request).catch((error: unknown) => this.#lose(session, error));
  }

  async #connect(session: Session, { conninfo, database, witness }: SessionRequest): Promise<void> {
    const base = conninfo ?? this.#options.ownConninfo;
    const target = database === null ? base : withKeywords(base, { dbname: database });
    const open = (): Promise<pg.Client> =>
      openClient(target, {
        applicationName: this.#applicationName(witness),
        connectTimeoutMs: this.#options.connectTimeoutMs(),
        startupTimeoutMs: this.#options.startupTimeoutMs(),
        pipeline: true,
        ...(conninfo === null ? { whenFull: 'any-sender' as const } : {}),
      });
    const began = performance.now();
    const client = await open();
    if (session.ended) return discardClient(client);
    this.#attach(session, client);
    const { backend } = await this.#configure(client);
    if (session.ended) return;
    if (conninfo !== null)
      session.recovery = new CutRecovery(backend, {
        connect: async () => this.#configure(await open()),
        adopt: (context) => {
          session.context = context;
          this.#attach(session, context.client);
        },
      });
    const memory = this.#memories.get(session.voter) ?? { registry: null };
    this.#memories.set(session.voter, memory);
    session.context = {
      client,
      conninfo: base,
      ownName: this.#options.nodeName,
      witness,
      endsWithinRecord: conninfo === null ? this.#options.endsWithinRecord : remoteWalTail(target),
      beforePromotion: this.#options.beforePromotion,
      storedSync: this.#options.storedSync,
      couldTakeOver: () => this.#couldTakeOver,
      leaseTtlMs: this.#options.leaseTtlMs,
      applicationName: () => this.#applicationName(witness),
      schemaKnown: false,
      memory,
      backendPid: null,
      noticeTo: null,
      isWritable: false,
      systemIdentifier: null,
      report:
        conninfo === null
          ? (context, events, state) => this.#reports.send(context, target, events, state)
          : null,
    };
    // On a slow server, the first poll and the vote must not wait for that.
    if (performance.now() - began < this.#options.connectTimeoutMs())
      dryRunElection(session.context, conninfo === null);
    this.#emit({ kind: 'session-opened', voter: session.voter, attempt: session.attempt });
  }

  #attach(session: Session, client: pg.Client): void {
    session.client = client;
    const onEnd = (error: unknown): void => {
      if (session.client === client && session.recovery?.absorbsEndOf(client) !== true)
        this.#lose(session, error);
    };
    client.on('error', onEnd);
    client.on('end', () => onEnd(new ConnectionError('cut', 'the session ended')));
  }

  /** Applies the session's settings. Closes the connection if that fails. */
  async #configure(client: pg.Client): Promise<Connection> {
    const sql = `${sessionSettingsSql(this.#options.leaseTtlMs())} ${backendSql}`;
    try {
      // `pg` returns one result for each statement.
      const results = [await queryWithTimeout(client, sql, [], this.#options.startupTimeoutMs())].flat();
      return { client, backend: results.at(-1)?.rows[0] as Backend };
    } catch (error) {
      discardClient(client);
      throw error;
    }
  }

  /**
   * 'pgk STATE NAME', which shows this worker's state on other servers. The server truncates it to 63 bytes.
   */
  #applicationName(witness: WitnessKey | null): string {
    if (witness !== null) return `${witnessSessionPrefix(witness)}${this.#options.nodeName}`;
    return `pgk ${this.#state} ${this.#options.nodeName}`;
  }

  close(voter: string): void {
    const session = this.#sessions.get(voter);
    if (session === undefined) return;
    this.#sessions.delete(voter);
    session.ended = true;
    session.recovery?.cancel();
    if (session.client !== null) discardClient(session.client);
  }

  /** Reports the session as cut before its connection shows that. */
  cut(voter: string, detail: string): void {
    const session = this.#sessions.get(voter);
    if (session !== undefined) this.#lose(session, new ConnectionError('cut', detail));
  }

  command(voter: string, id: number, command: Command, timeoutMs: number, noticeCheck: NoticeCheck): void {
    const session = this.#sessions.get(voter);
    if (session?.context === null || session?.context === undefined) return;
    // A release frees every lock of the session, and so can a refused vote.
    if (session.context.witness === null)
      showOverload(
        session.context.client,
        command.kind !== 'release' && command.kind !== 'try-vote' && this.#showsOverload(),
      );
    const giveUp = (): void =>
      this.#lose(session, new CommandError('timeout', `no answer to ${command.kind} in ${timeoutMs} ms`));
    const onLate = (): void => {
      // A master's deadline is one margin before its vote runs out. A vote that is moving may use that margin.
      if (session.recovery?.isMoving !== true) giveUp();
      else cancel = onTimeout(leaseMarginMs({ leaseTtlMs: this.#options.leaseTtlMs() }), giveUp);
    };
    let cancel = onTimeout(timeoutMs, onLate);
    const slowAt = session.lastCommandAt + leaseMarginMs({ leaseTtlMs: this.#options.leaseTtlMs() });
    session.lastCommandAt = performance.now();
    const onAnswered = (sentAt: number): void => {
      // Commands that follow each other quickly need no more renewals, and each costs the worker a turn.
      if (session.ended || performance.now() < slowAt) return;
      cancel();
      cancel = onTimeout(timeoutMs, onLate);
      this.#emit({ kind: 'statement-answered', id, sentAt });
    };
    const renews = voter === this.#options.nodeName && renewsByStatement(this.#state, command);
    session.context.onAnswered = renews ? onAnswered : undefined;
    const run = (context: SessionContext) => runHeeding(context, command, timeoutMs, noticeCheck);
    (session.recovery?.run(session.context, command, timeoutMs, run) ?? run(session.context)).then(
      (outcome) => {
        cancel();
        if (!session.ended) this.#emit({ kind: 'answer', voter, id, ...outcome });
      },
      (error: unknown) => {
        cancel();
        this.#lose(session, error);
      },
    );
  }

  /** The core decides it for a master. */
  #showsOverload(): boolean {
    if (this.#state.startsWith('master:')) return this.#isOverloaded;
    const { nodeName, lacksCpu } = this.#options;
    return lacksCpu?.(this.#sessions.get(nodeName)?.context?.backendPid ?? null) === true;
  }

  #lose(session: Session, error: unknown): void {
    if (session.ended) return;
    session.ended = true;
    if (this.#sessions.get(session.voter) === session) this.#sessions.delete(session.voter);
    session.recovery?.cancel();
    if (session.client !== null) discardClient(session.client);
    this.#emit({
      kind: 'session-lost',
      voter: session.voter,
      attempt: session.attempt,
      ...failureOf(error, session.voter === this.#options.nodeName),
    });
  }

  async end(): Promise<void> {
    for (const voter of [...this.#sessions.keys()]) this.close(voter);
    await Promise.allSettled(this.#closing);
  }
}

interface Outcome {
  readonly answer: Answer;
  /** Missing if the command did not check for notices. */
  readonly underNotice?: boolean;
}

/**
 * The check for notices travels with the command, ahead of it. That is early enough, because a renewal counts
 * from the moment when the command was sent.
 */
async function runHeeding(
  session: SessionContext,
  command: Command,
  timeoutMs: number,
  noticeCheck: NoticeCheck,
): Promise<Outcome> {
  if (noticeCheck === 'no') return { answer: await runCommand(session, command, timeoutMs) };
  // The check also renews the vote, so a renewal needs no other statement.
  const [isFound, answer] =
    command.kind === 'renew'
      ? [await hasNotice(session), { kind: 'renewed' } as const]
      : await awaitPipeline([hasNotice(session), runCommand(session, command, timeoutMs)]);
  if (answer.kind === 'vote' && !answer.granted) return { answer };
  return { answer, underNotice: isFound && (noticeCheck === 'ask' || !(await endNotices(session))) };
}

function failureOf(
  error: unknown,
  isLocal: boolean,
): { failure: LinkFailure; detail: string; isUnaccepted?: true } {
  if (error instanceof CommandError) return { failure: error.kind, detail: error.message };
  const { kind, message, stage } = classifyFailure(error);
  return {
    // A server that has not proved itself may be another one, which must not pass for a living master.
    failure: !isLocal && isUnmetDemand(message) ? 'unreachable' : linkFailureOf(kind),
    detail: message,
    ...(stage === 'connect' && { isUnaccepted: true }),
  };
}
