/** Declares `pgkeeper proxy-config`: its options. See program.ts. */

import { type Command, Option } from 'commander';
import type { Finish } from '../terminal/exit-codes.js';
import { addConnectionOptions } from './connection-flags.js';
import { collectOption } from './standby-commands.js';

export function addProxyConfig(program: Command, finish: Finish): void {
  const command = program
    .command('proxy-config')
    .summary('Set up HAProxy and PgBouncer for clients')
    .description(
      'Write a haproxy.cfg for this cluster, and with --pooler the files of a PgBouncer in front of it. ' +
        'With --install, run them as services on this host. Otherwise print how to start them, and what the cluster still needs. ' +
        'The directory remembers the options.',
    );
  addConnectionOptions(command)
    .addOption(
      new Option('--install', 'install the files, run the services, do --apply, and test them').conflicts([
        'removePool',
        'renewPools',
      ]),
    )
    .option('--restart', 'with --install: restart a program if needed, even if it has clients')
    .option('--dry-run', 'with --install: make the checks, show the plan, and change nothing')
    .option('--out <directory>', 'the directory for the files (with --install: /etc/pgkeeper-proxy)')
    .option(
      '--bind <address>',
      "the address of the ports, or * for all; --install takes the node's",
      '127.0.0.1',
    )
    .option('--write-port <port>', 'leads to the master', '5000')
    .option('--read-port <port>', 'leads to the standbys', '5001')
    .option('--check-interval <duration>', 'at least two round trips from the proxy to a node', '100ms')
    .option('--tcp-timeout <duration>', 'ends the sessions on a silent host (default: 15s, or T)')
    .option('--max-lag <size>', 'a standby further behind gets no new reads; or off')
    .addOption(
      new Option('--balance <method>', 'of the read port; a cancel needs source').choices([
        'leastconn',
        'source',
      ]),
    )
    .option('--replicas', 'the read port also leads to replicas without a delay')
    .option('--no-replicas', 'leave them out again')
    .option('--dns', 'HAProxy follows all host names in DNS (default: as they resolve here)')
    .option('--no-dns', 'it looks them up only at its start')
    .option('--haproxy <SECTION:LINE>', 'a line for haproxy.cfg; may be repeated', collectOption)
    .option('--set <NAME=VALUE>', 'setting of PgBouncer; may be repeated', collectOption)
    .option('--unset <name>', 'forget a setting of --set, or a line of --haproxy', collectOption)
    .option('--pooler', 'add a PgBouncer, whose clients get no error in a switchover')
    .option('--no-pooler', 'stop writing its files')
    .option('--pool-port <port>', 'the port of that PgBouncer', '6432')
    .option('--tls-cert <file>', "the pool's certificate, if the servers have TLS (default: self-signed)")
    .option('--tls-key <file>', 'the key of that certificate')
    .option('--apply', 'make the changes that the cluster needs, and register the pool once it runs')
    .addOption(
      new Option('--remove-pool <host:port>', 'stop pausing that pool, and write nothing').conflicts([
        'out',
        'pooler',
      ]),
    )
    .addOption(
      new Option('--renew-pools', "replace all pools' sessions, as after a migration").conflicts([
        'out',
        'removePool',
      ]),
    )
    .option('--timeout <duration>', 'how long to wait for the workers in each step', '30s')
    .option('--json', 'print JSON')
    .action(async (options) => {
      const { runProxyConfig } = await import('../setup/proxy/proxy-config.js');
      finish(await runProxyConfig(options, (name) => command.getOptionValueSource(name) === 'cli'));
    });
  // An internal command, which the worker of managed proxies starts.
  program.command('update-proxies', { hidden: true }).action(async () => {
    finish(await (await import('../setup/proxy/managed/update.js')).runUpdateProxies());
  });
}
