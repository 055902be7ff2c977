/** pgBackRest takes its passphrase as it stands, and a repository's passphrase can never change. Pure. */

export const passphraseVariable = 'PGBACKREST_REPO1_CIPHER_PASS';

export const isQuoted = (value: string): boolean => /^(["'“„‘]).*["'”“’]$/.test(value);
export const hasComment = (value: string): boolean => /\s[#;]/.test(value);

/** Why that is probably not the passphrase that the user keeps, or null. */
export function passphraseFault(passphrase = ''): string | null {
  const taken = 'which pgBackRest takes as part of the passphrase';
  const cause =
    (hasComment(passphrase) && `has a comment, ${taken}`) ||
    (isQuoted(passphrase) && `has quotes, ${taken}`) ||
    (/^\s|\s$/.test(passphrase) && `begins or ends with a space or a line break, ${taken}`) ||
    (/^(<?passphrase>?|\.\.\.)$/i.test(passphrase) && "is the manual's placeholder") ||
    (/^\$(\{\w+\}|\(.*\))$/.test(passphrase) && 'is written for a shell, and no shell reads it');
  return cause || null;
}

/** Why no repository may be created with these variables, or null. */
export function misreadVariable(variables: NodeJS.ProcessEnv): string | null {
  const fault = passphraseFault(variables[passphraseVariable]);
  return fault && `${passphraseVariable} ${fault}. Give only the passphrase, and start the node again`;
}
