/** A session context, for tests that run a worker's commands without a worker. */
import type pg from 'pg';
import type { SessionContext } from '../../src/postgres/voting/session-context.js';

export function contextOf(client: pg.Client, changes: Partial<SessionContext> = {}): SessionContext {
  return {
    client,
    conninfo: '',
    ownName: 'n1',
    witness: null,
    endsWithinRecord: () => false,
    couldTakeOver: () => true,
    leaseTtlMs: () => 1000,
    applicationName: () => 'n1',
    schemaKnown: true,
    memory: { registry: null },
    backendPid: null,
    noticeTo: null,
    isWritable: false,
    systemIdentifier: null,
    report: null,
    ...changes,
  };
}
