/**
 * Prompts for a password as psql does: always with -W, and otherwise if the server asks for one that no other
 * source supplies. A trial connection finds that out before the command starts, so no command runs twice.
 */

import type { Command } from 'commander';
import { parseTarget, withClient } from '../../postgres/client/connect.js';
import { NoPasswordError } from '../../postgres/client/failure.js';
import { loadSettings } from '../../settings/load.js';
import { promptForPassword } from '../../terminal/password-prompt.js';
import { conninfoOf, givenConninfo } from './connection-options.js';
import { splitHosts } from './session.js';
import { loadRequestOf } from './settings-options.js';

/** Short, because the command waits again for a server that does not answer. */
export const loginTestTimeoutMs = 2000;

export async function askForPassword(command: Command, isForced: boolean): Promise<void> {
  const prompt = isForced ? 'Password: ' : await promptIfNeeded(command);
  if (prompt === null) return;
  const password = await promptForPassword(prompt);
  // PGPASSWORD also applies to the sessions to other nodes, and a password in -d still wins.
  if (password !== '') process.env['PGPASSWORD'] = password;
}

async function promptIfNeeded(command: Command): Promise<string | null> {
  if (process.env['PGPASSWORD']) return null;
  const hosts = splitHosts(await firstConninfo(command));
  const lacking = await Promise.all(hosts.map(lacksPassword));
  const host = hosts[lacking.indexOf(true)];
  return host === undefined ? null : `Password for user ${parseTarget(host).user}: `;
}

/** A command that reads the settings may find its server through them, or through the data directory. */
export async function firstConninfo(command: Command): Promise<string> {
  const conninfo = conninfoOf(command.opts());
  if (givenConninfo(command.opts()) !== '' || !command.options.some(({ long }) => long === '--config'))
    return conninfo;
  return (await loadSettings({ ...loadRequestOf(command.opts()), timeoutMs: loginTestTimeoutMs }))
    .ownConninfo;
}

/** Any other failure is left for the command to report. */
function lacksPassword(conninfo: string): Promise<boolean> {
  const options = { applicationName: 'pgkeeper', connectTimeoutMs: loginTestTimeoutMs };
  return withClient(conninfo, options, async () => false).catch(
    (error: unknown) =>
      error instanceof Error && [error, error.cause].some((one) => one instanceof NoPasswordError),
  );
}
