/** Parses the command line, runs one command and turns its outcome into an exit code. See pgkeeper.ts. */
import { CommanderError } from 'commander';
import { maskConninfo } from '../core/formats/conninfo.js';
import { ConninfoError } from '../postgres/client/failure.js';
import { CommandFailure, type ExitCode, exitCodes } from '../terminal/exit-codes.js';
import { say, untilRead } from '../terminal/output.js';
import { helpNewcomer } from './help.js';
import { createProgram } from './program.js';

/** Prints the error on stderr and returns the exit code for it. */
function report(error: unknown): ExitCode {
  if (error instanceof CommanderError) {
    const isHelp = error.exitCode === 0;
    return isHelp ? exitCodes.done : exitCodes.usage;
  }
  if (error instanceof CommandFailure) {
    say(`pgkeeper: ${maskConninfo(error.message)}`);
    for (const hint of error.hints) say(`  ${maskConninfo(hint)}`);
    // `pgkeeper run` starts `join` with a channel for this.
    if (error.failureCode !== null && process.connected) process.send?.(error.failureCode);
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
  const program = createProgram((code) => {
    exitCode = code;
  });
  helpNewcomer(program, process.argv.slice(2));
  await program.parseAsync();
} catch (error) {
  exitCode = report(error);
}
process.exitCode = exitCode;
await untilRead();
// A socket that is slow to close must not keep the process alive.
setTimeout(() => process.exit(exitCode), 200).unref();
