/** Finds the warnings in the output of a program that has succeeded, or in a server's log. */

const warning = /\b(?:warn|warning|error): .*(?:\n.*\b(?:detail|hint): .*)*/gi;
const maxWarnings = 20;

/** Each warning once, on one line, with its detail and hint. */
export function parseWarnings(output: string): readonly string[] {
  const onOneLine = (text: string): string =>
    text.replace(/\n.*?\b(?=(detail|hint): )/gi, ' ').replace(/\s+/g, ' ');
  const all = [...new Set((output.match(warning) ?? []).map(onOneLine))];
  const more = all.length - maxWarnings;
  return more > 0 ? [...all.slice(0, maxWarnings), `and ${more} more warnings`] : all;
}
