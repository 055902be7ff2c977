/** Declares `pgkeeper set` and `pgkeeper hba`: their arguments and options. See program.ts. */

import type { Command } from 'commander';
import { addConnectionOptions } from '../cluster/connection/connection-flags.js';
import type { Finish } from '../terminal/exit-codes.js';

export function addSet(program: Command, finish: Finish): void {
  const set = program
    .command('set')
    .summary('Change a setting on every node')
    .description(
      'Change settings of PostgreSQL or pgkeeper (pg_keeper.NAME) on every node. Each node checks the ' +
        'change first. Without arguments, list what is set. Run it on any node.',
    )
    .argument('[name=value...]', 'the new values; all of them are set, or none');
  addConnectionOptions(set)
    .option(
      '--reset <name>',
      "go back to the value in each server's postgresql.conf; may be repeated",
      (name: string, names: readonly string[] = []) => [...names, name],
    )
    .option('--timeout <duration>', 'how long to wait for the workers in each step', '30s')
    .option('--json', 'print JSON')
    .action(async (assignments: string[], options) => {
      const { runSet } = await import('./commands/set/set.js');
      finish(await runSet(assignments, options));
    });
  addHba(program, finish);
}

function addHba(program: Command, finish: Finish): void {
  const hba = program
    .command('hba')
    .summary('Show or replace the pg_hba.conf rules of every node')
    .description(
      "Show the lines of pg_hba.conf that all nodes share, or replace them. They come before each node's " +
        'own lines, and the first match wins. Each node checks new rules first. Run it on any node.',
    );
  addConnectionOptions(hba)
    .option('--file <file>', 'the new rules; - is the standard input, and an empty file removes them')
    .option('--dry-run', 'only let the nodes check the file')
    .option('--timeout <duration>', 'how long to wait for the workers in each step', '30s')
    .option('--json', 'print JSON')
    .action(async (options) => {
      const { runHba } = await import('./commands/hba/hba.js');
      finish(await runHba(options));
    });
}
