/** The examples in the help and in the man page. help.test.ts parses each of them with the real options. */

/** A line of `command` that ends in a backslash continues. */
export type Example = readonly [purpose: string, command: string];

/** The key is a command, or a command and its step. */
const examples: Readonly<Record<string, readonly Example[]>> = {
  init: [
    ["Make this host's PostgreSQL server the first node", 'init'],
    ['Also set up connection pools and backups', 'init --restart --pooler --repository /mnt/backups'],
    ['Show the plan for a new data directory', 'init -D /srv/pgdata --name n1 --host 10.0.0.1 --dry-run'],
  ],
  join: [
    ["Replace this host's unused server by a standby", 'join --from 10.0.0.1 --force'],
    [
      'Create a read replica in an empty directory',
      'join --from 10.0.0.1 -D /srv/pgdata --name r1 --replica',
    ],
  ],
  run: [
    [
      'Run this same command in the containers db1, db2 and db3',
      'run -D /data/pg --peers db1,db2,db3 \\\n--password-file /run/secrets/pgkeeper',
    ],
  ],
  'run-pool': [
    [
      'Run a pool in front of a local HAProxy',
      'run-pool --target 127.0.0.1:5000 --password-file /run/secrets/pool',
    ],
  ],
  status: [
    ['Show the cluster from one of its hosts', 'status'],
    ['Watch it from another host', 'status -h db1 -U pgkeeper -d postgres --watch 2s'],
  ],
  role: [['Exit with 0 only on the master, for example in a cron job', 'role --is master']],
  check: [
    ['List problems and warnings, each with its fix', 'check'],
    ['Also list the checks that passed, and all settings', 'check --verbose'],
  ],
  explain: [['Find out why no standby has taken over', 'explain']],
  history: [['Show the last failover or switchover, step by step', 'history --limit 1 --verbose']],
  events: [
    ['Show what happened on n2 in the last hour', 'events --node n2 --since 1h'],
    ['Print new events as they happen', 'events --follow'],
  ],
  'test-page': [['Check that an alert from each node reaches you', 'test-page']],
  switchover: [
    ['Check whether n2 could become the master', 'switchover n2 --dry-run'],
    ['Make n2 the master', 'switchover n2'],
  ],
  restart: [
    ['Restart the nodes on which a changed setting needs that', 'restart --pending'],
    ['Restart only n2', 'restart n2'],
  ],
  stop: [['Stop the whole cluster without being asked to confirm', 'stop --yes']],
  start: [['Start the cluster again after "pgkeeper stop"', 'start']],
  'set-address': [
    ['Run this on each host after all three have moved', 'set-address n1=10.1.0.1 n2=10.1.0.2 n3=10.1.0.3'],
  ],
  upgrade: [
    ['Check every host, without downtime', 'upgrade --new-bin /usr/lib/postgresql/17/bin --check'],
    ['Upgrade to PostgreSQL 17', 'upgrade --new-bin /usr/lib/postgresql/17/bin'],
  ],
  pause: [['Turn automatic failover off before work on the network', 'pause']],
  resume: [['Turn automatic failover on again', 'resume']],
  maintenance: [
    ['Before you work on the host of n3', 'maintenance n3 on'],
    ['When the work is done', 'maintenance n3 off'],
  ],
  priority: [
    ['Prefer n2 to the nodes with the default priority of 100', 'priority n2 200'],
    ['Never promote n3', 'priority n3 0'],
  ],
  zone: [['Record that n3 is in the data centre dc-b', 'zone n3 dc-b']],
  'replication-host': [['Let standbys stream from n1 over a second network', 'replication-host n1 10.1.0.1']],
  set: [
    ['Change a setting of PostgreSQL on every node', 'set work_mem=16MB'],
    ['Set the failover timeout to 6 seconds', 'set pg_keeper.keepalive_time=2s pg_keeper.keepalive_count=3'],
    ['Undo a change', 'set --reset work_mem'],
  ],
  hba: [
    ['Print the current rules', 'hba'],
    ['Replace them on every node', 'hba --file clients.conf'],
  ],
  'backup setup': [
    [
      'Back up to a directory that all hosts have mounted',
      'backup setup --repository /mnt/backups --restart',
    ],
    [
      'Back up to S3',
      'backup setup --repository s3://acme-backups/main \\\n--s3-endpoint https://s3.eu-west-1.amazonaws.com --s3-region eu-west-1',
    ],
    ['Take the daily backup at 03:30 UTC', 'set pg_keeper.backup_at=03:30'],
  ],
  'backup now': [['Take a full backup, and wait for it', 'backup now --full']],
  'backup list': [['Show the backups and the times that you can restore', 'backup list']],
  'password show': [['Print the password that "pgkeeper join" asks for', 'password show']],
  'password prepare': [
    ['First, give the new password to every host', 'password prepare --password-file /root/new-password'],
  ],
  'password apply': [['Then change the password on the master', 'password apply']],
  'password restore': [['Undo an ALTER ROLE that has locked the workers out', 'password restore']],
  failover: [
    ['Show what would be lost if you promoted n3', 'failover n3 --dry-run'],
    ['Promote n3, although commits may be lost', 'failover n3 --accept-data-loss'],
  ],
  'take-over': [
    ['Show what would be lost if this read replica took over', 'take-over --dry-run'],
    ['Make this read replica the master', 'take-over'],
  ],
  rebuild: [['Replace the data of n3 by a fresh copy', 'rebuild n3']],
  rejoin: [['Bring a stopped former master back as a standby', 'rejoin -D /etc/postgresql/17/main']],
  'restore open': [
    ['Open a read-only copy of the data as of noon UTC', "restore open --target-time '2026-03-01 12:00Z'"],
  ],
  'restore close': [['Remove the copy when you are done', 'restore close']],
  'restore test': [['Check that the newest backup can be restored', 'restore test']],
  'add-node': [
    [
      'Register a standby that you set up by hand',
      "add-node n3 'host=10.0.0.3 dbname=postgres user=pgkeeper'",
    ],
  ],
  'del-node': [['Remove n3 from the cluster', 'del-node n3']],
  'add-witness': [
    ['Give two nodes a third vote', "add-witness w 'host=10.0.0.9 dbname=postgres user=pgkeeper_witness'"],
  ],
  'del-witness': [['Remove the witness w', 'del-witness w']],
  clone: [
    [
      'Copy db1, start the copy, and register it as n4',
      "clone --from 'host=db1 user=pgkeeper' -D /data --name n4 --register",
    ],
  ],
  connect: [
    ["Run as a service on an application's host", 'connect --install 10.0.0.1,10.0.0.2,10.0.0.3'],
    ['Run in a terminal or a sidecar container', 'connect db1,db2,db3 --token-file /run/secrets/token'],
  ],
  uri: [
    ['Print a URI for a Python application', 'uri --driver psycopg --client-user app --client-dbname shop'],
    ['Print the certificate with which clients verify the pools', 'uri --ca'],
    ['Print a URI that bypasses the pools, for LISTEN', 'uri --haproxy --client-user app'],
    ['Print a URI that prefers a standby, for reads', 'uri --reads'],
    ["Print the dashboard's link, and the lines for Prometheus", 'uri --dashboard'],
  ],
  'proxy-config': [
    ['Run HAProxy and PgBouncer as services on this host', 'proxy-config --pooler --install'],
    ['Only write the file for HAProxy', 'proxy-config --out /srv/proxy --bind 10.0.0.5'],
  ],
  'add-replica': [
    [
      'Register a standby that you set up by hand',
      "add-replica r1 'host=10.0.1.1 dbname=postgres user=pgkeeper'",
    ],
  ],
  'del-replica': [['Remove r1 from the cluster', 'del-replica r1']],
  'set-upstream': [
    ['Let r2 stream from r1', 'set-upstream r2 r1'],
    ['Let r2 stream from the master again', 'set-upstream r2 --master'],
  ],
  'make-node': [['Let r1 vote, and allow it to become the master', 'make-node r1']],
  'make-replica': [['Turn n4 into a read replica that streams from n2', 'make-replica n4 --upstream n2']],
  uninstall: [['Show what would be removed', 'uninstall -D /etc/postgresql/17/main --dry-run']],
  'install-units': [
    [
      'Prepare this host for an upgrade to PostgreSQL 17',
      'install-units --new-bin /usr/lib/postgresql/17/bin',
    ],
  ],
  migrate: [
    ['Install or upgrade the SQL objects on the master db1', 'migrate -h db1 -U postgres -d postgres'],
  ],
  worker: [['Run the worker in the foreground, without systemd', 'worker -D /var/lib/postgresql/data']],
  'fence-after-boot': [
    ["For ExecStartPre= in the server's unit", 'fence-after-boot -D /etc/postgresql/17/main'],
  ],
  demo: [
    ['Watch a failover', 'demo'],
    ['Use five nodes, and keep them running afterwards', 'demo --nodes 5 --keep'],
  ],
  completion: [['Print the script for bash', 'completion bash']],
  man: [['Print the man page, to pipe it into "man -l -"', 'man']],
  version: [['Print the version of pgkeeper', 'version']],
  help: [
    ['Explain a code from the log', 'help server-frozen'],
    ["List pgkeeper's settings", 'help settings'],
    ['Explain a setting', 'help lease_ttl'],
    ['Explain a term', 'help commit gate'],
  ],
};

/** The examples of a command include those of its steps. */
export function examplesOf(name: string): readonly Example[] {
  return Object.entries(examples).flatMap(([key, list]) => (`${key} `.startsWith(`${name} `) ? list : []));
}

export function exampleText(name: string): string {
  return examplesOf(name)
    .map(([purpose, command]) => `# ${purpose}\npgkeeper ${command.replaceAll('\n', '\n  ')}`)
    .join('\n\n');
}
