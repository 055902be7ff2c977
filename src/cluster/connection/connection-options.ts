/**
 * Turns psql's connection flags into a conninfo. As in psql, -d may be a conninfo or URI, whose keywords
 * override the flags. Connecting is left to session.ts, so that --help does not load the driver.
 */
import { isatty } from 'node:tty';
import type { Command } from 'commander';
import {
  conninfoProblem,
  isUri,
  keywordOf,
  parseConninfo,
  withKeywords,
} from '../../core/formats/conninfo.js';
import { typedConninfo, withoutService } from '../../postgres/client/connection-parameters.js';
import { CommandFailure, exitCodes } from '../../terminal/exit-codes.js';

export { conninfoProblem };

export interface ConnectionOptions {
  readonly host?: string;
  readonly port?: string;
  readonly username?: string;
  readonly dbname?: string;
}

export function addConnectionOptions(command: Command): Command {
  return command
    .optionsGroup('Connection options:')
    .option('-h, --host <host>', 'server host or socket directory (PGHOST)')
    .option('-p, --port <port>', 'server port (PGPORT)')
    .option('-U, --username <user>', 'role to connect as (PGUSER)')
    .option('-d, --dbname <database>', 'database name, or a conninfo string or URI (PGDATABASE)')
    .option('-W, --password', 'prompt for the password before connecting (PGPASSWORD)')
    .option('-w, --no-password', 'never prompt for a password')
    .optionsGroup('Options:')
    .hook('preAction', async (self) => {
      const { password } = self.opts<{ password?: boolean }>();
      if (password !== true && mayBecomeOwner(self)) {
        const { becomeOwnerIfNeeded } = await import('./root-login.js');
        await becomeOwnerIfNeeded(self);
      }
      // A script without a terminal must fail instead of waiting for input. So must a daemon.
      const mayPrompt = (isatty(0) || isatty(2)) && self.name() !== 'worker';
      if (!(password ?? mayPrompt)) return;
      const { askForPassword } = await import('./ask-password.js');
      await askForPassword(self, password === true);
    });
}

/** `worker` and `rejoin` act on a data directory as root. A settings file may be readable only by root. */
function mayBecomeOwner(command: Command): boolean {
  const isRoot = process.getuid?.() === 0;
  return isRoot && !['worker', 'rejoin'].includes(command.name()) && command.opts()['config'] === undefined;
}

/** Returns '' if no flag was given, which means libpq's defaults. */
export function conninfoOf(options: ConnectionOptions): string {
  return typedConninfo(joined(options));
}

function joined(options: ConnectionOptions): string {
  const { host, port, username, dbname } = options;
  const flags = Object.entries({ host, port, user: username }).filter(([, value]) => value !== undefined);
  const isString = dbname !== undefined && (isUri(dbname) || dbname.includes('='));
  if (!isString) {
    const all = dbname === undefined ? flags : [...flags, ['dbname', dbname] as const];
    return withKeywords('', Object.fromEntries(all) as Record<string, string>);
  }
  const parsed = parseConninfo(dbname);
  if (parsed.kind === 'problem')
    throw new CommandFailure(exitCodes.usage, `-d: ${conninfoProblem(dbname, parsed)}`);
  return withKeywords(
    dbname,
    Object.fromEntries(flags.filter(([keyword]) => !parsed.keywords.has(keyword))) as Record<string, string>,
  );
}

/**
 * Makes a conninfo usable by a server or worker, which sees neither this command's environment nor its
 * service file. Expands the service, and adds PGPASSWORD if the conninfo has no password.
 */
export function withOwnPassword(conninfo: string): string {
  const { PGPASSWORD: password } = process.env;
  const whole = withoutService(conninfo);
  return !password || keywordOf(whole, 'password') !== undefined ? whole : withKeywords(whole, { password });
}

/** The options of a command that changes the voters. */
export function addWaitOptions(command: Command, timeout = '10s'): Command {
  return addConnectionOptions(command)
    .option('--no-wait', "do not wait for the master's worker to apply the change")
    .option('--timeout <duration>', 'how long to wait', timeout)
    .option('--json', 'print JSON');
}
