/**
 * Sorts socket errors and SQLSTATEs into the few kinds that the rest of the program tells apart. Messages
 * carry no passwords.
 */
import { maskedMessageOf } from '../../text/error-text.js';

export type FailureKind =
  | 'refused'
  | 'timeout'
  | 'unreachable'
  | 'cut'
  | 'admin-shutdown'
  | 'crash-shutdown'
  | 'idle-timeout'
  | 'starting-up'
  | 'shutting-down'
  | 'too-many-connections'
  | 'auth'
  | 'missing-database'
  | 'read-only'
  | 'lock-timeout'
  | 'statement-timeout'
  | 'privilege'
  /** The server answered, but TLS could not be agreed or its certificate was not accepted. */
  | 'tls'
  /** Something answered that does not speak PostgreSQL's protocol. */
  | 'protocol'
  /** Raised on this side. It says nothing about the server. */
  | 'local'
  /** Any other error that a server reported. */
  | 'other';

/** The step before the login at which a connection failed. `connect`: the address accepted no connection. */
export type Stage = 'lookup' | 'connect' | 'fork';

export interface Failure {
  readonly kind: FailureKind;
  readonly stage?: Stage;
  readonly message: string;
}

/** A failure whose kind is known where it is raised. */
export class ConnectionError extends Error {
  override readonly name = 'ConnectionError';
  readonly kind: FailureKind;
  readonly stage: Stage | undefined;

  constructor(kind: FailureKind, message: string, stage?: Stage) {
    super(message);
    this.stage = stage;
    this.kind = kind;
  }
}

export class NoPasswordError extends ConnectionError {
  constructor() {
    super('auth', 'the server asks for a password, and none was given');
  }
}

export function forkError(): ConnectionError {
  return new ConnectionError(
    'other',
    'the server could not start a process for the connection; see its log',
    'fork',
  );
}

export function protocolError(what: string): ConnectionError {
  return new ConnectionError(
    'protocol',
    `the other side does not speak PostgreSQL's protocol: it sent ${what}`,
  );
}

/** A conninfo, service or PG* variable that is invalid, or asks for something that pgkeeper cannot do. */
export class ConninfoError extends Error {
  override readonly name = 'ConninfoError';
}

const bySqlState: Readonly<Record<string, FailureKind>> = {
  '57P02': 'crash-shutdown',
  '57P05': 'idle-timeout',
  '53300': 'too-many-connections',
  '3D000': 'missing-database',
  '25006': 'read-only',
  '55P03': 'lock-timeout',
  '57014': 'statement-timeout',
  '42501': 'privilege',
};

const bySocketCode: Readonly<Record<string, FailureKind>> = {
  ECONNREFUSED: 'refused',
  ENOENT: 'refused',
  ETIMEDOUT: 'timeout',
  EHOSTUNREACH: 'unreachable',
  ENETUNREACH: 'unreachable',
  EHOSTDOWN: 'unreachable',
  ENOTFOUND: 'unreachable',
  EAI_AGAIN: 'unreachable',
  ECONNRESET: 'cut',
  EPIPE: 'cut',
};

/** The word for a shutdown in each translation of PostgreSQL 15. Those in ASCII match in any encoding. */
const shutdownWords =
  /shutting down|herunter|\bapag|s'arr|spegnendo|nger ner|シャットダウン|ითიშება|중지|останавл|завершує|停止/;

/**
 * No field of 57P03 but its text tells a shutdown from a startup. A text that is not recognised counts as
 * `starting-up`, so no message may claim a startup from that kind. Both are signs of life, and the core also
 * knows a shutdown by the 57P01 that ended its session.
 */
function cannotConnectNow(message: string): FailureKind {
  return shutdownWords.test(message) ? 'shutting-down' : 'starting-up';
}

/**
 * 57P01 has two causes. A requested shutdown raises it in ProcessInterrupts. A backend whose postmaster has
 * crashed raises it while it waits for its client. The routine's name tells them apart in any language.
 */
function adminShutdown(routine: string): FailureKind {
  return routine === '' || routine === 'ProcessInterrupts' ? 'admin-shutdown' : 'cut';
}

function fieldOf(error: unknown, name: string): string {
  const value: unknown = typeof error === 'object' && error !== null ? Reflect.get(error, name) : undefined;
  return typeof value === 'string' ? value : '';
}

/** '' unless a server reported the error. No class of SQLSTATEs begins with E, as EPIPE does. */
export function sqlStateOf(error: unknown): string {
  const code = fieldOf(error, 'code');
  return /^(?!E)[0-9A-Z]{5}$/.test(code) ? code : '';
}

function kindOfServerError(sqlState: string, message: string, routine: string): FailureKind {
  if (sqlState === '57P03') return cannotConnectNow(message);
  if (sqlState === '57P01') return adminShutdown(routine);
  return sqlState.startsWith('28') ? 'auth' : (bySqlState[sqlState] ?? 'other');
}

/** The texts that are matched here are those of `pg` and Node.js, which are never translated. */
function kindOfClientError(error: unknown, message: string): FailureKind {
  if (error instanceof ConnectionError) return error.kind;
  // An error about a file has a path: its ENOENT is not that of a server's socket.
  if (error instanceof ConninfoError || fieldOf(error, 'path') !== '') return 'local';
  const known = bySocketCode[fieldOf(error, 'code')];
  if (known !== undefined) return known;
  // The local kernel reports a prohibited route, a filter or an interface that is down.
  if (fieldOf(error, 'syscall') !== '') return 'unreachable';
  if (/timeout|timed out/i.test(message)) return 'timeout';
  if (/terminated|ended|closed|not queryable/i.test(message)) return 'cut';
  return /^SASL/.test(message) ? 'auth' : 'local';
}

/** The statement needed a lock, and the server's shared lock table had no room for it. */
export function isLockTableFull(error: unknown): boolean {
  return sqlStateOf(error) === '53200' && fieldOf(error, 'routine').includes('Lock');
}

/**
 * The server is damaged or misconfigured: an internal error, a system error, a missing object or a bad
 * configuration file. A lack of resources or of time is no such error, because it may pass with the load.
 */
export function isInternalError(error: unknown): boolean {
  return /^(XX|58|F0|55000)/.test(sqlStateOf(error));
}

/**
 * The operating system denies the server a process, memory or a file. PostgreSQL's own limits on connections and locks
 * do not count, because the clients would reach them on any node.
 */
export function lacksResources(error: unknown): boolean {
  return stageOf(error) === 'fork' || (/^53[012]00/.test(sqlStateOf(error)) && !isLockTableFull(error));
}

/** PostgreSQL refuses new transaction ids or multixact ids, to prevent their wraparound. */
export function lacksTransactionIds(error: unknown): boolean {
  return sqlStateOf(error) === '54000' && /^GetNew(Transaction|MultiXact)Id$/.test(fieldOf(error, 'routine'));
}

function stageOf(error: unknown): Stage | undefined {
  if (error instanceof ConnectionError) return error.stage;
  const call = fieldOf(error, 'syscall');
  return call === 'getaddrinfo' ? 'lookup' : call === 'connect' ? 'connect' : undefined;
}

export function classifyFailure(error: unknown): Failure {
  if (error instanceof AggregateError && error.errors.length > 0) return classifyFailure(error.errors[0]);
  const message = maskedMessageOf(error) || fieldOf(error, 'code');
  const sqlState = sqlStateOf(error);
  const stage = stageOf(error);
  if (sqlState === '') return { kind: kindOfClientError(error, message), message, ...(stage && { stage }) };
  const routine = fieldOf(error, 'routine');
  const kind = kindOfServerError(sqlState, message, routine);
  if (!isLockTableFull(error)) return { kind, message };
  const advice = 'find the session that holds the locks in pg_locks, or raise max_locks_per_transaction';
  return { kind, message: `the server's lock table is full; ${advice} (${message})` };
}

const silent: ReadonlySet<FailureKind> = new Set<FailureKind>(['refused', 'timeout', 'unreachable', 'cut']);

/** True if nothing answered at that address, so the server may be down. */
export function isSilence(kind: FailureKind): boolean {
  return silent.has(kind);
}

/** True if the failure came from a running PostgreSQL server. */
export function speaksProtocol(kind: FailureKind): boolean {
  return !silent.has(kind) && kind !== 'local' && kind !== 'protocol';
}
