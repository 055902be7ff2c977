/** Types for the programs under test/ that `npm run` starts. They import this module as "#arguments". */
import type { ParseArgsConfig, parseArgs } from 'node:util';

interface Usage {
  readonly usage: string;
  readonly numbers?: readonly string[];
  readonly positionals?: number;
}

export function readArguments<Config extends Pick<ParseArgsConfig, 'args' | 'options'>>(
  config: Config & Usage,
): ReturnType<typeof parseArgs<Config & { allowPositionals: true }>>;

export function wrongUsage(message: string, usage: string): never;
