/** The HTML around a page: the search box, the contents, the page's headings, and the links to its neighbours. */
import { escapeHtml } from './markdown.ts';
import type { Chapter, Page } from './pages.ts';
import { contentsPage, linkFrom, sitePathOf } from './paths.ts';

export interface Site {
  readonly version: string;
  readonly chapters: readonly Chapter[];
}

type Entry = Chapter['entries'][number];

function linkTo(page: Page, { source, title }: Entry, attributes = ''): string {
  return `<a href="${linkFrom(page.source, sitePathOf(source))}"${attributes}>${escapeHtml(title)}</a>`;
}

function contents(page: Page, chapters: readonly Chapter[]): string {
  const isHere = ({ source }: Entry): boolean => source === page.source;
  return chapters
    .map(({ title, entries }) => {
      const items = entries.map(
        (entry) => `<li>${linkTo(page, entry, isHere(entry) ? ' aria-current="page"' : '')}`,
      );
      return `<details${entries.some(isHere) ? ' open' : ''}><summary>${escapeHtml(title)}</summary><ul>${items.join('')}</ul></details>`;
    })
    .join('\n');
}

function outline({ source, headings }: Page): string {
  const sections = headings.filter(({ level }) => level === 2);
  if (sections.length < 2 || source === contentsPage) return '';
  const items = sections.map(({ id, text }) => `<li><a href="#${escapeHtml(id)}">${escapeHtml(text)}</a>`);
  return `<nav id="outline" aria-label="On this page"><p>On this page</p><ul>${items.join('')}</ul></nav>`;
}

function neighbours(page: Page, chapters: readonly Chapter[]): string {
  const all = chapters.flatMap(({ entries }) => entries);
  const place = all.findIndex(({ source }) => source === page.source);
  if (place < 0) return '';
  const link = (entry: Entry | undefined, rel: string): string =>
    entry === undefined ? '' : linkTo(page, entry, ` rel="${rel}"`);
  return `<nav id="neighbours" aria-label="Previous and next page">${link(all[place - 1], 'prev')}${link(all[place + 1], 'next')}</nav>`;
}

export function layout(page: Page, content: string, { version, chapters }: Site): string {
  const to = (path: string): string => linkFrom(page.source, path);
  return `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>${escapeHtml(page.title)} | pgkeeper</title>
<link rel="icon" href="data:,">
<link rel="stylesheet" href="${to('site.css')}">
<script defer src="${to('site.js')}"></script>
</head>
<body>
<header>
<a id="home" href="${to('index.html')}">pgkeeper <span>${escapeHtml(version)}</span></a>
<div id="search" role="search">
<input type="search" placeholder="Search (press /)" aria-label="Search the manual" autocomplete="off" spellcheck="false">
<div id="results" aria-live="polite" hidden></div>
</div>
<a id="to-contents" href="${to('index.html')}">Contents</a>
</header>
<nav id="contents" aria-label="Contents">
${contents(page, chapters)}
</nav>
<main${page.source === contentsPage ? ' class="contents"' : ''}>
${content}
${neighbours(page, chapters)}
</main>
${outline(page)}
</body>
</html>
`;
}
