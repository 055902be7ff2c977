/** Finds the logins that a change of pg_hba.conf would break. Pure. */
import {
  acceptsSameCredentials,
  admits,
  demandOf,
  type Login,
  possibleRules,
  type Surroundings,
} from './matching.js';
import type { Rule } from './rules.js';

export interface KnownLogin extends Login {
  /** The address as text, or null for a Unix socket. */
  readonly address: string | null;
  /** The client insists that the server asks for its password. */
  readonly refusesTrust: boolean;
  readonly refusesClearText?: boolean;
}

export function loginText({ user, database, address, transport }: KnownLogin): string {
  const what = database === null ? 'for replication' : `to the database ${database}`;
  const how =
    address === null ? 'by the Unix socket' : `from ${address}${transport === 'tls' ? ' with TLS' : ''}`;
  return `the login of ${user} ${what} ${how}`;
}

/**
 * Says what would happen to the login, or returns null if it stays possible. Nobody can know whether a client
 * has the credentials for another method, so such a change counts as a lockout.
 */
export function lockoutOf(
  login: KnownLogin,
  before: readonly Rule[],
  after: readonly Rule[],
  around: Surroundings,
): string | null {
  const [old, next] = [possibleRules(before, login, around), possibleRules(after, login, around)];
  const working = old.filter(admits);
  const [first] = working;
  if (first === undefined || old.map(demandOf).join('\n') === next.map(demandOf).join('\n')) return null;
  const passes = (rule: Rule | null): boolean =>
    working.some(
      (one) =>
        acceptsSameCredentials(one, rule) &&
        !(login.refusesTrust && rule?.method === 'trust' && one.method !== 'trust') &&
        !(login.refusesClearText && rule?.method === 'password' && one.method !== 'password'),
    );
  const blocking = next.find((rule) => !passes(rule));
  if (blocking === undefined) return null;
  if (blocking === null) return `no rule would admit ${loginText(login)}`;
  const verb = blocking === next.at(-1) ? 'would' : 'could';
  if (blocking.method === 'reject') return `${blocking.place} ${verb} reject ${loginText(login)}`;
  const change =
    blocking.method === first.method
      ? `to other options of ${first.method}`
      : `from ${first.method} to ${blocking.method}`;
  return `${blocking.place} ${verb} change ${loginText(login)} ${change}`;
}
