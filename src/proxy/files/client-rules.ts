/** What a server's pg_hba.conf means for clients that come through a proxy. Pure. */
import { keywordOf } from '../../core/formats/conninfo.js';
import type { Registry } from '../../core/model/types.js';
import { poolRole } from '../../postgres/upkeep/pool-login.js';
import { isLoopback, parseAddress } from '../../settings/hba/addresses.js';
import {
  admits,
  matchesAddress,
  possibleRules,
  type Surroundings,
  takesPassword,
  transportsOf,
} from '../../settings/hba/matching.js';
import { networkOf } from '../../settings/hba/pool-rules.js';
import { type Rule, ruleText } from '../../settings/hba/rules.js';
import { type Token, wordOf } from '../../text/authentication-lines.js';

export interface RuleFacts {
  readonly rules: readonly Rule[];
  readonly around: Surroundings;
  /** The roles of the workers. */
  readonly workerRoles: readonly string[];
  /** The registry's database. */
  readonly database: string;
  readonly hasTls: boolean;
  /** The addresses from which the servers see the proxy connect. */
  readonly sources: readonly string[];
}

type ClientFacts = Pick<RuleFacts, 'rules' | 'workerRoles'>;
type AddressFacts = ClientFacts &
  Pick<RuleFacts, 'sources'> & { readonly around: Pick<Surroundings, 'interfaces'> };

export function workerRolesOf({ nodes }: Registry): readonly string[] {
  return nodes.flatMap(({ kind, conninfo }) => (kind === 'node' ? (keywordOf(conninfo, 'user') ?? []) : []));
}

/** The rules for applications that connect by TCP. */
function clientRules({ rules, workerRoles }: ClientFacts): readonly Rule[] {
  return rules.filter(
    ({ from, databases, users }) =>
      from !== null &&
      databases.some(({ text }) => text !== 'replication') &&
      users.some(({ text }) => text !== poolRole && !workerRoles.includes(text)),
  );
}

function mayMatch(rule: Rule, source: string, { around }: AddressFacts): boolean {
  return matchesAddress(rule, { from: parseAddress(source) }, around) !== false;
}

/** The rules that the servers may apply to the applications behind the proxy. */
export function rulesForProxy(facts: AddressFacts): readonly Rule[] {
  return clientRules(facts).filter((rule) => facts.sources.some((source) => mayMatch(rule, source, facts)));
}

/** The first rule for applications that asks for TLS, or null. */
export function ruleAskingForTls(facts: ClientFacts & Pick<RuleFacts, 'hasTls'>): Rule | null {
  const asks = (rule: Rule): boolean => rule.type === (admits(rule) ? 'hostssl' : 'hostnossl');
  return facts.hasTls ? (clientRules(facts).find(asks) ?? null) : null;
}

/** PgBouncer has one setting for all clients, so one rule that asks for TLS decides. */
export function requiresTls(facts: RuleFacts): boolean {
  return ruleAskingForTls(facts) !== null;
}

export function takesMd5(facts: RuleFacts): boolean {
  return clientRules(facts).some(({ method }) => method === 'md5' || method === 'password');
}

function lineFor(facts: RuleFacts, database: string, user: string, source: string): string {
  return `${requiresTls(facts) ? 'hostssl' : 'host'} ${database} ${user} ${networkOf(source)} scram-sha-256`;
}

/** The lines that the pool's own role lacks. */
export function missingPoolRules(facts: RuleFacts): readonly string[] {
  const { rules, around, database, hasTls, sources } = facts;
  const isAdmitted = (source: string): boolean =>
    possibleRules(
      rules,
      { transport: hasTls ? 'tls' : 'plain', user: poolRole, database, from: parseAddress(source) },
      around,
    ).every((rule) => rule !== null && takesPassword(rule));
  return sources
    .filter((one) => !isAdmitted(one))
    .map((one) => lineFor(facts, wordOf(database), poolRole, one));
}

/** Example lines for the proxy's addresses from which no rule admits any application. */
export function missingClientRules(facts: RuleFacts): readonly string[] {
  const admitting = clientRules(facts).filter(admits);
  return facts.sources
    .filter((source) => !admitting.some((rule) => mayMatch(rule, source, facts)))
    .map((source) => lineFor(facts, 'DATABASE', 'ROLE', source));
}

/** True if the rules certainly refuse every application that connects from that address. */
export function admitsNoApplication(facts: ClientFacts, source: string): boolean {
  const matches = (rule: Rule): boolean | null =>
    matchesAddress(rule, { from: parseAddress(source) }, { interfaces: null });
  const covers = (wide: readonly Token[], narrow: readonly Token[]): boolean =>
    narrow.every((one) => wide.some(({ text }) => text === 'all' || text === one.text));
  const hides = (earlier: Rule, rule: Rule): boolean =>
    earlier.method === 'reject' &&
    matches(earlier) === true &&
    (transportsOf[rule.type] ?? []).every((one) => transportsOf[earlier.type]?.includes(one)) &&
    covers(earlier.databases, rule.databases) &&
    covers(earlier.users, rule.users);
  const rules = clientRules(facts);
  return rules.every(
    (rule, place) =>
      rule.method === 'reject' ||
      matches(rule) === false ||
      rules.slice(0, place).some((earlier) => hides(earlier, rule)),
  );
}

export interface RuleWarning {
  readonly text: string;
  readonly rules: readonly string[];
}

/** The usual rule, a password from the proxies' network, gets no warning. */
export function ruleWarnings(facts: AddressFacts, hasPool: boolean): readonly RuleWarning[] {
  const seesProxy = (rule: Rule): boolean => facts.sources.some((source) => mayMatch(rule, source, facts));
  const isUsual = (rule: Rule): boolean =>
    (!admits(rule) || (takesPassword(rule) && rule.method !== 'trust')) && seesProxy(rule);
  const rules = clientRules(facts).filter((rule) => !isUsual(rule));
  const isByAddress = (rule: Rule): boolean => {
    const { from } = rule;
    if (from === null || typeof from === 'string') return from !== 'all';
    return from.mask !== 0n && (!isLoopback(from) || seesProxy(rule));
  };
  const groups: readonly (readonly [string, readonly Rule[]])[] = [
    [
      `the servers see every client of the proxy as ${facts.sources.join(' or ')}, so the proxy cannot enforce the addresses in these rules; limit who reaches its ports with --bind or a firewall`,
      rules.filter(isByAddress),
    ],
    [
      'these rules let everybody who reaches the write or read port log in without a password',
      rules.filter((rule) => /^(trust|ident)$/.test(rule.method) && seesProxy(rule)),
    ],
    [
      'the pool takes password logins only, so the clients of these rules need the write port',
      rules.filter((rule) => hasPool && admits(rule) && !takesPassword(rule)),
    ],
  ];
  return groups.flatMap(([text, found]) =>
    found.length === 0 ? [] : [{ text, rules: found.map(ruleText) }],
  );
}

/** The warnings about the rules that `before` lacks. */
export function addedRuleWarnings(facts: AddressFacts, before: readonly Rule[]): readonly RuleWarning[] {
  const known = new Set(before.map(ruleText));
  return ruleWarnings({ ...facts, rules: facts.rules.filter((rule) => !known.has(ruleText(rule))) }, true);
}
