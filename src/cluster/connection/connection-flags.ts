/** Adds psql's connection flags to a command, with the login as the server's owner and the password prompt. */
import { isatty } from 'node:tty';
import type { Command } from 'commander';

/** `logsInItself` is for a step of the command that stays root, and takes no login from the flags. */
export function addConnectionOptions(command: Command, logsInItself?: () => boolean): Command {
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
      if (logsInItself?.() === true) return;
      const { password } = self.opts<{ password?: boolean }>();
      const { PGDATA } = process.env;
      if (password !== true && mayBecomeOwner(self)) {
        const { becomeOwnerIfNeeded } = await import('./root-login.js');
        await becomeOwnerIfNeeded(self);
      } else if (password !== true && PGDATA && process.getuid?.() !== 0 && self.name() !== 'worker') {
        const { useWorkersLoginIfNeeded } = await import('./root-login.js');
        await useWorkersLoginIfNeeded(self, PGDATA);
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

/** The options of a command that changes the voters. */
export function addWaitOptions(command: Command, timeout = '10s'): Command {
  return addConnectionOptions(command)
    .option('--no-wait', "do not wait for the master's worker to apply the change")
    .option('--timeout <duration>', 'how long to wait', timeout)
    .option('--json', 'print JSON');
}
