/** Runs the guard without the parser of the command line, which would stay in its memory. See pgkeeper.ts. */

import { setFlagsFromString } from 'node:v8';
import { type GuardCommandOptions, runGuardCommand } from '../daemon/guard.js';
import { exitCodes } from '../terminal/exit-codes.js';
import { printStderr, untilRead } from '../terminal/output.js';
import { maskedMessageOf } from '../text/error-text.js';

export async function guardMain(options: GuardCommandOptions): Promise<void> {
  // The guard computes next to nothing, and the optimizing compiler would take 4 MB.
  setFlagsFromString('--no-opt');
  process.exitCode = await runGuardCommand(options).catch((error: unknown) => {
    printStderr(`pgkeeper: ${maskedMessageOf(error)}`);
    return exitCodes.failed;
  });
  await untilRead();
  // A test write that waits for a disk must not keep the process alive.
  setTimeout(() => process.exit(), 200).unref();
}
