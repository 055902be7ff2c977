/** What `pgkeeper help` prints for a reason code. */
import type { Code } from './codes.js';
import { manualLines, paragraph, timeNote } from './topic-layout.js';

const link = /\[([^\]]+)\]\(([^)]+)\)/g;

function withoutMarkdown(text: string): string {
  return text
    .replace(/\b(see) \[[^\]]+\]\([^)]+\)/gi, '$1 the manual')
    .replace(link, '$1')
    .replaceAll('`', '"');
}

export function codeHelp({ name, kind, meaning, advice }: Code): string {
  const message = meaning.replace(/\{\w+Ms\}/g, 'N').replace(/\{(\w+)\}/g, '<$1>');
  const whole = `${meaning} ${advice ?? ''}`;
  return [
    `${name}: ${kind}`,
    paragraph(withoutMarkdown(message)),
    '',
    'What to do:',
    paragraph(withoutMarkdown(advice ?? 'Nothing.')),
    ...timeNote(whole),
    ...manualLines([...whole.matchAll(link)].map(([, , page = '']) => page)),
  ].join('\n');
}
