/**
 * Finds the rules that admit a client only because it has a proxy's address. The servers see every client of a proxy at
 * that address, so such a rule admits whoever reaches the proxy. Pure.
 */

import { parseAddress } from '../../settings/hba/addresses.js';
import { matchesAddress, type Surroundings, transportsOf } from '../../settings/hba/matching.js';
import { type Rule, ruleText } from '../../settings/hba/rules.js';
import type { Token } from '../../text/authentication-lines.js';

export interface ServerRules extends Pick<Surroundings, 'interfaces'> {
  readonly rules: readonly Rule[];
  /** The addresses for which a host name or keyword in a rule stands, as far as they are known. */
  readonly names: ReadonlyMap<string, readonly string[]>;
}

const isForEveryAddress = ({ from }: Rule): boolean =>
  from === 'all' || (from !== null && typeof from !== 'string' && from.mask === 0n);

const needsNoSecret = ({ from, method, options }: Rule): boolean =>
  from !== null && /^(trust|ident)$/.test(method) && !options.some((one) => one.startsWith('clientcert='));

/** extension/src/proxy_logins.c makes the same test. ident asks the proxy's host, which names the user of HAProxy. */
export const admitsByAddress = (rule: Rule): boolean =>
  needsNoSecret(rule) && (rule.method === 'ident' || !isForEveryAddress(rule));

/** Null if only the server can tell. */
function matchesSource(rule: Rule, source: string, server: ServerRules): boolean | null {
  if (rule.from === null) return false;
  const named = typeof rule.from === 'string' ? server.names.get(rule.from) : undefined;
  // The server also needs the reverse lookup to give that name.
  if (named !== undefined) return named.includes(source) ? null : false;
  return matchesAddress(rule, { from: parseAddress(source) }, server);
}

/** Whether one of `others` decides each login that `rule` matches. */
function isCovered(rule: Rule, others: readonly Rule[]): boolean {
  const has = (list: readonly Token[], { text }: Token, isInAll: boolean): boolean =>
    list.some((one) => one.text === text || (isInAll && one.text === 'all' && !one.isQuoted));
  return (transportsOf[rule.type] ?? []).every((transport) =>
    rule.databases.every((database) =>
      rule.users.every((user) =>
        others.some(
          ({ type, databases, users }) =>
            transportsOf[type]?.includes(transport) &&
            has(databases, database, database.text !== 'replication') &&
            has(users, user, true),
        ),
      ),
    ),
  );
}

/** The rules that may admit a login from `source` by its address alone. */
export function addressRules(server: ServerRules, source: string): readonly Rule[] {
  const certain: Rule[] = [];
  return server.rules.filter((rule) => {
    const match = matchesSource(rule, source, server);
    const decides = match !== false && admitsByAddress(rule) && !isCovered(rule, certain);
    if (match === true) certain.push(rule);
    return decides;
  });
}

/** `addressRules`, without those whose clients the next rules trust from every address anyway. */
export function lendingRules(server: ServerRules, source: string): readonly Rule[] {
  const forAll = (rule: Rule): boolean =>
    isForEveryAddress(rule) && matchesSource(rule, source, server) === true;
  const places = new Map(server.rules.map((rule, i) => [rule, i]));
  const wide = server.rules.filter(forAll);
  return addressRules(server, source).filter((rule) => {
    const later = wide.filter((one) => (places.get(one) ?? 0) > (places.get(rule) ?? 0));
    const end = later.findIndex((one) => one.method !== 'trust' || !needsNoSecret(one));
    return !isCovered(rule, end < 0 ? later : later.slice(0, end));
  });
}

export interface Lending {
  readonly rule: Rule;
  /** The proxies' addresses that the rule matches. */
  readonly sources: readonly string[];
}

export function lendingsOf(server: ServerRules, sources: readonly string[]): readonly Lending[] {
  const found = new Map<Rule, readonly string[]>();
  for (const source of new Set(sources))
    for (const rule of lendingRules(server, source)) found.set(rule, [...(found.get(rule) ?? []), source]);
  return [...found].map(([rule, matched]) => ({ rule, sources: matched }));
}

export function lendingText({ rule, sources }: Lending): string {
  return `${rule.place}, "${ruleText(rule)}", asks for no password from ${sources.join(' and ')}, where the server sees every client of a proxy`;
}

export const lendingFix =
  "give the rule the method scram-sha-256, or an address that leaves the proxies out; a client on the server's host can use the Unix socket";
