/**
 * Logs in on the master for an operator who has connected to a standby. The operator's own role comes first.
 * The master's registered conninfo is a fallback, for example after peer authentication on a socket. It is
 * used only if the operator could take its role by SET ROLE, so nobody gains a right.
 */
import { keywordOf, withKeywords } from '../../core/formats/conninfo.js';
import { serverMajorSql, since } from '../../core/formats/postgres-versions.js';
import { parseTarget, queryWithTimeout } from '../../postgres/client/connect.js';
import {
  guardedConninfo,
  resolveKeywords,
  withoutService,
} from '../../postgres/client/connection-parameters.js';
import { wholeConninfo } from '../../postgres/client/node-address.js';
import { ConnectionFailure, connect, connectTimeoutMs, type Session } from '../connection/session.js';

/** These say how to verify the server. None of them identifies the client. */
const verificationKeywords = ['sslmode', 'sslrootcert', 'sslcrl', 'sslcrldir'] as const;

/**
 * The operator's conninfo with the master's address. It takes the registered TLS verification unless the
 * operator chose one, so that the operator's password is as safe as the workers'.
 */
export function ownConninfoAt(own: string, registered: string): string {
  const theirs = wholeConninfo(registered);
  const given = resolveKeywords(own);
  const verification = verificationKeywords.flatMap((keyword) => {
    const isChosen = keyword === 'sslmode' ? given.get(keyword) !== 'prefer' : given.has(keyword);
    const value = keywordOf(theirs, keyword);
    return isChosen || value === undefined ? [] : [[keyword, value] as const];
  });
  // An empty value hides the PG* variable of that keyword.
  const address = ['host', 'hostaddr', 'port'].map((keyword) => [keyword, keywordOf(theirs, keyword) ?? '']);
  const there = withKeywords(withoutService(own), {
    ...Object.fromEntries([...verification, ...address]),
    target_session_attrs: 'any',
  });
  return guardedConninfo(there);
}

/** From PostgreSQL 16 on, membership alone does not allow SET ROLE. */
const maySetRoleSql = `select from pg_roles where rolname = $1 and pg_has_role(oid,
  case when ${serverMajorSql} >= ${since.setOptionOfMembership} then 'set' else 'member' end)`;

/** Callers log in to several nodes at once, but a client takes one query at a time. */
const lastQuestion = new WeakMap<Session['client'], Promise<unknown>>();

async function maySetRole({ client, conninfo }: Session, role: string): Promise<boolean> {
  const ask = () => queryWithTimeout(client, maySetRoleSql, [role], connectTimeoutMs(conninfo));
  const question = (lastQuestion.get(client) ?? Promise.resolve()).then(ask, ask);
  lastQuestion.set(client, question);
  return (await question).rows.length > 0;
}

/** `registered` is the master's conninfo. Throws a ConnectionFailure if no login is allowed and works. */
export async function loginOnMaster(standby: Session, registered: string): Promise<Session> {
  try {
    return await connect(ownConninfoAt(standby.conninfo, registered));
  } catch (error) {
    if (!(error instanceof ConnectionFailure) || !(await maySetRole(standby, parseTarget(registered).user)))
      throw error;
    return connect(withKeywords(registered, { target_session_attrs: 'any' }));
  }
}
