/** The password in the conninfo that `add-witness` or `add-node` registers. Every user can read a command line. */

import { isatty } from 'node:tty';
import type pg from 'pg';
import { keywordOf, withKeywords } from '../../../core/formats/conninfo.js';
import { queryWithTimeout } from '../../../postgres/client/connect.js';
import { CommandFailure, exitCodes, wrongUsage } from '../../../terminal/exit-codes.js';
import { askPassword, passwordInFile } from '../../../terminal/given-password.js';

export interface PasswordOptions {
  readonly passwordFile?: string;
  /** false with -w. */
  readonly password?: boolean;
}

export function withPasswordOfFile(conninfo: string, { passwordFile }: PasswordOptions): string {
  if (passwordFile === undefined) return conninfo;
  if (keywordOf(conninfo, 'password') !== undefined)
    throw wrongUsage('the conninfo has a password, and --password-file gives another', [
      'Take the password out of the conninfo.',
    ]);
  return withKeywords(conninfo, { password: passwordInFile(passwordFile) });
}

/** Asks for the password only on a terminal, and only after the new server has demanded one. */
export async function registerWithPrompt(
  client: pg.Client,
  name: string,
  conninfo: string,
  options: PasswordOptions,
  register: (conninfo: string) => Promise<unknown>,
): Promise<void> {
  try {
    await register(conninfo);
  } catch (error) {
    const hasPassword = ['password', 'passfile'].some((keyword) => keywordOf(conninfo, keyword));
    if (hasPassword || !(error instanceof CommandFailure) || error.exitCode !== exitCodes.cannotConnect)
      throw error;
    // libpq has no code for this, and does not translate its sentence.
    if (!error.message.includes('fe_sendauth: no password') && !(await dblinkNeedsPassword(client, conninfo)))
      throw error;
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

/** dblink demands a password of a role that is no superuser. It says so before it connects. */
function dblinkNeedsPassword(client: pg.Client, conninfo: string): Promise<boolean> {
  const sql = `select from pgkeeper.ask($1, 'select 1::text', 1000) answer where answer ->> 'cause' = 'needs-password'`;
  return queryWithTimeout(client, sql, [conninfo], 5000).then(
    ({ rows }) => rows.length > 0,
    () => false,
  );
}
