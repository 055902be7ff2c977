/** Makes a text from another program safe to show in a terminal or a log. HTML still needs escaping. */
import { maskConninfo } from '../core/formats/conninfo.js';

const maxCharacters = 500;

/** The result has no passwords, line breaks, control characters or changes of direction. */
export function oneLine(text: string): string {
  const characters = [...maskConninfo(text.replace(/[\s\p{Cc}\p{Cf}]+/gu, ' ').trim())];
  return characters.slice(0, maxCharacters).join('') + (characters.length > maxCharacters ? '...' : '');
}
