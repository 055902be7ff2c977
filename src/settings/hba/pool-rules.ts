/**
 * The rules that admit the role by which pools look up their clients. Pure.
 *
 * They are the first lines of the stored text, because workers of every release apply that text as it is. A comment
 * on each line names its pool, and so tells the line from the user's rules.
 */

import { poolRole } from '../../postgres/upkeep/pool-login.js';
import { splitLogicalLines, wordOf } from '../../text/authentication-lines.js';
import { withoutByteOrderMark } from '../../text/byte-order-mark.js';
import { parseSharedRules } from './rules.js';

export interface PoolLogin {
  /** HOST:PORT, or `runPools`. */
  readonly name: string;
  /** From where the pool may connect, as in pg_hba.conf. */
  readonly networks: readonly string[];
  /** False if the pool could not be asked, so that it may connect from elsewhere. */
  readonly isConfirmed: boolean;
  /** The nodes are in several networks, so that the pool may reach the next master from another address. */
  readonly hasSeveralRoutes?: boolean;
  /** The pool never connects without TLS. Null if it could not be asked. */
  readonly needsTls: boolean | null;
}

/** The pools of `pgkeeper run --pools` share their rules, because a container's address changes. */
export const runPools = '--pools';

export interface PoolRule {
  readonly type: string;
  readonly network: string;
  /** Null without the comment, as `proxy-config` wrote the line before release 0.9.0. */
  readonly pool: string | null;
}

const mark = '# kept by pgkeeper for';
const markPattern = new RegExp(`${mark} (\\S+)\\s*$`);

export const networkOf = (address: string): string => `${address}/${address.includes(':') ? 128 : 32}`;

export const withPoolMark = (line: string, pool: string): string => `${line} ${mark} ${pool}`;

export function formatPoolRule({ type, network, pool }: PoolRule, database: string): string {
  const rule = `${type} ${wordOf(database)} ${poolRole} ${network} scram-sha-256`;
  return pool === null ? rule : withPoolMark(rule, pool);
}

/** Null for a line that pgkeeper would not write. */
function parsePoolRule(line: string): PoolRule | null {
  const [rule] = parseSharedRules(line);
  if (rule === undefined || rule.from === null || !/^host(ssl)?$/.test(rule.type)) return null;
  const { type, users, from, method, options } = rule;
  if (users.length !== 1 || users[0]?.text !== poolRole) return null;
  if (method !== 'scram-sha-256' || options.length > 0) return null;
  const network = typeof from === 'string' ? from : from.text;
  return { type, network, pool: markPattern.exec(line)?.[1] ?? null };
}

const poolRulesIn = (text: string): readonly PoolRule[] =>
  splitLogicalLines(text).flatMap((line) => parsePoolRule(line) ?? []);

export interface SplitRules {
  readonly ofUser: string;
  /** Without line breaks. */
  readonly ofPools: readonly string[];
}

/** `networks` are those of the registered pools. Their lines from `proxy-config` count as pgkeeper's too. */
export function splitPoolRules(stored: string, networks: readonly string[]): SplitRules {
  const marked = poolRulesIn(stored).flatMap(({ pool, network }) => (pool === null ? [] : network));
  const isOfPool = (line: string): boolean => {
    const rule = parsePoolRule(line);
    if (rule === null) return false;
    return rule.pool !== null || (networks.includes(rule.network) && !marked.includes(rule.network));
  };
  const lines = splitLogicalLines(stored);
  return {
    ofUser: lines.filter((line) => !isOfPool(line)).join(''),
    ofPools: lines.filter(isOfPool).map((line) => line.trim()),
  };
}

function rulesFor(pools: readonly PoolLogin[], stored: readonly PoolRule[]): readonly PoolRule[] {
  const belongs = (rule: PoolRule, { name, networks }: PoolLogin): boolean =>
    rule.pool === null ? networks.includes(rule.network) : rule.pool === name;
  const unclaimed = stored.filter((rule) => rule.pool === null && !pools.some((one) => belongs(rule, one)));
  return pools.flatMap((pool) => {
    const own = stored.filter((rule) => belongs(rule, pool));
    // A host with several addresses may connect from another one than that of its pool.
    const unconfirmed = own.length > 0 ? own : unclaimed;
    const kept = pool.hasSeveralRoutes ? [...own, ...unclaimed] : pool.isConfirmed ? [] : unconfirmed;
    const before = [...own, ...kept];
    const needsTls = pool.needsTls ?? (before.length > 0 && before.every(({ type }) => type === 'hostssl'));
    const networks = new Set([...pool.networks, ...kept.map(({ network }) => network)]);
    return [...networks].map((network) => ({
      type: needsTls ? 'hostssl' : 'host',
      network,
      pool: pool.name,
    }));
  });
}

export interface CombinedRules {
  /** The text to store. */
  readonly text: string;
  /** For each line of `text`, its number in the given file. Null for a pool's line. */
  readonly givenLines: readonly (number | null)[];
  /** The rules of the pools' role that `text` no longer has. */
  readonly removed: readonly PoolRule[];
}

/** Puts the rules of `pools` above the `given` ones. Marked lines in `given` are left out: their pool may be retired. */
export function withPoolRules(
  given: string,
  stored: string,
  pools: readonly PoolLogin[],
  database: string,
): CombinedRules {
  const before = poolRulesIn(stored);
  const lines = rulesFor(pools, before).map((rule) => `${formatPoolRule(rule, database)}\n`);
  const givenLines: (number | null)[] = lines.map(() => null);
  let number = 0;
  for (const line of splitLogicalLines(lines.length === 0 ? given : withoutByteOrderMark(given))) {
    const numbers = line.split(/(?<=\n)/).map(() => ++number);
    if (parsePoolRule(line)?.pool) continue;
    lines.push(line);
    givenLines.push(...numbers);
  }
  const text = lines.join('');
  const left = poolRulesIn(text).map(({ network }) => network);
  return { text, givenLines, removed: before.filter(({ network }) => !left.includes(network)) };
}

/** A worker counts the lines of the stored text. The user needs those of the given file. */
export function withGivenLineNumber(message: string, { givenLines }: CombinedRules): string {
  return message.replace(/^line (\d+)(?=:| of the shared rules)/, (all, number: string) => {
    const given = givenLines[Number(number) - 1];
    return given === undefined ? all : given === null ? "a pool's line" : `line ${given}`;
  });
}
