/** The password in the conninfo that `add-witness` or `add-node` registers. Every user can read a command line. */
import { isatty } from 'node:tty';
import { keywordOf, withKeywords } from '../../../core/formats/conninfo.js';
import { CommandFailure, exitCodes } from '../../../terminal/exit-codes.js';
import { askPassword, passwordInFile } from '../../../terminal/given-password.js';

export interface PasswordOptions {
  readonly passwordFile?: string;
  /** false with -w. */
  readonly password?: boolean;
}

export function withPasswordOfFile(conninfo: string, { passwordFile }: PasswordOptions): string {
  if (passwordFile === undefined) return conninfo;
  if (keywordOf(conninfo, 'password') !== undefined)
    throw new CommandFailure(
      exitCodes.usage,
      'the conninfo has a password, and --password-file gives another',
      ['Take the password out of the conninfo.'],
    );
  return withKeywords(conninfo, { password: passwordInFile(passwordFile) });
}

/** Asks for the password only on a terminal, and only after the new server has demanded one. */
export async function registerWithPrompt(
  name: string,
  conninfo: string,
  options: PasswordOptions,
  register: (conninfo: string) => Promise<unknown>,
): Promise<void> {
  try {
    await register(conninfo);
  } catch (error) {
    // libpq does not translate its sentence, and the other one is the registry's.
    const isMissing =
      error instanceof CommandFailure && /fe_sendauth: no password|dblink asks a role/.test(error.message);
    if (!isMissing || ['password', 'passfile'].some((keyword) => keywordOf(conninfo, keyword))) throw error;
    if (options.password === false || !isatty(0))
      throw new CommandFailure(error.exitCode, error.message, [
        ...error.hints,
        'Give the password with --password-file, or run this on a terminal, which prompts for it.',
      ]);
    const user = keywordOf(conninfo, 'user');
    const password = await askPassword(user === undefined ? name : `user ${user} on ${name}`);
    await register(withKeywords(conninfo, { password }));
  }
}
