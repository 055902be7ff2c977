/** Ranks the entries of the manual for a few words, or for a whole question. */
import MiniSearch from 'minisearch';
import { stemmer } from 'stemmer';
import type { SearchEntry } from './search-entry.ts';

export interface Result {
  readonly entry: SearchEntry;
  /** The index's terms that matched. */
  readonly terms: readonly string[];
}

const maxResults = 12;
const maxResultsOfPage = 3;
const weightOfKind = { page: 1.6, section: 1, row: 0.55 };

const stopWords = new Set(
  'a after an and are as at be by can do does doesn don for from how i if in is isn it its my of on or our s should t that the this to we what when which with won you your'.split(
    ' ',
  ),
);

/** What readers type, and the manual's word for it. */
const synonyms = new Map(
  Object.entries({
    primary: 'master',
    leader: 'master',
    ssl: 'tls',
    cert: 'certificate',
    certs: 'certificate',
    renew: 'rotate',
    postgres: 'postgresql',
    k8s: 'kubernetes',
    db: 'database',
    config: 'configuration',
    parameter: 'setting',
    parameters: 'setting',
    notification: 'alert',
    notifications: 'alert',
    pooler: 'pool',
  }),
);

/** A name such as `lease_ttl` or `server-crashed` is one word. */
export const wordPattern = /[\p{L}\p{N}]+(?:[_-][\p{L}\p{N}]+)*/gu;

/** The terms of a word. A name with parts counts both as a whole and by its parts. */
export function termsOf(word: string): string[] {
  const lower = word.toLowerCase();
  const parts = lower.split(/[_-]/);
  if (parts.length > 1) return [lower, ...parts.flatMap(termsOf)];
  return stopWords.has(lower) ? [] : [stemmer(synonyms.get(lower) ?? lower)];
}

export function createSearch(entries: readonly SearchEntry[]): (query: string) => readonly Result[] {
  const index = new MiniSearch<SearchEntry & { readonly id: number }>({
    fields: ['heading', 'page', 'text'],
    tokenize: (text) => text.match(wordPattern) ?? [],
    processTerm: termsOf,
  });
  index.addAll(entries.map((entry, id) => ({ ...entry, id })));
  const entryOf = (id: number): SearchEntry => entries[id] as SearchEntry;
  return (query) => {
    const found = index.search(query, {
      boost: { heading: 2.5 },
      boostDocument: (id: number) => {
        const { kind, heading } = entryOf(id);
        return heading.toLowerCase() === query.trim().toLowerCase() ? 3 : weightOfKind[kind];
      },
      prefix: (term, place, all) => place === all.length - 1 && term.length > 2,
      fuzzy: (term) => (term.length > 5 ? 1 : false),
      weights: { prefix: 0.3, fuzzy: 0.15 },
    });
    const counts = new Map<string, number>();
    return found
      .map(({ id, terms }) => ({ entry: entryOf(id), terms }))
      .filter(({ entry: { page } }) => {
        const count = (counts.get(page) ?? 0) + 1;
        counts.set(page, count);
        return count <= maxResultsOfPage;
      })
      .slice(0, maxResults);
  };
}
