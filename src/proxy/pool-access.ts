/**
 * Decides which clients a managed pool takes without TLS. The servers see only the pool's own sessions, so the pool must
 * apply that part of the client rules itself. Pure.
 */

import { poolRole } from '../postgres/upkeep/pool-login.js';
import { admits, transportsOf } from '../settings/hba/matching.js';
import type { Rule } from '../settings/hba/rules.js';
import { type RuleFacts, requiresTls, rulesForProxy, takesMd5 } from './client-rules.js';

export interface PoolAccess {
  readonly authType: string;
  readonly tlsMode: 'prefer' | 'require';
  /** The lines of PgBouncer's own file of rules. It reads them if `authType` is hba. */
  readonly rules: readonly string[];
}

const everyAddress = ['0.0.0.0/0', '::/0'];

export function poolAccessOf(facts: RuleFacts): PoolAccess {
  const method = takesMd5(facts) ? 'md5' : 'scram-sha-256';
  if (!requiresTls(facts)) return { authType: method, tlsMode: 'prefer', rules: [] };
  const plain = rulesForProxy(facts).filter(({ type }) => transportsOf[type]?.includes('plain'));
  if (!plain.some(admits)) return { authType: method, tlsMode: 'require', rules: [] };
  const lines = (start: string, end: string): readonly string[] =>
    everyAddress.map((address) => `${start} ${address} ${end}`);
  const ofRule = (rule: Rule): readonly string[] => {
    const [databases, users] = [databasesOf(rule), usersOf(rule, facts)];
    if (databases.length === 0 || users.length === 0) return [];
    return lines(`hostnossl ${databases.join()} ${users.join()}`, admits(rule) ? method : 'reject');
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

/** PgBouncer cannot express some names. A client that the servers may admit is then never refused here. */
const unknownNames = (rule: Rule): readonly string[] => (admits(rule) ? ['all'] : []);

const isExpressible = (name: string): boolean => !/^\/|\p{Cc}/u.test(name);
const quoted = (name: string): string => `"${name.replaceAll('"', '""')}"`;

function databasesOf(rule: Rule): readonly string[] {
  return rule.databases.flatMap(({ text }) => {
    if (text === 'replication') return [];
    if (text === 'all' || text === 'sameuser') return text;
    return isExpressible(text) && !/^same(role|group)$/.test(text) ? quoted(text) : unknownNames(rule);
  });
}

function usersOf(rule: Rule, { around: { memberships } }: RuleFacts): readonly string[] {
  const membersOf = (group: string): readonly string[] => [
    group,
    ...[...memberships].flatMap(([name, groups]) => (groups.includes(group) ? name : [])).sort(),
  ];
  return rule.users.flatMap(({ text }) => {
    if (text === 'all') return text;
    const names = text.startsWith('+') ? membersOf(text.slice(1)) : [text];
    return names.flatMap((name) => (isExpressible(name) ? quoted(name) : unknownNames(rule)));
  });
}
