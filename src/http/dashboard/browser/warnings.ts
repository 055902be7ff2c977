/** The warnings, each with its remedy. Neighbours with the same remedy share it. */
import type { Warning } from '../data.js';
import { type Content, h } from './dom.js';
import { icon, panel } from './parts.js';

export function warnings(all: readonly Warning[]): Content {
  const items = all.map(({ text, remedy }, index) =>
    h(
      'li',
      // Ages and sizes in the text change at each poll.
      { key: text.replace(/\b[\d.]+\b/g, '') },
      icon('warning'),
      h(
        'div',
        {},
        h('p', {}, text),
        remedy !== all[index + 1]?.remedy && h('p.remedy', {}, h('b', {}, 'Fix: '), remedy),
      ),
    ),
  );
  return all.length > 0 && panel('warnings', `Warnings (${all.length})`, null, h('ul', {}, items));
}
