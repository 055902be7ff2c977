/** Cuts the pages into the entries that a search can find: sections, and the rows of tables. */
import type { SearchEntry } from '../browser/search-entry.ts';
import { textOf } from './markdown.ts';
import { headingAt, type Page } from './pages.ts';
import { contentsPage, sitePathOf } from './paths.ts';

/** The internals and the changelog would bury the answer to a user's question. */
function isSearched({ source }: Page): boolean {
  return !/^internals\/|^changelog/.test(sitePathOf(source)) && source !== contentsPage;
}

function entriesOf({ source, title, tokens }: Page): readonly SearchEntry[] {
  const path = sitePathOf(source);
  const entries: SearchEntry[] = [];
  let section: SearchEntry = { link: path, kind: 'page', page: title, heading: title, text: '' };
  let row: SearchEntry | null = null;
  for (const [index, token] of tokens.entries()) {
    const heading = headingAt(tokens, index);
    const rowId = token.type === 'tr_open' ? token.attrGet('id') : null;
    if (heading !== null) {
      if (heading.level > 1)
        section = {
          link: `${path}#${heading.id}`,
          kind: 'section',
          page: title,
          heading: heading.text,
          text: '',
        };
      entries.push(section);
    } else if (rowId !== null) {
      row = { link: `${path}#${rowId}`, kind: 'row', page: title, heading: '', text: '' };
      entries.push(row);
    } else if (token.type === 'tr_close') row = null;
    else if (row?.heading === '') row.heading = textOf(token);
    else if (!['heading_open', 'th_open'].includes(tokens[index - 1]?.type ?? ''))
      (row ?? section).text += ` ${textOf(token)}`;
  }
  return entries.map((entry) => ({ ...entry, text: entry.text.replace(/\s+/g, ' ').trim() }));
}

export function searchEntries(pages: readonly Page[]): readonly SearchEntry[] {
  return pages.filter(isSearched).flatMap(entriesOf);
}
