/** Declares `pgkeeper connect`: its options. */
import { type Command, Option } from 'commander';
import type { Finish } from '../../terminal/exit-codes.js';

export function addConnect(program: Command, finish: Finish): void {
  program
    .command('connect')
    .summary("Give an application's host one address of the cluster")
    .description(
      "Run this on an application's host. 127.0.0.1:5000 then leads to the master, port 6432 to a connection pool, and port 5001 to a standby. " +
        'The command runs HAProxy, and follows added and removed nodes by itself.',
    )
    .argument(
      '<hosts>',
      'addresses of one or more nodes, with commas; HOST:PORT if the HTTP port is not 8008',
    )
    .option('--install', 'run as a systemd service, instead of in the foreground')
    .option('--token-file <file>', "file with the cluster's read-only token (default: ask for the token)")
    .option('--bind <address>', 'address to listen on, or * for all', '127.0.0.1')
    .option('--write-port <port>', 'port that leads to the master', '5000')
    .option('--read-port <port>', 'port that leads to the standbys', '5001')
    .option('--pool-port <port>', 'port that leads to the pools', '6432')
    .option(
      '--check-interval <duration>',
      'time between health checks; allow at least two round trips to a node',
      '200ms',
    )
    .addOption(
      new Option(
        '--state-directory <directory>',
        'where to save the list of nodes (default: ~/.local/state/pgkeeper)',
      ).conflicts('install'),
    )
    .option('--json', 'print JSON')
    .action(async (hosts: string, options) => {
      const request = (await import('./options.js')).connectRequestOf(hosts, options);
      if (options.install === true) finish(await (await import('./install.js')).install(request));
      else finish(await (await import('./serve.js')).serve(request));
    });
}
