/** What `init` prints at its end: how the other hosts join. */

import { shellWord } from '../../terminal/command-advice.js';
import { print, printStderr } from '../../terminal/output.js';
import type { JoinCommands } from './join-commands.js';
import type { InitOptions, PreparedInit } from './preparation.js';

export function report(
  { server }: Pick<PreparedInit, 'server'>,
  options: InitOptions,
  commands: JoinCommands,
): void {
  printStderr(`\n${options.name} is the master.`);
  if (server.services === null)
    printStderr(
      `Start its worker, and keep it running: pgkeeper worker -D ${shellWord(server.dataDirectory)}`,
    );
  const hasOldNames = commands.ofOldNodes.length > 0;
  const names = hasOldNames
    ? ' Run the line with the name of that host. --force moves a stopped node aside, and refuses one that runs.'
    : ' Give each host its own --name.';
  printStderr(
    `On each other host, fetch the password file, and then join.${options.replacesPatroni === undefined ? names : ''}`,
  );
  printStderr(commands.copy);
  if (options.json === true) printStderr(commands.join);
  else print(commands.join);
  // Scripts expect one line on stdout.
  for (const line of commands.ofOldNodes.slice(1)) printStderr(line);
  if (options.zone !== undefined && !commands.join.includes(' --zone '))
    printStderr("Add --zone with that host's zone.");
  if (options.replicationHost !== undefined)
    printStderr("Add --replication-host with that host's own address.");
}
