/** Reads the pages of the manual, and the contents that docs/README.md gives them. */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Token } from 'markdown-it';
import { markdown, referencesIn, textOf } from './markdown.ts';
import { outerPages, targetOf } from './paths.ts';

export interface Heading {
  readonly level: number;
  readonly id: string;
  readonly text: string;
}

export interface Page {
  /** Its path in the repository. */
  readonly source: string;
  readonly text: string;
  readonly tokens: readonly Token[];
  readonly title: string;
  readonly headings: readonly Heading[];
}

/** A heading of the contents, with the links in the list below it. */
export interface Chapter {
  readonly title: string;
  readonly entries: readonly { readonly title: string; readonly source: string }[];
}

/** The heading that begins at `index`, if one does. */
export function headingAt(tokens: readonly Token[], index: number): Heading | null {
  const [open, inline] = tokens.slice(index, index + 2);
  if (open?.type !== 'heading_open' || inline === undefined) return null;
  return { level: Number(open.tag.slice(1)), id: String(open.attrGet('id')), text: textOf(inline) };
}

export function readPages(root: string): readonly Page[] {
  const inDocs = readdirSync(join(root, 'docs'), { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.md'))
    .map((name) => `docs/${name}`);
  return [...inDocs.sort(), ...Object.keys(outerPages)].map((source) => {
    const text = readFileSync(join(root, source), 'utf8');
    const tokens = markdown.parse(text, {});
    const headings = tokens.flatMap((_, index) => headingAt(tokens, index) ?? []);
    if (headings[0]?.level !== 1) throw new Error(`${source} must begin with a title: # TITLE`);
    return { source, text, tokens, title: headings[0].text, headings };
  });
}

export function chaptersOf({ source, text }: Page): readonly Chapter[] {
  const [, ...sections] = text.split(/^## /m);
  return sections.map((section) => ({
    title: section.slice(0, section.indexOf('\n')),
    entries: [...section.matchAll(/^- \[(.+?)\]\((.+?)\)/gm)].map(([, title = '', link = '']) => ({
      title: title.replaceAll('`', ''),
      source: targetOf(source, link) ?? source,
    })),
  }));
}

/** The pictures and other files, apart from pages, to which the pages refer. Throws if one is missing. */
export function linkedFiles(root: string, pages: readonly Page[]): readonly string[] {
  const files = new Set<string>();
  for (const { source, tokens } of pages)
    for (const [token, attribute] of referencesIn(tokens)) {
      const target = targetOf(source, String(token.attrGet(attribute)));
      if (target === null || pages.some((page) => page.source === target)) continue;
      if (!existsSync(join(root, target)))
        throw new Error(`${source} links to ${target}, which does not exist`);
      files.add(target);
    }
  return [...files];
}
