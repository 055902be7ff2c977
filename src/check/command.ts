/** Declares `pgkeeper check`, and its twin for the workers. */
import type { Command } from 'commander';
import { addConnectionOptions } from '../cluster/connection/connection-flags.js';
import { addSettingsOptions, loadRequestOf } from '../cluster/connection/settings-options.js';
import type { Finish } from '../terminal/exit-codes.js';

export function addCheck(program: Command, finish: Finish): void {
  const command = program
    .command('check')
    .summary('Check the configuration and report problems')
    .description(
      'Check the prerequisites and settings of this server and the other nodes. The exit code is 1 if ' +
        'a problem puts failover at risk.',
    );
  addSettingsOptions(addConnectionOptions(command))
    .option('--verbose', 'also list the passed checks and the settings')
    .option('--json', 'print JSON')
    .action(async (options) => {
      const { runCheck } = await import('./check.js');
      finish(await runCheck(loadRequestOf(options), options));
    });
}

/** An internal command, which every worker starts. */
export function addCheckForWorker(program: Command, finish: Finish): void {
  program
    .command('check-for-worker', { hidden: true })
    .option('--cluster', 'also make the checks that concern all nodes')
    .action(async (options) => {
      const { runCheckForWorker } = await import('./for-worker.js');
      finish(await runCheckForWorker(options.cluster === true));
    });
}
