/** The value of `--timeout`, in milliseconds. */

import { parseDuration } from '../text/duration.js';
import { wrongUsage } from './exit-codes.js';

export function parseTimeout(options: { readonly timeout: string }): number {
  const parsed = parseDuration(options.timeout);
  if (parsed.kind === 'problem') throw wrongUsage(`--timeout: ${parsed.message}`);
  return parsed.ms;
}
