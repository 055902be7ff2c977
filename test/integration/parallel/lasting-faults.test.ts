/** Each lasting fault of something that an application depends on gives a finding, a page, an alert, and a page for its end. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import {
  appendFileSync,
  chmodSync,
  chownSync,
  mkdirSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import pg from 'pg';
import { parseTarget, withClient } from '../../../src/postgres/client/connect.js';
import { withConsole } from '../../../src/postgres/upkeep/pool-console.js';
import { fetchPoolPassword, withPoolPassword } from '../../../src/postgres/upkeep/pool-login.js';
import { until } from '../../../src/testbed/until.js';
import { succeeds } from '../../support/loopback-cluster.js';
import { PagedCluster } from '../../support/paged-cluster.js';
import { isInstalled } from '../../support/prometheus.js';
import { whyMissing } from '../../support/shipped-config.js';

interface Fault {
  readonly name: string;
  /** The finding's code and message. */
  readonly code: string;
  readonly message: RegExp;
  /** No other finding may come with it. */
  readonly isAlone?: true;
  readonly needsRoot?: true;
  /** Applies the fault, and returns its repair. */
  readonly apply: () => Promise<() => unknown>;
}

const skip = whyMissing('haproxy-13', 'pgbouncer-13') ?? (isInstalled('promtool') ? false : 'needs promtool');

describe('lasting faults', { concurrency: false, skip }, () => {
  const cluster = new PagedCluster();
  const { n1, n2, n3 } = cluster;
  const run = (...args: readonly string[]) => succeeds(cluster.run(n1, ...args));

  before(async () => {
    await cluster.create(
      ['max_prepared_transactions=2', 'autovacuum_freeze_max_age=100000'],
      'check-delay=12000,disk-usage=2000,logins=5000',
    );
    await n1.query(`create role app login replication password 'app'`);
  });
  after(() => cluster.remove());

  /** It also brings the workers' periodic checks forward. */
  const reload = (host: typeof n1) => host.query('select pg_reload_conf()');
  const sql = (host: typeof n1, fault: string, repair: string) => async () => {
    const change = (text: string) => host.query(text).then(() => Promise.all(cluster.hosts.map(reload)));
    await change(fault);
    return () => change(repair);
  };
  const setting = (host: typeof n1, name: string, value: string) => async () => {
    const change = (text: string) => host.query(`alter system ${text}`).then(() => reload(host));
    await change(`set ${name} = '${value}'`);
    return () => change(`reset ${name}`);
  };
  const file = (path: string) => async () => {
    writeFileSync(path, '');
    return () => rmSync(path);
  };
  const onConsole = async (command: string) => {
    const [{ console }] = await n1.query(`select current_setting('pg_keeper.pgbouncer') as console`);
    const login = withPoolPassword(
      `${console} dbname=pgbouncer`,
      await fetchPoolPassword(cluster.conninfoOf(n1)),
    );
    await withConsole(login, 'test', (client) => client.query(command));
  };
  const switchWal = () => n1.query(`select pg_logical_emit_message(false, 'test', ''), pg_switch_wal()`);
  /** Each subtransaction takes an id, and the ids of one that rolls back cost no commit. */
  const useIds = () =>
    n1.query(`do $$ begin for i in 1..101000 loop
      begin insert into ids default values; raise division_by_zero; exception when division_by_zero then null; end;
    end loop; end $$`);

  /** Opens sessions until the server refuses one, or `max` are open. Returns their end. */
  const leak = async (host: typeof n1, config: pg.ClientConfig, max: number) => {
    const clients: pg.Client[] = [];
    const [{ port }] = await host.query('select current_setting($$port$$)::int as port');
    const { host: address } = parseTarget(cluster.conninfoOf(host));
    while (clients.length < max) {
      const client = new pg.Client({ host: address, port, database: 'postgres', ...config });
      client.on('error', () => undefined);
      const error = await client.connect().then(() => null, String);
      if (error !== null) {
        assert.match(error, /too many clients|remaining connection slots/);
        break;
      }
      clients.push(client);
    }
    return () => Promise.all(clients.map((client) => client.end()));
  };
  const app = { user: 'app', password: 'app' };

  const faults: readonly Fault[] = [
    {
      name: "a dump fills the disk of a standby's tablespace",
      code: 'disk-low',
      message:
        /^n2 has only .* on the disk of a tablespace .* 9\d % full; most is used by files outside PostgreSQL \(30.0 MB\)/,
      isAlone: true,
      needsRoot: true,
      apply: async () => {
        const [disk, link] = [join(cluster.folder, 'small'), join(n2.data, 'pg_tblspc', '99999')];
        mkdirSync(disk);
        execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=32m', 'tmpfs', disk]);
        mkdirSync(join(disk, 'space'));
        symlinkSync(join(disk, 'space'), link);
        writeFileSync(join(disk, 'dump'), Buffer.alloc(30 * 2 ** 20));
        return () => {
          rmSync(link);
          execFileSync('umount', ['-l', disk]);
        };
      },
    },
    {
      name: "leaked sessions use up the master's connections",
      code: 'full',
      message: /^n1 has .*max_connections = 100\): \d+ of the role app from 127\S+ \(idle\)/,
      isAlone: true,
      apply: () => leak(n1, app, 100),
    },
    {
      name: "other consumers use up the master's WAL senders",
      code: 'few-wal-senders',
      message: /^n1 has only 2 of its WAL senders left .* 16 for "cdc" \(role app, from 127/,
      isAlone: true,
      apply: () =>
        leak(n1, { ...app, application_name: 'cdc', replication: 'database' } as pg.ClientConfig, 16),
    },
    {
      name: "forgotten slots use up a standby's",
      code: 'few-slots',
      message: /^n3 would have only 1 of its replication slots left as master .* 17 other slots: "old_/,
      isAlone: true,
      apply: sql(
        n3,
        `select pg_create_physical_replication_slot('old_' || i) from generate_series(1, 17) i`,
        `select pg_drop_replication_slot('old_' || i) from generate_series(1, 17) i`,
      ),
    },
    {
      name: "the pools' role may open no session",
      code: 'role-limit',
      message: /^the role pgkeeper_pool has .* CONNECTION LIMIT of 0/,
      isAlone: true,
      apply: sql(
        n1,
        'alter role pgkeeper_pool connection limit 0',
        'alter role pgkeeper_pool connection limit -1',
      ),
    },
    {
      name: 'the pool is dead',
      code: 'pool-fails',
      message: /PgBouncer 127.*ECONNREFUSED/,
      apply: () => cluster.proxy.stop('pgbouncer-13').then(() => () => cluster.proxy.startPool()),
    },
    {
      name: 'the HAProxy behind the pool is dead',
      code: 'pool-fails',
      message: /do not reach the master/,
      apply: () =>
        cluster.proxy.stop('haproxy-13').then(() => () => cluster.proxy.startHaproxy('haproxy-13')),
    },
    {
      name: 'somebody has paused the pool',
      code: 'pool-fails',
      message: /paused/,
      apply: () => onConsole('PAUSE').then(() => () => onConsole('RESUME')),
    },
    {
      name: "another program has a standby's HTTP port",
      code: 'listener-closed',
      message: /^n2 /,
      apply: async () => {
        await n2.killWorker();
        const server = createServer((socket) => socket.destroy()).listen(cluster.httpPortOf(n2), '127.0.0.1');
        n2.startWorker();
        return () => server.close();
      },
    },
    {
      name: 'the master is read-only',
      code: 'read-only-master',
      message: /^n1 has default_transaction_read_only on/,
      apply: setting(n1, 'default_transaction_read_only', 'on'),
    },
    {
      name: "the application's only database is read-only",
      code: 'read-only-master',
      message: /^n1 has default_transaction_read_only on in shop/,
      apply: async () => {
        await n1.query('create database shop');
        return sql(
          n1,
          'alter database shop set default_transaction_read_only = on',
          'drop database shop with (force)',
        )();
      },
    },
    {
      name: "a standby's worker is dead",
      code: 'no-worker',
      message: /^n3 has no running worker/,
      apply: () => n3.killWorker().then(() => () => n3.startWorker()),
    },
    {
      name: "a standby's host is off",
      code: 'unreachable',
      message: /^n3 cannot be reached/,
      apply: () => n3.switchOff().then(() => () => n3.boot().then(() => n3.startWorker())),
    },
    {
      name: "a standby's replay is paused",
      code: 'replay-paused',
      message: /n2/,
      apply: sql(n2, 'select pg_wal_replay_pause()', 'select pg_wal_replay_resume()'),
    },
    {
      name: 'no standby may be promoted',
      code: 'failover',
      message: /would be blocked.*priority 0/,
      apply: async () => {
        await run('set', 'pg_keeper.priority=0');
        return () => run('set', '--reset', 'pg_keeper.priority');
      },
    },
    {
      name: 'the workers may not promote',
      code: 'not-ready',
      message: /pg_promote/,
      apply: sql(
        n1,
        'revoke execute on function pg_promote from pgkeeper',
        'grant execute on function pg_promote to pgkeeper',
      ),
    },
    {
      name: 'a standby would refuse writes as master',
      code: 'not-ready',
      message: /^n2: default_transaction_read_only/,
      apply: setting(n2, 'default_transaction_read_only', 'on'),
    },
    {
      name: 'the archive fails',
      code: 'archive-failing',
      message: /^n1 cannot archive/,
      apply: async () => {
        const repair = await file(join(cluster.folder, 'no-archive'))();
        await switchWal();
        return () => Promise.resolve(repair()).then(switchWal);
      },
    },
    {
      name: 'the backup fails',
      code: 'backup-failed',
      message: /no repository/,
      apply: async () => {
        await run('set', 'pg_keeper.backup_command=echo no repository; false');
        return () => run('set', 'pg_keeper.backup_command=true').then(() => run('backup', 'now'));
      },
    },
    {
      name: "the workers' password is about to expire",
      code: 'expires-soon',
      message: /password/,
      apply: sql(
        n1,
        `alter role pgkeeper valid until 'tomorrow'`,
        `alter role pgkeeper valid until 'infinity'`,
      ),
    },
    {
      name: 'a standby would not start again',
      code: 'failed-check',
      message: /^n2: .*no_such_library/,
      apply: setting(n2, 'shared_preload_libraries', 'no_such_library, pg_keeper'),
    },
    {
      name: "logrotate has taken a standby's log from the server's user",
      code: 'failed-check',
      message: /^n3: .*may not write to .*fixed\.log/,
      apply: async () => {
        const [folder, { uid, gid }, original] = [
          join(n3.data, 'logs'),
          statSync(n3.data),
          n3.text('postgresql.auto.conf'),
        ];
        mkdirSync(folder);
        chownSync(folder, uid, gid);
        writeFileSync(join(folder, 'fixed.log'), '');
        chmodSync(join(folder, 'fixed.log'), 0o444);
        const lines = `logging_collector = on\nlog_directory = 'logs'\nlog_filename = 'fixed.log'\n`;
        appendFileSync(join(n3.data, 'postgresql.auto.conf'), lines);
        await reload(n3);
        return () => {
          writeFileSync(join(n3.data, 'postgresql.auto.conf'), original);
          return reload(n3);
        };
      },
    },
    {
      name: "the master's commits do not wait for the standbys",
      code: 'failed-check',
      message: /^n1: synchronous_commit is local/,
      apply: setting(n1, 'synchronous_commit', 'local'),
    },
    {
      name: 'a forgotten prepared transaction holds back vacuum',
      code: 'vacuum-blocked',
      message: /prepared transaction 'forgotten' has held back vacuum for 10\d,\d+ transactions/,
      apply: async () => {
        await n1.query('create table ids (id int)');
        const options = { applicationName: 'test', connectTimeoutMs: 10_000 };
        await withClient(cluster.conninfoOf(n1), options, (client) =>
          client.query(`begin; select pg_current_xact_id(); prepare transaction 'forgotten'`),
        );
        await useIds();
        return () => n1.query(`rollback prepared 'forgotten'`);
      },
    },
    {
      name: "a node's event_command fails",
      code: 'event-command-fails',
      message: /^n1 may be unable to send you alerts/,
      apply: async () => {
        const repair = await file(join(cluster.pagerFolder, 'n1'))();
        const { code, out } = await cluster.run(n2, 'test-page');
        assert.equal(code, 1);
        assert.match(out, /^n1: not sent: event_command: exit code 1\nn2: sent\nn3: sent$/m);
        return () => Promise.resolve(repair()).then(() => run('test-page'));
      },
    },
  ];

  for (const { name, code, message, isAlone, apply } of faults.filter(
    ({ needsRoot }) => !needsRoot || process.getuid?.() === 0,
  ))
    cluster.step(name, async () => {
      await cluster.untilHealthy();
      cluster.takePages();
      const repair = await apply();
      try {
        const pages = await cluster.untilPage(
          code,
          (one) => one.event === 'finding-lasts' && one.findings.includes(code),
        );
        const rows = await n1.query('select message from pgkeeper.findings');
        if (isAlone)
          assert.deepEqual(
            pages.flatMap(({ findings }) => findings),
            [code],
            JSON.stringify(pages),
          );
        if (isAlone)
          assert.equal(rows.filter((row) => !/overloaded/.test(row.message)).length, 1, JSON.stringify(rows));
        const paged = pages.flatMap(({ text }) => text.split(/(?:warning|problem): /));
        for (const messages of [rows.map((row) => row.message), paged])
          assert.ok(
            messages.some((one) => message.test(one)),
            JSON.stringify(messages),
          );
        const lasts = new RegExp(`code="${code}".*lasting="true"`);
        const metrics = await until('the metric lasts', async () => {
          const text = await cluster.metricsOf(n1);
          return lasts.test(text) && text;
        });
        cluster.assertAlertFires(metrics, code);
      } finally {
        await repair();
      }
      await cluster.untilPage(
        `the end of ${code}`,
        (one) => one.event === 'finding-ended' && one.findings.includes(code),
      );
    });
});
