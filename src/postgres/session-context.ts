/** What every command on a kept session knows of it, and the error that says how a session ended. */
import type pg from 'pg';
import type { WitnessKey } from '../core/model/effects.js';
import type { LinkFailure, Observation, Registry } from '../core/model/types.js';

/** SQLSTATE insufficient_privilege. */
export const noRight = '42501';
/** SQLSTATE lock_not_available. */
export const lockTimeout = '55P03';

export class CommandError extends Error {
  readonly kind: LinkFailure;
  constructor(kind: LinkFailure, message: string) {
    super(message);
    this.name = 'CommandError';
    this.kind = kind;
  }
}

export interface SessionContext {
  readonly client: pg.Client;
  readonly conninfo: string;
  readonly ownName: string;
  /** The cluster for which that server is a witness; null = a node. */
  readonly witness: WitnessKey | null;
  /** Null on every server but the own one. */
  readonly endsWithinRecord: ((look: Observation) => boolean) | null;
  readonly leaseTtlMs: () => number;
  readonly applicationName: () => string;
  /** pgkeeper.cluster_state (of a witness: its table) was there at the last look. */
  schemaKnown: boolean;
  /** Of that server, over all sessions there: the row that was read last. */
  readonly memory: { registry: Registry | null };
  backendPid: number | null;
  /** Whom it has the lock of a notice to. */
  noticeTo: string | null;
  /** Seen out of recovery: that is for good, as long as the session lasts. */
  isWritable: boolean;
}
