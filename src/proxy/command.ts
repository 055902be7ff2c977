/** Declares `pgkeeper proxy-config`: its options. See program.ts. */

import { type Command, Option } from 'commander';
import { addConnectionOptions } from '../cluster/connection/connection-flags.js';
import { collectOption } from '../terminal/collect-option.js';
import type { Finish } from '../terminal/exit-codes.js';

export function addProxyConfig(program: Command, finish: Finish): void {
  const command = program
    .command('proxy-config')
    .summary('Set up HAProxy and PgBouncer for clients')
    .description(
      'Write a haproxy.cfg for this cluster, and with --pooler the files of a PgBouncer in front of it. ' +
        'With --install, run them as services on this host. Without it, print how to start them, and which changes the cluster still needs. ' +
        'Your options are saved in the directory, so you need not repeat them.',
    );
  addConnectionOptions(command)
    .addOption(
      new Option('--install', 'install the files, start and test the services; includes --apply').conflicts([
        'removePool',
        'renewPools',
      ]),
    )
    .option('--restart', 'with --install: restart a program if needed, even if it has clients')
    .option('--dry-run', 'with --install: make the checks, show the plan, and change nothing')
    .option('--out <directory>', 'the directory for the files (with --install: /etc/pgkeeper-proxy)')
    .option(
      '--bind <address>',
      "address to listen on, or * for all; --install uses the node's address",
      '127.0.0.1',
    )
    .option('--write-port <port>', 'port that leads to the master', '5000')
    .option('--read-port <port>', 'port that leads to the standbys', '5001')
    .option(
      '--check-interval <duration>',
      'time between health checks; allow at least two round trips from the proxy to a node',
      '100ms',
    )
    .option(
      '--tcp-timeout <duration>',
      'end the sessions on a host that has not answered for this long (default: 15s, or the failover timeout)',
    )
    .option('--max-lag <size>', 'send no new reads to a standby that lags by more than this; off = no limit')
    .addOption(
      new Option(
        '--balance <method>',
        'how the read port chooses a standby; cancelling a query works only with source',
      ).choices(['leastconn', 'source']),
    )
    .option('--replicas', 'also send reads to the read replicas, except delayed ones')
    .option('--no-replicas', 'send no reads to the read replicas')
    .option(
      '--dns',
      'let HAProxy follow DNS changes of all host names (default: depends on how they resolve here)',
    )
    .option('--no-dns', 'let HAProxy look up host names only when it starts')
    .option('--haproxy <SECTION:LINE>', 'a line for haproxy.cfg; may be repeated', collectOption)
    .option('--set <NAME=VALUE>', 'setting of PgBouncer; may be repeated', collectOption)
    .option(
      '--unset <name>',
      'remove a setting that --set has added, or a line that --haproxy has added',
      collectOption,
    )
    .option('--pooler', 'add a PgBouncer, whose clients get no error in a switchover')
    .option('--no-pooler', 'stop writing the files of PgBouncer')
    .option('--pool-port <port>', 'the port of PgBouncer', '6432')
    .option(
      '--tls-cert <file>',
      "the pool's certificate, if the servers have TLS (default: from the cluster's CA)",
    )
    .option('--tls-key <file>', 'the key of that certificate')
    .option('--apply', 'make the changes that the cluster needs, and register the pool once it runs')
    .addOption(
      new Option(
        '--remove-pool <host:port>',
        'unregister this pool, so that switchovers no longer pause it; writes no files',
      ).conflicts(['out', 'pooler']),
    )
    .addOption(
      new Option(
        '--renew-pools',
        'make all pools open new server connections, for example after you have changed the default of TimeZone',
      ).conflicts(['out', 'removePool']),
    )
    .option('--timeout <duration>', 'how long to wait for the workers in each step', '30s')
    .option('--json', 'print JSON')
    .action(async (options) => {
      const { runProxyConfig } = await import('./config/proxy-config.js');
      finish(await runProxyConfig(options, (name) => command.getOptionValueSource(name) === 'cli'));
    });
  // An internal command, which the worker of managed proxies starts.
  program.command('update-proxies', { hidden: true }).action(async () => {
    finish(await (await import('./config/managed/update.js')).runUpdateProxies());
  });
}
