/** Parses YAML as PyYAML does, which Patroni uses. Pure. */
import { parse, type Tags, YAMLError } from 'yaml';

/** PyYAML takes these for text: y and n, and an exponent without a dot or a sign, as in e1. */
const plainText = /^([yYnN]|[-+]?[\d_]*[eE][-+]?\d+|[-+]?[\d_]*\.[\d_]*[eE]\d+|\.|0\d*[89]\d*)$/;

const customTags = (tags: Tags): Tags => [
  { tag: '!text', default: true, test: plainText, resolve: (text: string) => text },
  ...tags,
];

const maxIndentedLines = 200;

/** PyYAML ignores the indentation inside brackets, so a line that fails for it is indented. */
export function parseAsPyYaml(text: string): unknown {
  const lines = text.split('\n');
  let first: unknown;
  for (let tries = 0; tries < maxIndentedLines; tries++) {
    try {
      // In YAML 1.1, yes and on are true. The last of two equal keys wins.
      return parse(lines.join('\n'), { version: '1.1', uniqueKeys: false, logLevel: 'error', customTags });
    } catch (error) {
      first ??= error;
      const line =
        error instanceof YAMLError && error.message.startsWith('Flow') ? (error.linePos?.[0].line ?? 0) : 0;
      if (!lines[line - 1]?.trim()) break;
      lines[line - 1] = ' '.repeat(40) + lines[line - 1];
    }
  }
  throw first;
}
