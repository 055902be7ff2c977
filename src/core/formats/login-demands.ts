/**
 * The keywords by which a conninfo keeps its password from a server that does not know it. pgkeeper writes two
 * values of require_auth, and may strengthen them. Any other value is the operator's choice, and stays.
 */
import { keywordOf, withKeywords } from './conninfo.js';
import { since } from './postgres-versions.js';

/** What a server must do for a login. Each demand includes those before it. */
export const demands = {
  nothing: 0,
  /** It asks for the password neither in clear text nor as MD5. */
  noPlainPassword: 1,
  /** It proves that it knows the password. */
  scram: 2,
  /** That proof is bound to its TLS certificate, so nobody can pass it on from the real server. */
  binding: 3,
} as const;

export type Demand = (typeof demands)[keyof typeof demands];

export const noPlainPassword = '!password,!md5';
const onlyProof = `${noPlainPassword},!none`;

export const weakest = (all: readonly Demand[]): Demand => Math.min(demands.binding, ...all) as Demand;

/** The demand that pgkeeper has written into this conninfo. */
export function demandOf(conninfo: string): Demand {
  const methods = keywordOf(conninfo, 'require_auth');
  if (methods !== onlyProof) return methods === noPlainPassword ? demands.noPlainPassword : demands.nothing;
  return keywordOf(conninfo, 'channel_binding') === 'require' ? demands.binding : demands.scram;
}

export function hasChosenMethods(conninfo: string): boolean {
  return keywordOf(conninfo, 'require_auth') !== undefined && demandOf(conninfo) === demands.nothing;
}

/** Returns `conninfo` itself if nothing changes. A channel_binding that is there stays. */
export function withDemand(conninfo: string, demand: Demand): string {
  if (demand <= demandOf(conninfo) || hasChosenMethods(conninfo)) return conninfo;
  return changed(conninfo, {
    require_auth: demand === demands.noPlainPassword ? noPlainPassword : onlyProof,
    ...(demand === demands.binding && {
      channel_binding: keywordOf(conninfo, 'channel_binding') ?? 'require',
    }),
  });
}

/** For a login that is not the workers', or that does not go to their server. */
export function withoutDemand(conninfo: string): string {
  const demand = demandOf(conninfo);
  if (demand === demands.nothing) return conninfo;
  return withKeywords(conninfo, {
    require_auth: null,
    ...(demand === demands.binding && { channel_binding: null }),
  });
}

/** True if the two differ at most in their demands, and in the form that writing a demand gives a conninfo. */
export const isSameLogin = (a: string, b: string): boolean =>
  withKeywords(withoutDemand(a), {}) === withKeywords(withoutDemand(b), {});

/** An older libpq refuses the whole conninfo if it has require_auth. */
export function forLibpqOf(major: number, conninfo: string): string {
  return major >= since.requireAuth ? conninfo : changed(conninfo, { require_auth: null });
}

/**
 * A standby's primary_conninfo with the demands of the registry. The standby's own registered conninfo has a demand
 * only after its replication logins to all nodes have met it, whichever role they use. Returns `upstream` itself if
 * nothing changes.
 */
export function withRegisteredDemands(
  upstream: string,
  own: string,
  source: string,
  knowsRequireAuth: boolean,
): string {
  const isReleased = (keyword: string, isChoice: (conninfo: string) => boolean) =>
    isChoice(source) || isChoice(own) ? { [keyword]: null } : {};
  // An operator who takes a demand out of the registry is about to change the login.
  const released = changed(upstream, {
    ...(demandOf(upstream) !== demands.nothing && isReleased('require_auth', hasChosenMethods)),
    ...(keywordOf(upstream, 'channel_binding') === 'require' &&
      isReleased('channel_binding', declinesBinding)),
  });
  const wanted = withDemand(released, weakest([demandOf(own), demandOf(source)]));
  return changed(released, {
    ...(knowsRequireAuth && { require_auth: keywordOf(wanted, 'require_auth') ?? null }),
    channel_binding: keywordOf(wanted, 'channel_binding') ?? null,
  });
}

export const declinesBinding = (conninfo: string): boolean =>
  (keywordOf(conninfo, 'channel_binding') ?? 'require') !== 'require';

function changed(conninfo: string, changes: Readonly<Record<string, string | null>>): string {
  const isSame = Object.entries(changes).every(
    ([key, value]) => (keywordOf(conninfo, key) ?? null) === value,
  );
  return isSame ? conninfo : withKeywords(conninfo, changes);
}
