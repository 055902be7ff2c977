/** Finds the names in client rules that are no role and no database. PostgreSQL loads such a rule, and it matches nobody. */

import type pg from 'pg';
import { serverMajorSql, since } from '../../core/formats/postgres-versions.js';
import { queryRows } from '../../postgres/registry/cluster-settings.js';
import { poolRole } from '../../postgres/upkeep/pool-login.js';
import type { Token } from '../../text/authentication-lines.js';
import type { Rule } from './rules.js';

export interface KnownNames {
  readonly major: number;
  readonly roles: readonly string[];
  readonly databases: readonly string[];
}

const maxMessages = 10;
const keywords = { database: ['all', 'replication', 'sameuser', 'samerole', 'samegroup'], role: ['all'] };

export async function readKnownNames(client: pg.Client): Promise<KnownNames> {
  const sql = `select ${serverMajorSql} as major, array(select rolname::text from pg_roles) as roles,
    array(select datname::text from pg_database) as databases`;
  return (await queryRows<KnownNames>(client, sql))[0] as KnownNames;
}

/** Without what people add by mistake. */
const bare = (name: string): string => name.replace(/^[\s'`‘’“”]+|[\s'`‘’“”;]+$/g, '').toLowerCase();

export function unknownNameTexts(rules: readonly Rule[], known: KnownNames): readonly string[] {
  // The pools' rule may come before their role.
  const names = { role: new Set([...known.roles, poolRole]), database: new Set(known.databases) };
  const spellings = (kind: keyof typeof names): ReadonlyMap<string, string> =>
    new Map([...names[kind], ...keywords[kind]].map((name) => [bare(name), name]));
  const similar = { role: spellings('role'), database: spellings('database') };
  const textOf = ({ place, method }: Rule, kind: keyof typeof names, { text, isQuoted }: Token): string[] => {
    if (!isQuoted && keywords[kind].includes(text)) return [];
    if (text.startsWith('/') && known.major >= since.hbaRegularExpressions) return [];
    const name = kind === 'role' && !isQuoted ? text.replace(/^\+/, '') : text;
    if (names[kind].has(name)) return [];
    const meant = similar[kind].get(bare(name));
    const effect = `so it ${method === 'reject' ? 'keeps nobody out' : 'admits nobody'} by that name`;
    const hint = meant === undefined ? '' : `; if you mean ${meant}, write exactly that`;
    return [`${place} names the ${kind} "${name}", which does not exist, ${effect}${hint}`];
  };
  const all = rules.flatMap((rule) => [
    ...rule.databases.flatMap((token) => textOf(rule, 'database', token)),
    ...rule.users.flatMap((token) => textOf(rule, 'role', token)),
  ]);
  const rest = all.length - maxMessages;
  return rest > 0 ? [...all.slice(0, maxMessages), `${rest} more names in the rules do not exist`] : all;
}
