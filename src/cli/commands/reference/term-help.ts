/** What `pgkeeper help` prints for a term of the glossary. */
import type { Term } from '../../../text/glossary.js';
import { linkedPages, manualLines, paragraph, withoutMarkdown } from './topic-layout.js';

export function termHelp({ name, meaning }: Term): string {
  return [`${name}: term`, paragraph(withoutMarkdown(meaning)), ...manualLines(linkedPages(meaning))].join(
    '\n',
  );
}
