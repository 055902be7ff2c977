/** The value of `--timeout`, in milliseconds. */
import { parseDuration } from '../text/duration.js';
import { CommandFailure, exitCodes } from './exit-codes.js';

export function timeoutOf(options: { readonly timeout: string }): number {
  const parsed = parseDuration(options.timeout);
  if (parsed.kind === 'problem') throw new CommandFailure(exitCodes.usage, `--timeout: ${parsed.message}`);
  return parsed.ms;
}
