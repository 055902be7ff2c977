/** The syntax that pg_hba.conf, pg_ident.conf and the files that they name have in common. */

/** Each line with its continuation lines and its line break. Joined, they are the text again. */
export function splitLogicalLines(text: string): readonly string[] {
  return text.split(/(?<=\n)(?<!\\\r*\n)/).filter((line) => line !== '');
}

export function withoutContinuations(line: string): string {
  return line.replace(/\\\r*\n/g, '');
}

/** Matches a comment, or else a word and the comma after it. */
const wordPattern = /#.*|((?:"[^"\n]*"?|[^ \t\r\n,#"])+)(,?)/gs;

const unquoted = (word: string): string =>
  word.replace(/"((?:[^"]|"")*)"?/g, (_, inner: string) => inner.replaceAll('""', '"'));

const quoted = (text: string): string => `"${text.replaceAll('"', '""')}"`;

/** A name, with quotes if it needs them to stay one word. */
export const wordOf = (name: string): string => (/^[^\s,"#@]+$/.test(name) ? name : quoted(name));

/** The second and third field of a rule. A user with a plus sign is a group, so the sign stays outside the quotes. */
export function nameFieldsOf(databases: readonly string[], users: readonly string[]): string {
  const userOf = (name: string): string =>
    name.startsWith('+') ? `+${wordOf(name.slice(1))}` : wordOf(name);
  return `${databases.map(wordOf).join(',')} ${users.map(userOf).join(',')}`;
}

export interface Token {
  readonly text: string;
  /** A quoted word is a name, never a keyword. */
  readonly isQuoted: boolean;
}

/** The fields of one line without continuations. Each field is a list. */
export function parseFields(line: string): readonly (readonly Token[])[] {
  const fields: Token[][] = [];
  let continuesList = false;
  for (const [, word, comma] of line.matchAll(wordPattern)) {
    if (word === undefined) break;
    if (!continuesList) fields.push([]);
    fields.at(-1)?.push({ text: unquoted(word), isQuoted: word.startsWith('"') });
    continuesList = comma === ',';
  }
  return fields;
}

/** A file that an `@` list or an include directive names. */
export interface Reference {
  /** As written. A relative path begins at the folder of the file that has it. */
  readonly path: string;
  readonly isFolder: boolean;
}

/** Replaces each reference by the path that `pathFor` returns. A line without a change stays byte for byte. */
export function withReferences(text: string, pathFor: (reference: Reference) => string): string {
  const changed = (line: string): string => {
    const joined = withoutContinuations(line);
    const fields = parseFields(joined);
    const directive = fields.length === 2 ? (fields[0]?.[0]?.text ?? '') : '';
    const includes = /^include(_dir|_if_exists)?$/.test(directive);
    let index = 0;
    const next = joined.replace(wordPattern, (all, word: string | undefined, comma: string) => {
      if (word === undefined) return all;
      const isIncluded = includes && index++ === 1;
      const isList = word.startsWith('@') && unquoted(word) !== '@';
      if (!isIncluded && !isList) return all;
      const given = unquoted(word).slice(isList ? 1 : 0);
      const path = pathFor({ path: given, isFolder: !isList && directive === 'include_dir' });
      return path === given ? all : `${isList ? '@' : ''}${quoted(path)}${comma}`;
    });
    return next === joined ? line : next;
  };
  return splitLogicalLines(text).map(changed).join('');
}

export function parseReferences(text: string): readonly Reference[] {
  const found: Reference[] = [];
  withReferences(text, (reference) => {
    found.push(reference);
    return reference.path;
  });
  return found;
}

/** Whether include_dir reads a file of this name. */
export const isIncludedName = (name: string): boolean => name.endsWith('.conf') && !name.startsWith('.');
