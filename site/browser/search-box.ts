/** The search box: loads the entries at its first use, and shows the results as links. */
import { createSearch, type Result, termsOf, wordPattern } from './search.ts';
import type { SearchEntry } from './search-entry.ts';

const excerptLength = 140;

function loadEntries(site: URL): Promise<readonly SearchEntry[]> {
  return new Promise((resolve, reject) => {
    const script = document.createElement('script');
    script.src = new URL('search-entries.js', site).href;
    script.onload = () => resolve((window as unknown as { searchEntries: SearchEntry[] }).searchEntries);
    script.onerror = () => reject(new Error(`${script.src} cannot be loaded`));
    document.head.append(script);
  });
}

function element(tag: string, ...children: readonly (Node | string)[]): HTMLElement {
  const created = document.createElement(tag);
  created.append(...children);
  return created;
}

/** The text from shortly before its first match, with the matches marked. */
function excerpt(text: string, terms: readonly string[]): readonly (Node | string)[] {
  const matches = [...text.matchAll(wordPattern)].filter(([word]) =>
    termsOf(word).some((term) => terms.includes(term)),
  );
  const first = matches[0]?.index ?? 0;
  const start = first < excerptLength / 2 ? 0 : text.lastIndexOf(' ', first - 30) + 1;
  const nextBlank = text.indexOf(' ', start + excerptLength);
  const end = nextBlank < 0 ? text.length : nextBlank;
  const parts: (Node | string)[] = start === 0 ? [] : ['… '];
  let done = start;
  for (const { 0: word, index } of matches.filter(({ index }) => index < end)) {
    parts.push(text.slice(done, index), element('mark', word));
    done = index + word.length;
  }
  return [...parts, text.slice(done, end), end < text.length ? ' …' : ''];
}

function linkOf({ entry, terms }: Result, site: URL): HTMLElement {
  const link = element(
    'a',
    ...(entry.kind === 'page' ? [] : [element('small', entry.page)]),
    element('strong', ...excerpt(entry.heading, terms)),
    element('span', ...excerpt(entry.text, terms)),
  );
  link.setAttribute('href', new URL(entry.link, site).href);
  return link;
}

/** `site` is the address of a file at the top of the site. */
export function startSearchBox(
  box: HTMLElement,
  input: HTMLInputElement,
  results: HTMLElement,
  site: URL,
): void {
  let search: Promise<ReturnType<typeof createSearch>> | undefined;
  const show = async (): Promise<void> => {
    search ??= loadEntries(site).then(createSearch);
    const content = await search.then(
      (find) => find(input.value).map((result) => linkOf(result, site)),
      (error: Error) => [element('p', `The search does not work: ${error.message}`)],
    );
    results.replaceChildren(
      ...(content.length > 0 ? content : [element('p', `No page has "${input.value}".`)]),
    );
    results.hidden = input.value.trim() === '';
    results.scrollTop = 0;
  };
  input.addEventListener('focus', show);
  input.addEventListener('input', show);
  box.addEventListener('keydown', (event) => {
    const stops: readonly HTMLElement[] = [input, ...results.querySelectorAll('a')];
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (step !== undefined) {
      event.preventDefault();
      stops[stops.indexOf(event.target as HTMLElement) + step]?.focus();
    } else if (event.key === 'Enter' && event.target === input && !results.hidden) stops[1]?.click();
    else if (event.key === 'Escape') results.hidden = true;
  });
  document.addEventListener('click', ({ target }) => {
    if (target !== input) results.hidden = true;
  });
  document.addEventListener('keydown', (event) => {
    if (event.key !== '/' || event.target === input) return;
    event.preventDefault();
    input.select();
  });
}
