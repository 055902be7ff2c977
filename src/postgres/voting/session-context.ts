/** The state that the commands on a voter's session share, and the error by which they end that session. */
import type pg from 'pg';
import type { WitnessKey } from '../../core/model/effects.js';
import type { Answer } from '../../core/model/events.js';
import type { ReasonRecord } from '../../core/model/reasons.js';
import type { LinkFailure, Observation, Registry } from '../../core/model/types.js';

/** SQLSTATE insufficient_privilege. */
export const noRight = '42501';
/** SQLSTATE lock_not_available. */
export const lockTimeout = '55P03';
/** The statement conflicted with replay on a standby. The conflict ends with it, and the session keeps its vote. */
export const recoveryConflict = '40001';
/** Raised by statement_timeout, as after a stall of the server. */
export const queryCanceled = '57014';
/** Raised by pg_is_wal_replay_paused() on a server that has left recovery. */
export const recoveryEnded = '55000';

export class CommandError extends Error {
  readonly kind: LinkFailure;
  constructor(kind: LinkFailure, message: string) {
    super(message);
    this.name = 'CommandError';
    this.kind = kind;
  }
}

/** What the local node keeps about synchronous replication, apart from its configuration files. */
export interface StoredSync {
  /** The synchronous_standby_names of `pgkeeper set`; null = not set. */
  readonly names: string | null;
  /** Differs after each `pgkeeper set` of that list or of auto_sync, even if the value is the same. */
  readonly version: string;
  /** Returns the list in the files, or else the one that was lost with a replaced postgresql.conf. */
  readonly orLostList: (inFiles: string | null) => string | null;
}

export interface SessionContext {
  readonly client: pg.Client;
  readonly conninfo: string;
  readonly ownName: string;
  /** The cluster for which the server is a witness. Null on a node. */
  readonly witness: WitnessKey | null;
  /** Whether an incomplete WAL record is known to be all that the server has left to replay. */
  readonly endsWithinRecord: (poll: Observation) => boolean;
  readonly beforePromotion?: (() => Promise<void>) | undefined;
  readonly storedSync?: (() => StoredSync) | undefined;
  readonly couldTakeOver: () => boolean;
  readonly leaseTtlMs: () => number;
  readonly applicationName: () => string;
  /** pgkeeper.cluster_state, or a witness's table, existed at the last poll. */
  schemaKnown: boolean;
  /** The cluster state that was last read from this server. It outlives the session. */
  readonly memory: { registry: Registry | null };
  backendPid: number | null;
  /** The mark of the last glance, and the newest poll since that mark was first seen (glance.ts). */
  glanced?: { readonly mark: string; poll?: { readonly observation: Observation; readonly doneAt: number } };
  /** Since when the vote has been refused, by the monotonic clock, without a look for applications on its lock. */
  refusedSince?: number | undefined;
  /** The node to which this session has given notice. */
  noticeTo: string | null;
  /** The hand-over that goes with this session's resignation. */
  handsOver?: string | undefined;
  /** Set while each statement of the present command renews the vote. */
  onAnswered?: ((sentAt: number) => void) | undefined;
  /** The server was seen out of recovery. That cannot change while the session lasts. */
  isWritable: boolean;
  /**
   * The server's system identifier, from the first poll. It is read only once, because pg_control_system()
   * waits while the server flushes pg_control.
   */
  systemIdentifier: string | null;
  /** Writes a report on another connection. Null on every server except the local one. */
  readonly report:
    | ((session: SessionContext, events: readonly ReasonRecord[], state: string) => Promise<Answer>)
    | null;
}

/** Runs one statement of a command that has many. Its answer shows that the session still had its vote when it was sent. */
export async function renewingQuery<Row extends pg.QueryResultRow>(
  { client, onAnswered }: Pick<SessionContext, 'client' | 'onAnswered'>,
  query: string | pg.QueryConfig,
  values?: unknown[],
): Promise<pg.QueryResult<Row>> {
  const sentAt = performance.now();
  const result = await client.query<Row>(query, values);
  onAnswered?.(sentAt);
  return result;
}
