/**
 * The rules of pg_hba.conf in one form, from a text or from pg_hba_file_rules. Pure. Only PostgreSQL judges
 * whether a text is valid. This file reads a valid text, to find out whom it admits.
 */

import type { HbaLocation, HbaRule } from '../../postgres/registry/hba.js';
import { nameFieldsOf, parseFields, type Token } from '../../text/authentication-lines.js';
import { withoutByteOrderMark } from '../../text/byte-order-mark.js';
import { type Network, parseNetwork } from './addresses.js';

export interface Rule {
  readonly type: string;
  readonly databases: readonly Token[];
  readonly users: readonly Token[];
  /** A network, or a keyword or a host name. Null for a Unix socket. */
  readonly from: Network | string | null;
  readonly method: string;
  readonly options: readonly string[];
  /** Where the rule stands, for messages. */
  readonly place: string;
  readonly isShared: boolean;
}

export interface RuleLine {
  readonly number: number;
  /** Each field is a list. */
  readonly fields: readonly (readonly Token[])[];
}

/** Joins continuation lines, and leaves out comments. A backslash continues a comment too. */
export function parseRuleLines(text: string): readonly RuleLine[] {
  const found: RuleLine[] = [];
  let [joined, number] = ['', 1];
  for (const [index, line] of [...withoutByteOrderMark(text).split(/\r*\n/), ''].entries()) {
    joined += line.replace(/\\$/, '');
    if (line.endsWith('\\')) continue;
    const fields = parseFields(joined);
    if (fields.length > 0) found.push({ number, fields });
    [joined, number] = ['', index + 2];
  }
  return found;
}

export function parseSharedRules(text: string): readonly Rule[] {
  return parseRuleLines(text).map(({ number, fields }) => {
    const [types = [], databases = [], users = [], ...others] = fields;
    const type = types[0]?.text ?? '';
    const words = others.flat().map((token) => token.text);
    const from = type === 'local' ? null : takeAddress(words);
    const [given = '', ...options] = words;
    const method = type === 'local' && given === 'ident' ? 'peer' : given;
    const place = `line ${number} of the shared rules`;
    return { type, databases, users, from, method, options, place, isShared: true };
  });
}

/** Removes the address from `words`, and also its mask if that is a word of its own. */
function takeAddress(words: string[]): Network | string {
  const given = words.shift() ?? '';
  const [address = '', prefix] = given.split('/');
  const mask = prefix ?? (/^[\d.]+$|:/.test(address) ? words.shift() : undefined);
  return (mask === undefined ? null : parseNetwork(address, mask)) ?? given;
}

export function formatLocation({ included, line }: HbaLocation): string {
  return `line ${line} of ${included ?? 'its pg_hba.conf'}`;
}

/** The view does not show quotes, so every word that could be a keyword counts as one. */
export function ruleOfRow(row: HbaRule, place: string): Rule {
  const tokens = (names: readonly string[]): readonly Token[] =>
    names.map((text) => ({ text, isQuoted: false }));
  const { address, netmask } = row;
  return {
    type: row.type,
    databases: tokens(row.database),
    users: tokens(row.user_name),
    from: (address === null || netmask === null ? null : parseNetwork(address, netmask)) ?? address,
    method: row.auth_method,
    options: row.options ?? [],
    place,
    isShared: false,
  };
}

/** The rule without its options, which may hold a password. */
export function ruleText({ type, databases, users, from, method }: Rule): string {
  const namesOf = (tokens: readonly Token[]): readonly string[] => tokens.map(({ text }) => text);
  return [
    type,
    nameFieldsOf(namesOf(databases), namesOf(users)),
    ...(from === null ? [] : [typeof from === 'string' ? from : from.text]),
    method,
  ].join(' ');
}
