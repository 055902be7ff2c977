/**
 * Decides which clients a managed pool takes without TLS. The servers see only the pool's own sessions, so the pool must
 * apply that part of the client rules itself. Pure.
 */

import { poolRole } from '../../postgres/upkeep/pool-login.js';
import { parseAddress } from '../../settings/hba/addresses.js';
import { admits, matchesAddress, takesPassword, transportsOf } from '../../settings/hba/matching.js';
import { type Rule, ruleText } from '../../settings/hba/rules.js';
import { type RuleFacts, requiresTls, rulesForProxy, takesMd5 } from './client-rules.js';

export interface PoolAccess {
  readonly authType: string;
  readonly tlsMode: 'prefer' | 'require';
  /** The lines of PgBouncer's own file of rules. It reads them if `authType` is hba. */
  readonly rules: readonly string[];
}

const everyAddress = ['0.0.0.0/0', '::/0'];

const plainRules = (facts: RuleFacts): readonly Rule[] =>
  rulesForProxy(facts).filter(({ type }) => transportsOf[type]?.includes('plain'));

/** The pool asks for a password and nothing else, so it cannot stand in for another method. */
const admitsAtPool = (rule: Rule): boolean => admits(rule) && takesPassword(rule);

/** Only the server can tell whether a host name, `samehost` or `samenet` means the proxy. */
const isCertain = (rule: Rule, { sources, around }: RuleFacts): boolean =>
  sources.some((source) => matchesAddress(rule, { from: parseAddress(source) }, around) === true);

export function poolAccessOf(facts: RuleFacts): PoolAccess {
  const method = takesMd5(facts) ? 'md5' : 'scram-sha-256';
  if (!requiresTls(facts)) return { authType: method, tlsMode: 'prefer', rules: [] };
  const plain = plainRules(facts).filter((rule) => !admitsAtPool(rule) || isCertain(rule, facts));
  if (!plain.some(admitsAtPool)) return { authType: method, tlsMode: 'require', rules: [] };
  const lines = (start: string, end: string): readonly string[] =>
    everyAddress.map((address) => `${start} ${address} ${end}`);
  const ofRule = (rule: Rule): readonly string[] => {
    const [databases, users] = [databasesOf(rule), usersOf(rule, facts)].map((names) =>
      strictly(names, rule),
    );
    if (!databases || !users) return [];
    return lines(`hostnossl ${databases} ${users}`, admitsAtPool(rule) ? method : 'reject');
  };
  return {
    authType: 'hba',
    tlsMode: 'prefer',
    rules: [
      ...lines('hostssl all all', method),
      ...lines(`host all ${poolRole}`, method),
      ...plain.flatMap(ofRule),
    ],
  };
}

/** Says which rules the pool cannot express, or returns null. It then refuses more clients without TLS than the servers. */
export function stricterReadingText(facts: RuleFacts): string | null {
  if (!requiresTls(facts)) return null;
  const plain = plainRules(facts);
  const found = plain
    .slice(0, plain.findLastIndex(admitsAtPool) + 1)
    .filter(
      (rule) =>
        [...databasesOf(rule), ...usersOf(rule, facts)].includes(null) ||
        (admitsAtPool(rule) && !isCertain(rule, facts)),
    );
  if (found.length === 0) return null;
  return `a pool cannot express "${found.map(ruleText).join('", "')}", so it refuses clients without TLS that the servers would admit`;
}

export const stricterReadingFix =
  'write plain names, +ROLE and IP addresses in those rules, or give their clients TLS and write hostssl';

/** A name as PgBouncer reads it. Null if it has no way to say that. */
type Name = string | null;

/** A name that cannot be expressed admits nobody, and refuses everybody. */
function strictly(names: readonly Name[], rule: Rule): string {
  return names.includes(null) && !admitsAtPool(rule) ? 'all' : names.filter((name) => name !== null).join();
}

const nameOf = (text: string): Name => (/^\/|\p{Cc}/u.test(text) ? null : `"${text.replaceAll('"', '""')}"`);

function databasesOf(rule: Rule): readonly Name[] {
  return rule.databases.flatMap(({ text }) => {
    if (text === 'replication') return [];
    if (text === 'all' || text === 'sameuser') return text;
    return /^same(role|group)$/.test(text) ? null : nameOf(text);
  });
}

function usersOf(rule: Rule, { around: { memberships } }: RuleFacts): readonly Name[] {
  const membersOf = (group: string): readonly string[] => [
    group,
    ...[...memberships].flatMap(([name, groups]) => (groups.includes(group) ? name : [])).sort(),
  ];
  return rule.users.flatMap(({ text }) => {
    if (text === 'all') return text;
    return (text.startsWith('+') ? membersOf(text.slice(1)) : [text]).map(nameOf);
  });
}
