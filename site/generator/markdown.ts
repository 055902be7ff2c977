/** Renders the manual's Markdown with the anchors that GitHub gives it, so that one link works in both places. */
import { slug } from 'github-slugger';
import MarkdownIt, { type Token } from 'markdown-it';
import anchor from 'markdown-it-anchor';
import { linkFrom, sitePathOf, targetOf } from './paths.ts';

export const markdown = new MarkdownIt({ html: true }).use(anchor, {
  slugify: slug,
  tabIndex: false,
  permalink: anchor.permalink.headerLink({ safariReaderFix: false }),
});

export const escapeHtml = (text: string): string => markdown.utils.escapeHtml(text);

/** The text of a token, without its markup. */
export function textOf(token: Token): string {
  if (token.children !== null) return token.children.map(textOf).join('');
  if (token.type === 'softbreak') return ' ';
  return token.type.startsWith('html') ? '' : token.content;
}

/** The links and images among these tokens, each with the attribute that has its address. */
export function referencesIn(tokens: readonly Token[]): readonly (readonly [Token, string])[] {
  return tokens
    .flatMap(({ children }) => children ?? [])
    .filter(({ type }) => type === 'link_open' || type === 'image')
    .map((token) => [token, token.type === 'image' ? 'src' : 'href']);
}

markdown.core.ruler.push('site-links', ({ tokens, env }) => {
  const { source } = env as { readonly source?: string };
  if (source === undefined) return;
  for (const [token, attribute] of referencesIn(tokens)) {
    const link = String(token.attrGet(attribute));
    const target = targetOf(source, link);
    if (target !== null)
      token.attrSet(attribute, linkFrom(source, sitePathOf(target)) + link.replace(/^[^#]*/, ''));
  }
});

// A search for a setting or a code leads to its row.
markdown.core.ruler.push('row-anchors', ({ tokens }) => {
  let rows = 0;
  for (const [index, token] of tokens.entries())
    if (token.type === 'tr_open' && tokens[index + 1]?.type === 'td_open')
      token.attrSet('id', `row-${++rows}`);
});

const { rules } = markdown.renderer;
// The manual indents commands, and puts their output into fences.
rules['code_block'] = (tokens, index) => {
  const text = escapeHtml(tokens[index]?.content ?? '').replace(
    /^(#|--) .*$/gm,
    '<span class="comment">$&</span>',
  );
  return `<div class="command"><pre><code>${text}</code></pre></div>\n`;
};
rules['table_open'] = () => '<div class="table"><table>\n';
rules['table_close'] = () => '</table></div>\n';
rules['text'] = (tokens, index) =>
  escapeHtml(tokens[index]?.content ?? '').replace(/^\[ \] /, '<input type="checkbox" aria-label="done"> ');
