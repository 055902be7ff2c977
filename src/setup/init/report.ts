/** What `init` prints at its end: how the other hosts join. */

import { join } from 'node:path';
import { ownerFor } from '../../host/machine/owner.js';
import { storedPassword, workerRole } from '../../host/machine/password.js';
import { restartOwedText } from '../../host/node/gate-setting.js';
import { parseToken, tokenFileName } from '../../http/token.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { shellWord } from '../../terminal/command-advice.js';
import { print, printStderr } from '../../terminal/output.js';
import type { JoinCommands } from './join-commands.js';
import type { InitOptions, PreparedInit } from './preparation.js';

const generatedForm = /^[\w-]{32}$/;

export function report(
  { server, isGatePending }: Pick<PreparedInit, 'server'> & Partial<Pick<PreparedInit, 'isGatePending'>>,
  options: InitOptions,
  commands: JoinCommands,
): void {
  printStderr(`\n${options.name} is the master.`);
  if (server.services === null)
    printStderr(
      `Start its worker, and keep it running: pgkeeper worker -D ${shellWord(server.dataDirectory)}`,
    );
  // A script may run on a terminal too, as under ssh -t.
  const isScript = options.json === true || options.passwordFile !== undefined;
  if (process.stdout.isTTY && !isScript && options.replacesPatroni === undefined)
    reportToPerson(server.dataDirectory, options, commands);
  else reportToScript(options, commands);
  if (options.zone !== undefined && !commands.join.includes(' --zone '))
    printStderr("Add --zone with that host's zone.");
  if (options.replicationHost !== undefined)
    printStderr("Add --replication-host with that host's own address.");
  if (isGatePending === true) printStderr(restartOwedText);
}

function reportToPerson(dataDirectory: string, options: InitOptions, commands: JoinCommands): void {
  const password = storedPassword(ownerFor(dataDirectory), commands.passfile, workerRole) ?? '';
  // A repeated command finds the password of the first one, which the operator may have chosen.
  if (options.password !== true && generatedForm.test(password)) {
    print(`\nThe cluster's password, which pgkeeper password show prints again:\n\n  ${password}\n`);
  } else print("\npgkeeper password show prints the cluster's password.");
  if (commands.ofOldNodes.length > 0)
    print(
      'On each other host, run the line with its name, and paste the password. --force moves a stopped node aside:',
    );
  else {
    const name = commands.short.some((line) => line.includes(' --name ')) ? ' with its own --name' : '';
    print(`On each other host, run this${name}, and paste the password:`);
  }
  print(`\n${commands.short.map((line) => `  ${line}\n`).join('')}`);
  const token =
    options.pooler === true ? parseToken(readFileOrEmpty(join(dataDirectory, tokenFileName))) : null;
  if (token !== null)
    print(
      `The read-only token for pgkeeper connect, which pgkeeper uri --dashboard prints again:\n\n  ${token}\n`,
    );
}

function reportToScript(options: InitOptions, commands: JoinCommands): void {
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
}
