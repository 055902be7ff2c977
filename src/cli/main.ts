/** Parses the command line, runs one command and turns its outcome into an exit code. See pgkeeper.ts. */
import { Command, CommanderError } from 'commander';
import { maskConninfo } from '../core/formats/conninfo.js';
import { ConninfoError } from '../postgres/failure.js';
import { addCommands } from './program.js';
import { CommandFailure, type ExitCode, exitCodes } from './terminal/exit-codes.js';
import { say, untilRead } from './terminal/output.js';
import { programVersion } from './terminal/version.js';

function programOf(finish: (code: ExitCode) => void): Command {
  const program = new Command('pgkeeper')
    .description('Automatic failover for PostgreSQL streaming replication')
    .version(programVersion(), '-V, --version', 'show the version')
    .helpOption('--help', 'show this help; -h is the host, as in psql')
    .helpCommand(false)
    .exitOverride()
    .showSuggestionAfterError()
    .showHelpAfterError('(pgkeeper COMMAND --help shows what there is)');
  addCommands(program, finish);
  addHelp(program);
  return program;
}

/** Replaces commander's help command, which does not report an unknown command as an error. */
function addHelp(program: Command): void {
  program
    .command('help')
    .description('show help of a command')
    .argument('[command]', 'its name')
    .action((name: string | undefined) => {
      const asked = name === undefined ? program : program.commands.find((one) => one.name() === name);
      if (asked === undefined)
        program.error(`error: unknown command '${name}'`, { code: 'commander.unknownCommand' });
      else asked.outputHelp();
    });
}

/** Prints the error on stderr and returns the exit code for it. */
function report(error: unknown): ExitCode {
  if (error instanceof CommanderError) {
    const isHelp = error.exitCode === 0;
    return isHelp ? exitCodes.done : exitCodes.usage;
  }
  if (error instanceof CommandFailure) {
    say(`pgkeeper: ${maskConninfo(error.message)}`);
    for (const hint of error.hints) say(`  ${maskConninfo(hint)}`);
    return error.exitCode;
  }
  const { PGKEEPER_DEBUG: debug } = process.env;
  const text = error instanceof Error ? ((debug ? error.stack : undefined) ?? error.message) : String(error);
  say(`pgkeeper: ${maskConninfo(text)}`);
  return error instanceof ConninfoError ? exitCodes.usage : exitCodes.failed;
}

/** A closed pipe, as in `pgkeeper events | head`, is not a failure. */
process.stdout.on('error', (error: NodeJS.ErrnoException) => {
  if (error.code === 'EPIPE') process.exit(exitCodes.done);
});

let exitCode: ExitCode = exitCodes.done;
try {
  await programOf((code) => {
    exitCode = code;
  }).parseAsync();
} catch (error) {
  exitCode = report(error);
}
process.exitCode = exitCode;
await untilRead();
// A socket that is slow to close must not keep the process alive.
setTimeout(() => process.exit(exitCode), 200).unref();
