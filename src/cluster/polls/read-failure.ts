/** Says what a failed read proves about a server, and keeps PostgreSQL's own error. */

import pg from 'pg';
import { maskConninfo } from '../../core/formats/conninfo.js';
import { classifyFailure, type Failure, sqlStateOf } from '../../postgres/client/failure.js';
import { CommandFailure, exitCodes } from '../../terminal/exit-codes.js';
import { ConnectionFailure } from '../connection/session.js';
import { grantsHint } from '../connection/sql-failure.js';

export interface ReadFailure {
  /**
   * denied: this role is not admitted. busy: time or resources ran out, as under load. A healthy server gives both.
   * broken: any other client would get the error too. unknown: the error may be this client's.
   */
  readonly cause: 'denied' | 'busy' | 'broken' | 'unknown';
  readonly error: string;
}

/** Something that could not be read on a node. `what` is a noun phrase. */
export interface UnreadFact extends ReadFailure {
  readonly node: string;
  readonly what: string;
}

/** Records the error of reading `what`. */
export type OnUnread = (node: string, what: string) => (error: unknown) => null;

/** A handler for `catch` that records the error in `unread`, and gives `fallback`. Missing SQL objects have their own finding. */
export function recordIn<T>(
  unread: UnreadFact[],
  node: string,
  what: string,
  fallback: T,
): (error: unknown) => T {
  return (error) => {
    if (!['42P01', '3F000'].includes(sqlStateOf(error) ?? ''))
      unread.push({ node, what, ...readFailureOf(error) });
    return fallback;
  };
}

export function readFailureOf(error: unknown): ReadFailure {
  const { kind, message } = failureOf(error);
  if (error instanceof pg.DatabaseError) {
    const detail = error.detail === undefined ? '' : ` (${maskConninfo(error.detail)})`;
    return { cause: causeOf(error), error: `${message}${detail}`.replace(/\s*\n\s*/g, ' ') };
  }
  if (kind === 'auth' || kind === 'privilege') return { cause: 'denied', error: message };
  return {
    cause: kind === 'timeout' || kind === 'too-many-connections' ? 'busy' : 'unknown',
    error: message,
  };
}

/** A command's session and its poll throw errors that no longer have a SQLSTATE. */
function failureOf(error: unknown): Failure {
  if (error instanceof ConnectionFailure) return error;
  if (!(error instanceof CommandFailure)) return classifyFailure(error);
  const { message, hints, exitCode } = error;
  if (hints.includes(grantsHint)) return { kind: 'privilege', message };
  return { kind: exitCode === exitCodes.timeout ? 'timeout' : 'other', message };
}

/** A file that the server may not open has the SQLSTATE of a missing privilege. Only the error's origin differs. */
const fileAccess = /^(md|fd|miscinit|relmapper|dfmgr)\.c |^postinit\.c InitPostgres$/;

function causeOf({ code = '', file, routine, detail }: pg.DatabaseError): ReadFailure['cause'] {
  if (code === '42501') return fileAccess.test(`${file} ${routine}`) ? 'broken' : 'denied';
  // A login trigger refuses with RAISE.
  if (code.startsWith('28') || routine === 'exec_stmt_raise') return 'denied';
  if (/^(40|53|57|55P03)/.test(code)) return 'busy';
  // These come from a proxy, or from names and encodings that have no conversion to UTF-8.
  const isOfClient = /^(08|22021|22P05)/.test(code) || file === 'mbutils.c';
  return isOfClient || (code === '3D000' && detail === undefined) ? 'unknown' : 'broken';
}

export function isUnexpected({ cause }: ReadFailure): boolean {
  return cause === 'broken' || cause === 'unknown';
}
