/**
 * The registry's SQL functions give their advice as SQL. This file rewrites that advice as pgkeeper commands,
 * so that the functions need not know who calls them. It does no I/O.
 */
import { shellWord } from '../text/shell-word.js';

type ArgumentsOf = (values: readonly string[], named: ReadonlyMap<string, string>) => readonly string[];

const none: ArgumentsOf = () => [];
const positional: ArgumentsOf = (values) => values;

/** For each SQL function: the matching command, and how to derive its arguments. */
const commands: Readonly<Record<string, readonly [command: string, argumentsOf: ArgumentsOf]>> = {
  add_node: ['add-node', () => ['NAME', 'CONNINFO']],
  add_witness: ['add-witness', () => ['NAME', 'CONNINFO']],
  del_node: ['del-node', positional],
  del_witness: ['del-witness', positional],
  add_replica: ['add-replica', () => ['NAME', 'CONNINFO']],
  del_replica: ['del-replica', positional],
  set_upstream: [
    'set-upstream',
    ([name = 'NAME', upstream = 'UPSTREAM']) => [name, upstream === 'NULL' ? '--master' : upstream],
  ],
  make_node: ['make-node', positional],
  make_replica: ['make-replica', positional],
  switchover: ['switchover', positional],
  rebuild: ['rebuild', positional],
  failover: ['failover', positional],
  pause: ['pause', none],
  resume: ['resume', (_, named) => (named.get('master_is_down') === 'true' ? ['--master-is-down'] : [])],
  set_maintenance: [
    'maintenance',
    ([node = 'NODE', on], named) => [
      node,
      on === 'false' ? 'off' : 'on',
      ...(named.get('accept_no_candidate') === 'true' ? ['--accept-no-candidate'] : []),
    ],
  ],
  set_zone: ['zone', ([node = 'NODE', zone = 'NAME']) => [node, zone]],
  set_priority: ['priority', ([node = 'NODE', number = 'NUMBER']) => [node, number]],
};

const names = Object.keys(commands).join('|');
/** Matches `SELECT pgkeeper.f('a', b => c)`. SELECT and the final semicolon are optional. */
const calls = new RegExp(`(?:select )?\\bpgkeeper\\.(${names})\\(((?:'(?:[^']|'')*'|[^()'])*)\\);?`, 'gi');
const mentions = new RegExp(`\\bpgkeeper\\.(${names})\\b(?!\\()`, 'g');
/** Matches the prefix that names the refusing function, as in `set_maintenance: ...`. */
const prefix = new RegExp(`^(${names}): `);
/** Matches a function name that begins a sentence, as in `add_node writes, and ...`. */
const subject = new RegExp(`^(${names})(?= (?:writes|works)\\b)`);

/** Advice that is not a function call, such as a query of a view, with its command-line equivalent. */
const phrases: readonly (readonly [RegExp, string])[] = [
  [/\bSELECT name FROM pgkeeper\.node_info shows\b/g, 'pgkeeper status shows'],
  [/\bpgkeeper\.requests shows what becomes of it/g, 'pgkeeper status shows it'],
  [/, as in pgkeeper\.(?:node|witness|replica)_info\b/g, ', as pgkeeper status shows it'],
  [/\bNULL: the setting of that server counts/g, 'default: the setting of that server counts'],
];

export { shellWord };

/** Unquotes an SQL literal. quote_literal writes E'...' if the value contains backslashes. */
function unquoted(text: string): string {
  const [, escaped, inner] = /^(E?)'(.*)'$/is.exec(text.trim()) ?? [];
  if (inner === undefined) return text.trim();
  const value = inner.replaceAll("''", "'");
  return escaped === '' ? value : value.replaceAll('\\\\', '\\');
}

function commandOf(name: string, list: string): string {
  const [command, argumentsOf] = commands[name.toLowerCase()] ?? [name, none];
  const parts = (list.match(/(?:'(?:[^']|'')*'|[^,'])+/g) ?? []).filter((part) => part.trim() !== '');
  const named = new Map<string, string>();
  const values: string[] = [];
  for (const part of parts) {
    const [, key, value] = /^\s*(\w+)\s*=>\s*(.*)$/s.exec(part) ?? [];
    if (key !== undefined && value !== undefined) named.set(key, unquoted(value));
    else if (part.trim() !== '...') values.push(shellWord(unquoted(part)));
  }
  return ['pgkeeper', command, ...argumentsOf(values, named)].join(' ');
}

/** Rewrites a message, detail or hint of the registry's functions for a user of the command line. */
export function asCommandAdvice(text: string): string {
  const command = (name: string) => commands[name]?.[0] ?? name;
  const rewritten = text
    .replace(prefix, (_, name: string) => `${command(name)}: `)
    .replace(subject, (_, name: string) => `pgkeeper ${command(name)}`)
    .replace(calls, (_, name: string, list: string) => commandOf(name, list))
    .replace(mentions, (_, name: string) => `pgkeeper ${command(name)}`);
  return phrases.reduce((result, [sql, instead]) => result.replace(sql, instead), rewritten);
}
