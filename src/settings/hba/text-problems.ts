/** Which texts cannot be shared rules, whatever a server would say. Pure. */
import { parseRuleLines } from './rules.js';

export const maxRuleBytes = 256 * 1024;
export const tooLarge = `the rules are larger than ${maxRuleBytes / 1024} kB; use networks and groups (+ROLE) to shorten them`;

const maxRules = 2000;

/** For rules that the user gives now. Those that are stored already stay valid. */
export function givenTextProblems(text: string): readonly string[] {
  if (Buffer.byteLength(text) > maxRuleBytes) return [tooLarge];
  const lines = parseRuleLines(text);
  if (lines.length > maxRules)
    return [
      `there are ${lines.length} rules, and the limit is ${maxRules}; use networks and groups (+ROLE) to shorten them`,
    ];
  const odd = lines.find(({ fields }) =>
    fields.flat().some(({ text: word, isQuoted }) => !isQuoted && /^[^=]*(?! )[\p{Zs}\u200b]/u.test(word)),
  );
  return odd === undefined
    ? []
    : [
        `line ${odd.number} has a no-break or other special space; write an ordinary space, or double quotes around a name that has one`,
      ];
}

export function textProblems(text: string): readonly string[] {
  if (Buffer.byteLength(text) > maxRuleBytes) return [tooLarge];
  const control = text.split(/\r?\n/).findIndex((line) => /(?!\t)\p{Cc}/u.test(line));
  if (control >= 0)
    return [`line ${control + 1} has a control character; save the file as plain UTF-8 text with LF or CRLF`];
  // Another file could differ between the nodes, and could change without a check.
  return parseRuleLines(text).flatMap(({ number, fields }) => {
    if (/^include(_dir|_if_exists)?$/.test(fields[0]?.[0]?.text ?? ''))
      return [`line ${number} includes a file, which the nodes do not share; put its rules into this one`];
    const list = fields.flat().find((token) => !token.isQuoted && /^@./.test(token.text));
    return list === undefined
      ? []
      : [`line ${number} reads ${list.text}, which the nodes do not share; list the names, or use +ROLE`];
  });
}
