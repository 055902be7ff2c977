/** Hides the passwords in lines of pg_hba.conf, wherever a line is printed or logged. Pure. */
import { splitLogicalLines, withoutContinuations } from '../../text/authentication-lines.js';

export const mask = '********';

const secretOption = /(ldapbindpasswd|radiussecrets)=.*/is;
/** A comment is searched too, because it may be a rule that was switched off. */
const word = /(?:"[^"\r\n]*"?|[^\s"])+/g;

function maskedLine(line: string): string {
  const joined = withoutContinuations(line);
  const masked = joined.replace(word, (given) => {
    const bare = given.replaceAll('"', '');
    return secretOption.test(bare) ? bare.replace(secretOption, `$1=${mask}`) : given;
  });
  return masked === joined ? line : masked;
}

/** Lines without a password stay as they are, byte for byte. */
export function maskRules(text: string): string {
  return splitLogicalLines(text).map(maskedLine).join('');
}

/** PostgreSQL quotes the word that it cannot read. That may be a password, or the part of one after a blank. */
export function maskRuleError(error: string): string {
  return error
    .replace(secretOption, `$1=${mask}`)
    .replace(
      /(name=value format:|RADIUS secret list|authentication option name:(?= "[^"]*[^a-z_"])) .*/s,
      `$1 ${mask}`,
    );
}

export interface Unmasked {
  readonly text: string;
  /** The numbers of the lines that have the mask, but match no single stored line. */
  readonly unknown: readonly number[];
}

/** Gives the masked lines of `text` their passwords from `stored`, so that printed rules can be given back. */
export function unmaskRules(text: string, stored: string): Unmasked {
  const keyOf = (line: string): string => line.trim().split(/\s+/).join(' ');
  const originals = splitLogicalLines(stored).filter((line) => maskedLine(line) !== line);
  const unknown: number[] = [];
  let next = 1;
  const lines = splitLogicalLines(text).map((line) => {
    const number = next;
    next += line.split('\n').length - 1;
    if (!secretOption.exec(line)?.[0].includes(`=${mask}`)) return line;
    const same = originals.filter((one) => keyOf(maskedLine(one)) === keyOf(line));
    const [original] = same;
    if (original !== undefined && new Set(same.map(keyOf)).size === 1)
      return original.replace(/\r*\n?$/, /\r*\n$/.exec(line)?.[0] ?? '');
    if (!/^\s*#/.test(line)) unknown.push(number);
    return line;
  });
  return { text: lines.join(''), unknown };
}
