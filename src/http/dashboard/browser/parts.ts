/** Small pieces that several sections use. */
import type { Level } from '../data.js';
import { type Content, h, type View } from './dom.js';

/** Each level has its own shape, so that colour is never the only sign. */
const shapes: Readonly<Record<Level, { readonly outline: string; readonly mark: string }>> = {
  ok: { outline: 'M10 1a9 9 0 1 0 0 18a9 9 0 0 0 0-18z', mark: 'M6 10.3l2.8 2.8l5.2-5.8' },
  warning: { outline: 'M10 1l9.6 17.5h-19.2z', mark: 'M10 7.5v4.5M10 15.3v.1' },
  problem: { outline: 'M6 1h8l5 5v8l-5 5h-8l-5-5v-8z', mark: 'M7 7l6 6M13 7l-6 6' },
};

export function icon(level: Level): View {
  const { outline, mark } = shapes[level];
  return h(
    `svg.icon.${level}`,
    { viewBox: '0 0 20 20', role: 'img', 'aria-label': level },
    h('path.outline', { d: outline }),
    h('path.mark', { d: mark }),
  );
}

export function panel(id: string, title: string, aside: Content, ...content: readonly Content[]): View {
  return h(
    'section.panel',
    { key: id, id, 'aria-labelledby': `${id}-title` },
    h('div.panel-head', {}, h('h2', { id: `${id}-title` }, title), aside),
    content,
  );
}

export function note(text: string | null): Content {
  return text !== null && h('p.note', {}, text);
}
