/**
 * Finds the reason codes, settings and terms that `pgkeeper help` explains. This is the entry of a separate bundle, because
 * a worker keeps the whole main bundle in memory.
 */
import leven from 'leven';
import { inFile } from '../../../settings/misspellings.js';
import { definitionOf, definitions } from '../../../settings/settings.js';
import { glossary } from '../../../text/glossary.js';
import { codeHelp } from './code-help.js';
import { allCodes as codes } from './codes.js';
import { gateHelp, settingHelp, settingList, settingMeanings } from './setting-help.js';
import { termHelp } from './term-help.js';
import { type Entry, entryLines, paragraph, withoutMarkdown } from './topic-layout.js';

const maxSuggestions = 8;

export const topicNames: readonly string[] = [
  // A shell completes single words, and a hyphen counts as a space.
  ...new Set([...codes, ...definitions, ...glossary].map(({ name }) => name.replaceAll(' ', '-'))),
  'gate',
  'settings',
];

/** Reduces every spelling to one: a flag, a variable, a name with a prefix or a value, and the log's [code]. */
function keyOf(word: string): string {
  return word
    .toLowerCase()
    .replace(/=.*/s, '')
    .trim()
    .replace(/^\[(.*)\]$/, '$1')
    .replace(/^(--|pg_?keeper[._])/, '')
    .replace(/[- ]/g, '_');
}

function termTexts(key: string): readonly string[] {
  return glossary
    .filter(({ name, aliases }) => [name, ...aliases].some((one) => keyOf(one) === key))
    .map(termHelp);
}

/** Null if the word is no code, setting or term. A term follows a code or setting of the same name. */
export function topicHelp(word: string): string | null {
  const key = keyOf(word);
  const definition = definitionOf(key);
  const texts = codes.filter(({ name }) => keyOf(name) === key).map(codeHelp);
  if (definition !== undefined) texts.push(settingHelp(definition));
  if (key === 'gate') texts.push(gateHelp());
  if (key === 'settings') texts.push(settingList());
  texts.push(...termTexts(key));
  return texts.length === 0 ? null : texts.join('\n\n');
}

/** What follows the help of a command if a setting, a code or a term has the same name. */
export function namesakeNote(command: string): string | null {
  const setting = definitionOf(keyOf(command))?.name;
  if (setting !== undefined) return `${setting} is also a setting: see "pgkeeper help ${inFile(setting)}".`;
  const code = codes.find(({ name }) => name === command);
  const notes =
    code === undefined
      ? []
      : [`${command} is also a ${code.kind}:\n${paragraph(withoutMarkdown(code.meaning))}`];
  return [...notes, ...termTexts(keyOf(command))].join('\n\n') || null;
}

/** The names that contain the word or differ by a few typing errors, the nearest first. */
export function nearestNames(word: string, commands: readonly string[]): readonly string[] {
  const key = keyOf(word);
  if (key.length < 3) return [];
  return [...new Set([...commands, ...topicNames])]
    .map((name) => ({ name, errors: leven(key, keyOf(name)) }))
    .filter(({ name, errors }) => errors <= Math.min(3, key.length / 3) || keyOf(name).includes(key))
    .sort((a, b) => a.errors - b.errors)
    .slice(0, maxSuggestions)
    .map(({ name }) => name);
}

/** Lists the commands, settings and codes whose name or description contains the word. */
export function mentionLines(
  word: string,
  commands: readonly (Entry & { readonly description: string })[],
): readonly string[] {
  const key = keyOf(word);
  if (key.length < 3) return [];
  const mentions = (entry: Entry & { readonly description?: string }): boolean =>
    [entry.name, entry.meaning, entry.description ?? ''].some((text) =>
      text.toLowerCase().replace(/[- ]/g, '_').includes(key),
    );
  const plainCodes = codes.map(({ name, meaning }) => ({ name, meaning: withoutMarkdown(meaning) }));
  return Object.entries({ Commands: commands, Settings: settingMeanings, Codes: plainCodes }).flatMap(
    ([kind, entries]) => {
      const found = entries.filter(mentions);
      return found.length === 0 ? [] : ['', `${kind} that mention "${word}":`, ...entryLines(found)];
    },
  );
}
