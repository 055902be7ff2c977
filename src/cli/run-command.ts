/** Declares `pgkeeper run` and `run-pool`. Every flag of `run` is also an environment variable, as containers expect. */
import { type Command, Option } from 'commander';
import { collectOption } from '../terminal/collect-option.js';
import type { Finish } from '../terminal/exit-codes.js';

export function addRun(program: Command, finish: Finish): void {
  program
    .command('run')
    .summary('Run PostgreSQL and its worker, as in a container')
    .description(
      'Create or join the cluster, start the server, and keep its worker running. On SIGTERM, a master switches over ' +
        'before it stops. Every node gets the same command. Each option is also an environment variable, such as ' +
        'PGKEEPER_PEERS for --peers.',
    )
    .option('-D, --data-directory <dir>', 'data directory (default: PGDATA)')
    .option('--name <name>', 'name of this node (default: that of its host in --peers)')
    .option('--peers <list>', 'HOST[:PORT] of all nodes; only the first may create the cluster')
    .option('-h, --host <address>', "this node's host in --peers (default: detected)")
    .option('-p, --port <port>', "this node's port in --peers (default: detected)")
    .option('--zone <name>', 'zone of this node, such as its data centre')
    .option('--password-file <file>', 'file with the password of the role pgkeeper')
    .option('--passfile <file>', 'where every node keeps that password for libpq')
    .option('--no-create', 'never create a cluster')
    .option(
      '--create-on-request',
      'create an empty cluster only while a client asks for the database pgkeeper_create',
    )
    .option(
      '--from-backup <command>',
      'create the cluster from a backup, which this shell command restores into %d',
    )
    .option('--target-time <time>', 'recover that backup up to this time, which needs a time zone')
    .option('--accept-data-loss', 'keep the restored data even if the archive is damaged and WAL is missing')
    .option(
      '--access <mode>',
      'restricted: demand TLS, and limit the roles postgres and pgkeeper; open: do not (default: as before, and restricted for a new cluster)',
    )
    .option('--network <cidr>', 'network of nodes and clients; may be repeated (default: all)', collectOption)
    .option(
      '--proxies <list>',
      'refuse the role pgkeeper from these hosts, instead of from all but the peers',
    )
    .option('--tls-names <list>', "more host names for the node's generated certificate")
    .option('--set <NAME=VALUE>', 'setting of this node; may be repeated', collectOption)
    .option('--settings-file <file>', 'settings in the syntax of postgresql.conf; reloaded on a change')
    .option('--hba-file <file>', 'pg_hba.conf lines that come before the default ones; reloaded on a change')
    .option('--peer-ca-file <file>', "CA with which the nodes verify each other's certificates")
    .option('--pools <list>', 'HOST[:PORT] of the pools of run-pool, which a switchover pauses')
    .option('--pool-password-file <file>', 'file with the password of those pools')
    .option('--pool-started-file <file>', 'do not report a stopped pool until this file exists')
    .option('--slot-share <percent>', 'max_slot_wal_keep_size as a share of the volume')
    .option(
      '--init-scripts <dir>',
      'scripts to run when the cluster is created (default: /docker-entrypoint-initdb.d)',
    )
    .option('--http-listen <address>', 'ADDRESS:PORT of the HTTP listener, or off (default: *:8008)')
    .option('--stop-timeout <duration>', 'time allowed for the switchover and the shutdown (default: 25s)')
    .option('--bin-directory <dir>', 'directory of the PostgreSQL programs (default: detected)')
    .action(async (options) => {
      const { runNode } = await import('../run/run.js');
      finish(await runNode(options));
    });
}

export function addRunPool(program: Command, finish: Finish): void {
  program
    .command('run-pool')
    .summary('Run a PgBouncer for the nodes of "pgkeeper run"')
    .description(
      "Run a PgBouncer in front of HAProxy's write port. Give its address to --pools of every node, and " +
        'its password file to --pool-password-file. A switchover then gives its clients no error.',
    )
    .requiredOption('--target <address>', "HOST:PORT of HAProxy's write port")
    .requiredOption('--password-file <file>', 'file with the password of the role pgkeeper_pool')
    .option('--listen <address>', 'ADDRESS:PORT for clients and workers', '*:6432')
    .option('--tls-cert <file>', "certificate for TLS; reloaded on a change (default: from the cluster's CA)")
    .option('--tls-key <file>', 'key of that certificate')
    .addOption(
      new Option('--tls-names <list>', "more host names for the certificate from the cluster's CA").env(
        'POOL_TLS_NAMES',
      ),
    )
    .option('--require-tls', 'refuse clients and servers without TLS')
    .option('--server-ca-file <file>', "CA with which to verify the servers' certificates")
    .addOption(
      new Option(
        '--sessions <number>',
        "server sessions of all databases together; the local HAProxy's write port needs a second bind at 127.0.64.32 with that maxconn",
      ).env('POOL_SESSIONS'),
    )
    .option('--set <NAME=VALUE>', 'setting of PgBouncer; may be repeated', collectOption)
    .action(async (flags) => {
      const { runPool } = await import('../run/pool/run-pool.js');
      finish(await runPool(flags));
    });
}

/** `run` passes this to `join`: the address of --host may be one that a proxy or a Service forwards. */
export const forwardedOption = (): Option => new Option('--forwarded').hideHelp();
