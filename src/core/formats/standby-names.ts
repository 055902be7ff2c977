/**
 * The grammar of synchronous_standby_names: a plain list, `N (a, b)`, `FIRST N (a, b)`,
 * `ANY N (a, b)`, quoted names, `*`. Plain lists and `N (...)` mean FIRST.
 */

export interface StandbyNames {
  readonly method: 'priority' | 'quorum';
  /** Acknowledgements asked for; 0 only for an empty value. */
  readonly needed: number;
  readonly names: readonly string[];
}

export type ParsedStandbyNames =
  | { readonly kind: 'parsed'; readonly value: StandbyNames }
  | { readonly kind: 'problem'; readonly message: string };

interface Token {
  /** FIRST and ANY are keywords wherever they stand without quotes. */
  readonly kind: 'name' | 'number' | 'first' | 'any' | '(' | ')' | ',';
  readonly text: string;
}

function tokensOf(text: string): readonly Token[] | string {
  const pattern =
    /[ \t\n\r\f\v]+|"((?:[^"]|"")*)"|([A-Za-z_\u0080-\uffff][\w$\u0080-\uffff]*|\*)|(\d+)|[(),]/y;
  const tokens: Token[] = [];
  while (pattern.lastIndex < text.length) {
    const at = pattern.lastIndex;
    const match = pattern.exec(text);
    if (match === null) return `syntax error at "${text.slice(at).trim()}"`;
    const [all, quoted, word, number] = match;
    const fixed = (['first', 'any', '(', ')', ','] as const).find((kind) => isSameName(kind, all));
    if (fixed !== undefined) tokens.push({ kind: fixed, text: all });
    else if (quoted !== undefined) tokens.push({ kind: 'name', text: quoted.replaceAll('""', '"') });
    else if (word !== undefined) tokens.push({ kind: 'name', text: word });
    else if (number !== undefined) tokens.push({ kind: 'number', text: number });
  }
  return tokens;
}

export function parseStandbyNames(text: string): ParsedStandbyNames {
  if (text === '') return { kind: 'parsed', value: { method: 'priority', needed: 0, names: [] } };
  const tokens = tokensOf(text);
  if (typeof tokens === 'string') return { kind: 'problem', message: tokens };
  const method = tokens[0]?.kind === 'any' ? 'quorum' : 'priority';
  let at = method === 'quorum' || tokens[0]?.kind === 'first' ? 1 : 0;
  const counted = tokens[at]?.kind === 'number' && tokens[at + 1]?.kind === '(';
  if (at === 1 && !counted)
    return { kind: 'problem', message: `${tokens[0]?.text} must be followed by a number and "("` };
  const needed = counted ? Number(tokens[at]?.text) : 1;
  if (counted) at += 2;
  const names: string[] = [];
  for (;;) {
    const token = tokens[at++];
    // A bare number is a name too, as in "1, 2".
    if (token?.kind !== 'name' && token?.kind !== 'number') {
      return {
        kind: 'problem',
        message: `a standby name is missing${token === undefined ? ' at the end' : ` before "${token.text}"`}`,
      };
    }
    names.push(token.text);
    if (tokens[at]?.kind !== ',') break;
    at++;
  }
  if (counted && tokens[at++]?.kind !== ')') return { kind: 'problem', message: '")" is missing' };
  if (at < tokens.length) return { kind: 'problem', message: `syntax error at "${tokens[at]?.text ?? ''}"` };
  if (needed < 1)
    return {
      kind: 'problem',
      message: `number of synchronous standbys (${needed}) must be greater than zero`,
    };
  return { kind: 'parsed', value: { method, needed, names } };
}

/** Always quoted unless plainly safe: names such as "first" or "Any" would change their meaning. */
function quoteName(name: string): string {
  const plain = /^[a-z_][a-z0-9_]*$/.test(name) && name !== 'first' && name !== 'any';
  return plain || name === '*' ? name : `"${name.replaceAll('"', '""')}"`;
}

/** FIRST and ANY spelled out. An empty list gives the empty value. */
export function formatStandbyNames(value: StandbyNames): string {
  if (value.names.length === 0 || value.needed === 0) return '';
  return `${value.method === 'quorum' ? 'ANY' : 'FIRST'} ${value.needed} (${value.names.map(quoteName).join(', ')})`;
}

/** As PostgreSQL's pg_strcasecmp: ASCII letters without regard to case, other bytes exactly. */
export function isSameName(a: string, b: string): boolean {
  if (a === b) return true;
  if (a.length !== b.length) return false;
  for (let i = 0; i < a.length; i++) if (folded(a.charCodeAt(i)) !== folded(b.charCodeAt(i))) return false;
  return true;
}

/** A to Z as a to z. */
function folded(code: number): number {
  return code >= 65 && code <= 90 ? code + 32 : code;
}
