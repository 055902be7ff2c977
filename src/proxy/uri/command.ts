/** Declares `pgkeeper uri`: its options. */
import { type Command, Option } from 'commander';
import { addConnectionOptions } from '../../cluster/connection/connection-flags.js';
import type { Finish } from '../../terminal/exit-codes.js';

export function addUri(program: Command, finish: Finish): void {
  const command = program
    .command('uri')
    .summary("Print a connection URI for clients, or the dashboard's link")
    .description(
      'Print a connection URI for clients. It lists every node, so that a client always finds the ' +
        'master.',
    );
  addConnectionOptions(command)
    .option('--client-user <user>', 'role in the URI (default: the one that this command connects as)')
    .option(
      '--client-dbname <database>',
      'database in the URI (default: the one that this command connects to)',
    )
    .addOption(
      new Option(
        '--pools',
        'for libpq: list the PgBouncer pools instead of the nodes, and add timeouts that detect a lost host',
      ).conflicts(['reads', 'replicas', 'targetSessionAttrs']),
    )
    .addOption(
      new Option(
        '--ca',
        'print the certificate with which clients verify the pools, instead of a URI',
      ).conflicts(['pools', 'haproxy', 'reads', 'replicas', 'driver', 'jdbc', 'withPassword', 'dashboard']),
    )
    .addOption(
      new Option(
        '--haproxy [port]',
        "list HAProxy's write port on the pools' hosts, for sessions that cannot use a pool",
      )
        .preset('5000')
        .conflicts(['pools', 'reads', 'replicas', 'targetSessionAttrs']),
    )
    .addOption(
      new Option('--reads', 'prefer a standby; short for --target-session-attrs prefer-standby').conflicts(
        'targetSessionAttrs',
      ),
    )
    .addOption(
      new Option(
        '--replicas',
        'like --reads, but list the read replicas first, except delayed ones',
      ).conflicts('targetSessionAttrs'),
    )
    .addOption(
      new Option('--target-session-attrs <kind>', 'the kind of server to connect to')
        .choices(['read-write', 'primary', 'prefer-standby', 'standby', 'read-only', 'any'])
        .default('read-write'),
    )
    .addOption(
      new Option('--driver <name>', 'print the form that this driver needs, with a connect timeout')
        .choices(['libpq', 'psycopg', 'asyncpg', 'jdbc', 'postgres.js', 'node-postgres'])
        .conflicts('jdbc'),
    )
    .option('--connect-timeout <duration>', 'how long a client tries one node (default with --driver: 3s)')
    .option('--jdbc', 'print a URL for the PostgreSQL JDBC driver')
    .option('--with-password', 'include the password that this command connected with')
    .addOption(
      new Option(
        '--dashboard [address]',
        "print the dashboard's link and a job for Prometheus, with their token; give HOST:PORT for a forwarded port",
      ).conflicts([
        ...['clientUser', 'clientDbname', 'pools', 'haproxy', 'reads', 'replicas', 'targetSessionAttrs'],
        ...['driver', 'connectTimeout', 'jdbc', 'withPassword'],
      ]),
    )
    .option('--json', 'print JSON')
    .action(async (options) => {
      const { runUri } = await import('./uri.js');
      finish(await runUri(options));
    });
}
