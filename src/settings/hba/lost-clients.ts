/**
 * Compares two lists of rules by sample logins, to find the clients that only one of them admits.
 * The work grows with the square of the rules, so it gives way to the event loop.
 */

import { pacer } from '../../pacer.js';
import type { Token } from '../../text/authentication-lines.js';
import { contains, endsOf } from './addresses.js';
import {
  acceptsSameCredentials,
  admits,
  decidingRule,
  demandOf,
  type Login,
  type Surroundings,
  transportsOf,
} from './matching.js';
import { type Rule, ruleText } from './rules.js';

/** No role and no database has this name, so it stands for all that no rule names. */
const anyOther = '';
/** Bounds the time for a wide rule in a long file. */
const maxSamples = 2000;

/**
 * Logins that `rule` may match. Where the rule is wide, they include the names and the networks of `narrower`,
 * because such rules can take a part of its clients away.
 */
function* samplesOf(rule: Rule, narrower: readonly Rule[], around: Surroundings): Generator<Login> {
  const usersOf = ({ text }: Token): readonly string[] => {
    if (!text.startsWith('+')) return [text === 'all' ? anyOther : text];
    const members = [...around.memberships].filter(([, groups]) => groups.includes(text.slice(1)));
    return members.length === 0 ? [text.slice(1)] : members.map(([name]) => name);
  };
  const databasesOf = ({ text }: Token, user: string): string | null => {
    if (text === 'replication') return null;
    return text === 'all' ? anyOther : /^same(user|role|group)$/.test(text) ? user : text;
  };
  const widened = (tokens: (one: Rule) => readonly Token[]): readonly Token[] =>
    (tokens(rule).some(({ text }) => text === 'all') ? [rule, ...narrower] : [rule]).flatMap(tokens);
  const { from } = rule;
  const inner = narrower.flatMap((one) =>
    one.from === null || typeof one.from === 'string' ? [] : [one.from],
  );
  const places: readonly Login['from'][] =
    from === null || typeof from === 'string'
      ? [from, ...(from === 'all' ? inner : [])]
      : [...endsOf(from), ...inner.filter((one) => contains(from, one))];
  const transports = (transportsOf[rule.type] ?? []).filter(
    (one) => one !== 'gss' || rule.type === 'hostgssenc',
  );
  let count = 0;
  for (const user of new Set(widened(({ users }) => users).flatMap(usersOf)))
    for (const database of new Set(
      widened(({ databases }) => databases).map((one) => databasesOf(one, user)),
    ))
      for (const place of places)
        for (const transport of transports) {
          if (++count > maxSamples) return;
          yield { transport, user, database, from: place };
        }
}

/** Nearly every password is stored for SCRAM, so a change from md5 is not worth a warning. */
function stillAdmits(old: Rule, next: Rule | null): boolean {
  return acceptsSameCredentials(old, next) || (old.method === 'md5' && next?.method === 'scram-sha-256');
}

/** Equal for rules that match the same logins, and demand the same. A quoted word is no keyword. */
function keyOf(rule: Rule): string {
  const quotes = [...rule.databases, ...rule.users].map(({ isQuoted }) => Number(isQuoted)).join('');
  return `${ruleText(rule)} ${quotes} ${demandOf(rule)}`;
}

/** The rules of `before` that admit a client whom `after` refuses, or asks for other credentials. */
export async function rulesWithLostClients(
  before: readonly Rule[],
  after: readonly Rule[],
  around: Surroundings,
  counts: (login: Login) => boolean,
): Promise<readonly Rule[]> {
  const pause = pacer();
  const firstPlaces = new Map(before.map((rule, i) => [keyOf(rule), i] as const).reverse());
  const formerPlaces = after.map((rule) => firstPlaces.get(keyOf(rule)) ?? Infinity);
  const losesClients = async (rule: Rule, place: number): Promise<boolean> => {
    // A rule that stays can lose clients only to one that was not ahead of it before.
    const kept = formerPlaces.indexOf(place);
    const isHarmless = (one: Rule, i: number): boolean =>
      i >= kept || (formerPlaces[i] ?? Infinity) < place || stillAdmits(rule, one);
    if (kept >= 0 && after.every(isHarmless)) return false;
    const stricter = after.filter((one) => !stillAdmits(rule, one));
    for (const login of samplesOf(rule, stricter, around)) {
      await pause();
      if (
        counts(login) &&
        !stillAdmits(rule, decidingRule(after, login, around)) &&
        decidingRule(before, login, around) === rule
      )
        return true;
    }
    return false;
  };
  const lost: Rule[] = [];
  for (const [place, rule] of before.entries()) {
    await pause();
    if (admits(rule) && (await losesClients(rule, place))) lost.push(rule);
  }
  return lost;
}

/** The shared rules of `before` whose clients are admitted by one of the node's own lines in `after`. */
export async function unrevokedRules(
  before: readonly Rule[],
  after: readonly Rule[],
  around: Surroundings,
): Promise<readonly { readonly removed: Rule; readonly own: Rule }[]> {
  const pause = pacer();
  const staying = new Set(after.filter(({ isShared }) => isShared).map(keyOf));
  const owns = after.filter(({ isShared }) => !isShared);
  const found: { readonly removed: Rule; readonly own: Rule }[] = [];
  for (const removed of before.filter((rule) => rule.isShared && admits(rule) && !staying.has(keyOf(rule))))
    for (const login of samplesOf(removed, [], around)) {
      await pause();
      const own = decidingRule(owns, login, around);
      if (!admits(own) || decidingRule(after, login, around) !== own) continue;
      if (decidingRule(before, login, around) !== removed) continue;
      found.push({ removed, own });
      break;
    }
  return found;
}
