/** Compares two lists of rules by sample logins, to find the clients that only one of them admits. Pure. */

import type { Token } from '../../text/authentication-lines.js';
import { contains, endsOf } from './addresses.js';
import {
  acceptsSameCredentials,
  admits,
  decidingRule,
  type Login,
  type Surroundings,
  transportsOf,
} from './matching.js';
import type { Rule } from './rules.js';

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

/** The rules of `before` that admit a client whom `after` refuses, or asks for other credentials. */
export function rulesWithLostClients(
  before: readonly Rule[],
  after: readonly Rule[],
  around: Surroundings,
  counts: (login: Login) => boolean,
): readonly Rule[] {
  return before.filter(admits).filter((rule) => {
    const stricter = after.filter((one) => !stillAdmits(rule, one));
    for (const login of samplesOf(rule, stricter, around))
      if (
        counts(login) &&
        !stillAdmits(rule, decidingRule(after, login, around)) &&
        decidingRule(before, login, around) === rule
      )
        return true;
    return false;
  });
}

/** The shared rules of `before` whose clients are admitted by one of the node's own lines in `after`. */
export function unrevokedRules(
  before: readonly Rule[],
  after: readonly Rule[],
  around: Surroundings,
): readonly { readonly removed: Rule; readonly own: Rule }[] {
  return before
    .filter((rule) => rule.isShared && admits(rule))
    .flatMap((removed) => {
      for (const login of samplesOf(removed, [], around)) {
        const own = decidingRule(after, login, around);
        if (admits(own) && !own.isShared && decidingRule(before, login, around) === removed)
          return [{ removed, own }];
      }
      return [];
    });
}
