/**
 * Converts each source of settings to entries that hold a value's text and its origin. Nothing here validates
 * a value.
 */
import type { FileEntry } from '../process/configuration-file.js';
import { inFile, suggestion } from './misspellings.js';
import { type Definition, definitionOf, definitions, environmentName, type SettingName } from './settings.js';

export type Source =
  | { readonly kind: 'default' }
  | { readonly kind: 'derived'; readonly from: string }
  | { readonly kind: 'file'; readonly path: string; readonly line: number }
  | { readonly kind: 'server'; readonly path: string; readonly line: number }
  | { readonly kind: 'session' }
  | { readonly kind: 'environment'; readonly variable: string }
  | { readonly kind: 'flag'; readonly flag: string };

export interface SettingEntry {
  readonly name: SettingName;
  readonly text: string;
  readonly source: Source;
}

export interface SourceContents {
  readonly entries: readonly SettingEntry[];
  /** Messages about unknown names, which are usually typing errors. */
  readonly unknown: readonly string[];
}

export function describeSource(source: Source): string {
  switch (source.kind) {
    case 'default':
      return 'default';
    case 'derived':
      return source.from;
    case 'file':
    case 'server':
      return `${source.path} line ${source.line}`;
    case 'session':
      return 'set in the server';
    case 'environment':
      return source.variable;
    case 'flag':
      return source.flag;
  }
}

/** The switch of the commit gate. The server reads it, and the worker does not. */
export const gateSetting = 'pg_keeper.gate';

/** Internal parameters that pgkeeper sets under the same prefix. They are not settings. */
const ownMarks: ReadonlySet<string> = new Set(['fenced', 'diverged', 'asked_conninfo', 'asked_query']);

/**
 * Takes the lines `pg_keeper.x = 'v'` of a file, and leaves the others to the server. In the --config file, a
 * setting without its prefix is reported as a mistake.
 */
export function entriesOfFile(lines: readonly FileEntry[], kind: 'file' | 'server'): SourceContents {
  const entries: SettingEntry[] = [];
  const unknown: string[] = [];
  for (const { name, value, path, line } of lines) {
    const prefixed = name.startsWith('pg_keeper.');
    const definition = definitionOf(prefixed ? name.slice('pg_keeper.'.length) : name);
    if (prefixed && definition !== undefined)
      entries.push({ name: definition.name, text: value, source: { kind, path, line } });
    else if (name === gateSetting) {
      if (kind === 'file')
        unknown.push(`${path} line ${line}: only the server reads ${name}; put it into postgresql.conf`);
    } else if (prefixed && !ownMarks.has(name.slice('pg_keeper.'.length)))
      unknown.push(
        `${path} line ${line}: there is no setting ${name}${suggestion(name.slice('pg_keeper.'.length), inFile)}`,
      );
    else if (kind === 'file' && isOnlyOurs(definition, name))
      unknown.push(`${path} line ${line}: write pg_keeper.${name} instead of ${name}`);
  }
  return { entries, unknown };
}

/** data_directory is also a PostgreSQL parameter, so it is no mistake without the prefix. */
function isOnlyOurs(definition: Definition | undefined, name: string): boolean {
  return definition !== undefined && name !== 'data_directory';
}

/** Reads variables such as PGKEEPER_KEEPALIVE_TIME. misspellings.ts reports the other variables. */
export function entriesOfEnvironment(env: NodeJS.ProcessEnv): readonly SettingEntry[] {
  return definitions.flatMap(({ name, aliases }) =>
    [name, ...(aliases ?? [])].flatMap((spelling) => {
      const variable = environmentName(spelling);
      const text = env[variable];
      return text === undefined ? [] : [{ name, text, source: { kind: 'environment' as const, variable } }];
    }),
  );
}

/** Later layers win, and within a layer the later entry. */
export function mergeEntries(
  layers: readonly (readonly SettingEntry[])[],
): ReadonlyMap<SettingName, SettingEntry> {
  const merged = new Map<SettingName, SettingEntry>();
  for (const { name, fallback } of definitions) {
    if (fallback !== null) merged.set(name, { name, text: fallback, source: { kind: 'default' } });
  }
  for (const layer of layers) for (const entry of layer) merged.set(entry.name, entry);
  return merged;
}
