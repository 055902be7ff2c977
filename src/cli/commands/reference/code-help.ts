/** What `pgkeeper help` prints for a reason code. */
import type { Code } from './codes.js';
import { linkedPages, manualLines, paragraph, timeNote, withoutMarkdown } from './topic-layout.js';

export function codeHelp({ name, kind, meaning, advice, message }: Code): string {
  const logged = message?.replace(/\{\w+Ms\}/g, 'N').replace(/\{(\w+)\}/g, '<$1>');
  return [
    `${name}: ${kind}`,
    paragraph(withoutMarkdown(meaning)),
    ...(logged === undefined ? [] : ['', 'In the log:', paragraph(logged), ...timeNote(logged)]),
    '',
    'What to do:',
    paragraph(withoutMarkdown(advice ?? 'Nothing.')),
    ...manualLines(linkedPages(`${meaning} ${advice ?? ''}`)),
  ].join('\n');
}
