/**
 * Every file, line, rule, role, right, object and slot that pgkeeper needs and that somebody can remove. pgkeeper must
 * repair each loss, or name it in pgkeeper.findings. The systemd units are in test/hosts/removed-units.test.ts.
 *
 * PGKEEPER_TEST_CASES=TEXT,TEXT selects the rounds whose title has that text.
 */
import assert from 'node:assert/strict';
import { copyFileSync, existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, type TestContext, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { archiveCommand } from '../../../../src/backup/setup/settings.js';
import { pollUntil } from '../../../../src/poll-until.js';
import { gateLibrary } from '../../../../src/process/gate-library.js';
import { workerFiles } from '../../../../src/process/worker-files.js';
import { until } from '../../../../src/testbed/until.js';
import { gateFolder, whyNoGate } from '../../../support/gate-module.js';
import { succeeds } from '../../../support/loopback-cluster.js';
import { PagedCluster } from '../../../support/paged-cluster.js';
import {
  changeOnMaster,
  deleteFile,
  deleteText,
  type Removed,
  type Round,
  type Row,
  workersBlock,
} from '../../../support/removals.js';
import { withLogs } from '../../../support/safety.js';
import { installation, type SetupHost } from '../../../support/setup-host.js';
import { whyMissing } from '../../../support/shipped-config.js';

const builtGate = gateFolder(installation);
const skip = whyMissing('haproxy-13', 'pgbouncer-13') ?? (builtGate === null ? whyNoGate : false);
const periods = 'check-delay=4000,checks=15000,readiness=4000,cluster-poll=2000,own-files=1000';
const outcomeTimeoutMs = 45_000;

const cluster = new PagedCluster();
const { n1, n2, n3, hosts } = cluster;
const libraries = join(cluster.folder, 'libraries');
const roleOf = (host: SetupHost): string => (host === n1 ? 'the master' : 'a standby');
const about = (host: SetupHost, what: string): RegExp => new RegExp(`^${host.name}: .*${what}`);
const onBoth = (row: (host: SetupHost) => Row | readonly Row[]): readonly Row[] => [n1, n2].flatMap(row);

const file = (host: SetupHost, path: string, ...named: readonly string[]): Row => ({
  name: `${path} of ${roleOf(host)}`,
  remove: () => deleteFile(join(host.data, path)),
  named: named.map((what) => about(host, what)),
});
const text = (host: SetupHost, name: string, path: string, pattern: RegExp, ...named: string[]): Row => ({
  name: `${name} in ${path} of ${roleOf(host)}`,
  remove: () => deleteText(join(host.data, path), pattern),
  named: named.map((what) => about(host, what)),
});
const line = (host: SetupHost, name: string): Row =>
  text(host, name, 'postgresql.conf', new RegExp(`^${name} = .*\n(?=[^]*^# END pgkeeper)`, 'm'), name);
const sql = (name: string, removal: string, undo: string, named: RegExp): Row => ({
  name,
  remove: () => changeOnMaster(cluster, removal).then(() => ({ undo: () => changeOnMaster(cluster, undo) })),
  named: [named],
});
const right = (privilege: string, named: RegExp): Row =>
  sql(privilege, `revoke ${privilege} from pgkeeper`, `grant ${privilege} to pgkeeper`, named);
/** For pgkeeper, an object with another name is gone. */
const object = (kind: string, name: string, named: RegExp, args = ''): Row =>
  sql(
    `the ${kind} ${name}`,
    `alter ${kind} ${name}${args} rename to gone_${name.replace(/.*\./, '')}`,
    `alter ${kind} ${name.replace(/\w+$/, 'gone_$&')}${args} rename to ${name.replace(/.*\./, '')}`,
    named,
  );

const blockNames = [
  'shared_preload_libraries',
  'listen_addresses',
  'port',
  'wal_log_hints',
  'max_slot_wal_keep_size',
  'pg_keeper.node_name',
  'pg_keeper.conninfo',
  'pg_keeper.auto_sync',
  'pg_keeper.keepalive_time',
];
const block = (host: SetupHost): Row =>
  text(host, 'the block', 'postgresql.conf', workersBlock, 'commit gate', ...blockNames);
const workersRules = (host: SetupHost): Row => ({
  ...text(host, "the workers' rules", 'pg_hba.conf', workersBlock),
  named: [new RegExp(`${host.name}\\b.*pg_hba\\.conf`)],
});
const ofCommands = (host: SetupHost): readonly Row[] => [
  host === n1
    ? file(host, 'pgkeeper.set.conf')
    : text(host, 'the include line', 'postgresql.conf', /^include_if_exists = 'pgkeeper\.set\.conf'.*\n/m),
  text(host, 'the shared rules', 'pg_hba.conf', /^host all admin,app .*\n/m),
];
const overrides = (host: SetupHost, remove: () => unknown): Row => ({
  name: `postgresql.auto.conf of ${roleOf(host)}`,
  remove: async () => {
    const path = join(host.data, 'postgresql.auto.conf');
    const needed = host === n1 ? ['synchronous_standby_names'] : ['primary_conninfo', 'primary_slot_name'];
    const isBack = () =>
      existsSync(path) &&
      needed.every((name) => new RegExp(`^${name} = '[^']`, 'm').test(host.text('postgresql.auto.conf')));
    await remove();
    // That is the advice.
    return { isBack, undo: () => host.pgCtl('reload').then(() => until('the lines are back', isBack)) };
  },
});
const slot = (host: SetupHost): Row => ({
  name: `a node's slot on ${roleOf(host)}`,
  remove: async () => {
    const find = `from pg_replication_slots where slot_name = 'pgkeeper_node_n3'`;
    // The standby takes its slot again at once.
    await host.query(`do $$ begin loop perform pg_terminate_backend(active_pid) ${find};
      begin perform pg_drop_replication_slot('pgkeeper_node_n3'); return; exception when object_in_use then null; end;
    end loop; end $$`);
    return { undo: () => undefined, isBack: async () => (await host.query(`select ${find}`)).length > 0 };
  },
});

/** The files of worker-files.ts that a settled node needs. */
const stateFiles = [
  'pgkeeper.nodes',
  'pgkeeper.boot',
  'pgkeeper.lines.json',
  'pgkeeper.gate',
  'pgkeeper.probe',
  'pgkeeper.proxies',
  'pgkeeper.archive',
  'pgkeeper.set.json',
  'pgkeeper.hba.json',
  'pgsql_tmp/pgkeeper.no-archive',
  'pg_stat_tmp/pgkeeper.diagnosis',
];
const filesWithOwnRows = ['pgkeeper.guard', 'pgkeeper.set.conf', 'pgkeeper.private.conf'];
/** A log, and files that are written only where they are needed. */
const unneededFiles = [
  'pgkeeper-start.log',
  'pgkeeper.http-token',
  'pgkeeper.slots',
  'pg_wal/archive_status/.pgkeeper.probe',
];

const workersSql = `select from pg_stat_activity where application_name like 'pgk %'`;

/** The last round may move the master. */
const rounds: readonly Round[] = [
  {
    title: 'state files and slots',
    rows: [
      ...onBoth((host) => [...stateFiles.map((path) => file(host, path)), slot(host)]),
      file(n1, 'pgkeeper.guard'),
    ],
  },
  { title: 'what set and hba have written', rows: onBoth(ofCommands) },
  { title: 'what set and hba have written', reloads: hosts, rows: onBoth(ofCommands) },
  { title: 'what set and hba have written', restartsWorkers: [n1, n2], rows: onBoth(ofCommands) },
  { title: 'the block', rows: onBoth(block) },
  { title: 'the block', reloads: hosts, rows: onBoth(block) },
  { title: 'the block', reloads: hosts, restartsWorkers: [n1, n2], rows: onBoth(block) },
  {
    title: 'single lines',
    rows: [line(n1, 'shared_preload_libraries'), line(n2, 'listen_addresses'), line(n3, 'port')],
  },
  {
    title: 'single lines',
    reloads: hosts,
    rows: [
      line(n1, 'wal_retrieve_retry_interval'),
      line(n2, 'pg_keeper.auto_sync'),
      line(n3, 'wal_log_hints'),
    ],
  },
  {
    title: 'further lines',
    reloads: hosts,
    rows: [
      file(n1, 'pgkeeper.private.conf', 'archive_command'),
      line(n2, 'max_slot_wal_keep_size'),
      line(n3, 'pg_keeper.keepalive_count'),
    ],
  },
  {
    title: 'single lines',
    reloads: hosts,
    restartsWorkers: [n2, n3],
    rows: [line(n2, 'pg_keeper.node_name'), line(n3, 'pg_keeper.conninfo')],
  },
  {
    title: 'ALTER SYSTEM RESET ALL',
    reloads: hosts,
    rows: [overrides(n2, () => n2.query('alter system reset all'))],
  },
  {
    title: 'ALTER SYSTEM RESET ALL',
    rows: [
      overrides(n2, () => n2.query('alter system reset all')),
      overrides(n3, () => rmSync(join(n3.data, 'postgresql.auto.conf'))),
    ].map((row, i) => ({
      ...row,
      name: `${row.name}, ${['emptied', 'deleted'][i]}`,
      named: [about(hosts[i + 1] ?? n2, 'primary_conninfo')],
    })),
  },
  {
    title: 'client rules and standby.signal',
    rows: [...onBoth(workersRules), file(n3, 'standby.signal', 'standby\\.signal')],
  },
  { title: 'client rules', reloads: [n1, n2], rows: onBoth(workersRules) },
  { title: 'client rules', reloads: hosts, restartsWorkers: [n2], rows: [workersRules(n2)] },
  {
    title: "the server's other files",
    rows: [
      file(n1, 'pg_hba.conf', 'pg_hba\\.conf'),
      {
        ...file(n2, 'pg_ident.conf', 'pg_ident\\.conf'),
        name: 'pg_ident.conf of a standby, if a rule has a map',
        remove: () => {
          const [path, rules] = [join(n2.data, 'pg_hba.conf'), n2.text('pg_hba.conf')];
          writeFileSync(path, `${rules}local all reports peer map=reports\n`);
          const { undo } = deleteFile(join(n2.data, 'pg_ident.conf'));
          return { undo: () => [undo(), writeFileSync(path, rules)] };
        },
      },
      {
        name: "pgBackRest's file of a standby",
        remove: async () => {
          const environment = join(n3.data, 'environment');
          writeFileSync(environment, `PGBACKREST_CONFIG = '${join(cluster.folder, 'pgbackrest.conf')}'\n`);
          await n3.query(`alter system set archive_command = '${archiveCommand}'`);
          return {
            undo: () => n3.query('alter system reset archive_command').then(() => rmSync(environment)),
          };
        },
        named: [about(n3, 'pgbackrest\\.conf')],
      },
    ],
  },
  {
    title: 'the library',
    // A test must not remove the library of an installation.
    rows:
      gateLibrary(installation.binDirectory, () => undefined) === 'missing'
        ? [
            {
              name: 'pg_keeper.so',
              remove: () => deleteFile(join(libraries, 'pg_keeper.so')),
              named: [n1, n2].map((host) => about(host, 'pg_keeper\\.so')),
            },
          ]
        : [],
  },
  {
    title: 'the password file',
    reloads: hosts,
    rows: [
      {
        name: 'the password file',
        remove: () => deleteFile(join(cluster.folder, 'secret', 'pgpass')),
        named: [/the password file \S+secret\/pgpass is missing/],
      },
    ],
  },
  {
    title: 'rights of an election',
    reloads: hosts,
    rows: [
      right('execute on function pg_promote', /pg_promote/),
      right('alter system on parameter primary_conninfo', /primary_conninfo/),
      right('pg_checkpoint', /pg_checkpoint/),
    ],
  },
  {
    title: 'other rights',
    reloads: hosts,
    rows: [
      sql('REPLICATION', 'alter role pgkeeper noreplication', 'alter role pgkeeper replication', /replicat/i),
      right('pg_signal_backend', /pg_signal_backend/),
      right('insert on pgkeeper.events', /pgkeeper\.events/),
      right('execute on function pg_ls_dir(text, boolean, boolean)', /pg_ls_dir/),
    ],
  },
  {
    title: 'objects',
    reloads: hosts,
    rows: [
      object('table', 'pgkeeper.settings', /pgkeeper\.settings/),
      object('function', 'pgkeeper.switchover', /pgkeeper\.switchover/, '(text)'),
      sql(
        'a trigger of the registry',
        'alter table pgkeeper.node_plan disable trigger changed',
        'alter table pgkeeper.node_plan enable trigger changed',
        /pgkeeper\.node_plan/,
      ),
      object('function', 'pgkeeper_pool.login', /pgkeeper_pool\.login/, '(text)'),
    ],
  },
  {
    title: "dblink and the pools' role",
    reloads: hosts,
    rows: [
      sql(
        'dblink',
        'drop extension dblink',
        'create extension dblink; grant execute on function dblink_connect_u(text, text) to pgkeeper',
        /dblink/,
      ),
      sql(
        "the pools' role",
        'alter role pgkeeper_pool rename to gone_pool',
        'alter role gone_pool rename to pgkeeper_pool',
        /the role pgkeeper_pool does not exist/,
      ),
    ],
  },
  {
    title: "the workers' role",
    reloads: hosts,
    rows: [
      sql(
        "the workers' role",
        'alter role pgkeeper rename to gone_worker',
        'alter role gone_worker rename to pgkeeper',
        /"pgkeeper"/,
      ),
    ],
  },
  { title: 'the right to monitor', reloads: hosts, rows: [right('pg_monitor', /pg_monitor/)] },
  {
    title: 'the fence',
    reloads: [n1],
    rows: [
      {
        name: 'the lines that fence a former master',
        remove: async () => {
          for (const host of hosts) await host.switchOff();
          await n1.boot();
          assert.match(n1.text('postgresql.auto.conf'), /^pg_keeper\.fenced/m);
          await n1.query('alter system reset all');
          await n1.pgCtl('restart', '-l', `${n1.data}.start.log`);
          n1.startWorker();
          await until('its worker runs', async () => (await n1.query(workersSql)).length > 0);
          assert.deepEqual(await n1.query('select where not pg_is_in_recovery()'), []);
          for (const host of [n2, n3]) await host.boot().then(() => host.startWorker());
          return { undo: () => undefined, isBack: () => cluster.untilWhole() };
        },
      },
    ],
  },
];

/** As "NODE: MESSAGE", from every node. A message about a password is followed by its fix. */
async function findings(): Promise<readonly string[]> {
  const query = `select concat(node, ': ', message, case when message ~ 'password' then '; ' || fix end) as text from pgkeeper.findings where message !~ 'overload'`;
  const rows = await Promise.all([n1, n3].map((host) => host.query(query)));
  return [...new Set(rows.flat().map((row) => String(row.text)))];
}

async function untilHealthy(): Promise<void> {
  const isHealthy = async () => {
    assert.deepEqual(await findings(), []);
    return (await cluster.untilWhole()) === n1;
  };
  await until('n1 is the master of a cluster without findings', isHealthy, 90_000, 500);
}

const reload = (some: readonly SetupHost[]) => Promise.all(some.map((host) => host.pgCtl('reload')));

/** Returns the rows that are neither repaired nor named, and the last findings. */
async function awaitOutcomes(removed: ReadonlyMap<Row, Removed>) {
  const open = new Set(removed.keys());
  let found: readonly string[] = [];
  await pollUntil({ timeoutMs: outcomeTimeoutMs, everyMs: 500 }, async () => {
    found = await findings();
    for (const row of open) {
      const isNamed = row.named?.length && row.named.every((one) => found.some((text) => one.test(text)));
      if (isNamed || (await removed.get(row)?.isBack?.())) open.delete(row);
    }
    return open.size === 0;
  });
  return { open, found };
}

async function play(context: TestContext, { rows, reloads = [], restartsWorkers = [] }: Round) {
  await untilHealthy();
  // The workers repair much after a reload, so they must be done with that of the last round.
  if (reloads.length === 0) await delay(4000);
  const removed = new Map<Row, Removed>();
  try {
    for (const host of restartsWorkers) await host.killWorker();
    for (const row of rows) removed.set(row, await row.remove());
    await reload(reloads);
    for (const host of restartsWorkers) host.startWorker();
    const { open, found } = await awaitOutcomes(removed);
    for (const row of rows)
      await context.test(row.name, () =>
        assert.ok(!open.has(row), `neither repaired nor named in ${JSON.stringify(found)}`),
      );
  } finally {
    for (const { undo } of [...removed.values()].reverse()) await undo();
    await reload(hosts);
    for (const host of hosts) if (!host.workerRuns) host.startWorker();
  }
}

describe('a part of the cluster is removed', { concurrency: false, skip }, () => {
  before(async () => {
    for (const host of hosts) host.findsGate = false;
    mkdirSync(libraries);
    copyFileSync(join(builtGate ?? '', 'pg_keeper.so'), join(libraries, 'pg_keeper.so'));
    const settings = [
      `dynamic_library_path=${libraries}:$libdir`,
      'wal_log_hints=on',
      'pg_keeper.keepalive_count=5',
    ];
    await cluster.create(settings, periods);
    await succeeds(cluster.run(n1, 'set', 'work_mem=5MB'));
  });
  after(() => cluster.remove());

  test('every file of a settled node has a row', () => {
    const present = Object.keys(workerFiles).filter((path) =>
      hosts.some(({ data }) => existsSync(join(data, path))),
    );
    const listed = [...stateFiles, ...filesWithOwnRows, ...unneededFiles];
    assert.deepEqual(
      present.filter((path) => !listed.includes(path)),
      [],
    );
  });

  const chosen = process.env['PGKEEPER_TEST_CASES']?.split(',') ?? [''];
  for (const round of rounds) {
    const { reloads, restartsWorkers } = round;
    const then = restartsWorkers ? 'and the worker restarts' : reloads ? 'with a reload' : 'without a reload';
    const title = `${round.title}, ${then}`;
    if (chosen.some((part) => title.includes(part)))
      test(title, (context) =>
        play(context, round).catch((error: unknown) => {
          throw withLogs(error, hosts.map((host) => host.workerLog.slice(-4000)).join('\n'));
        }),
      );
  }
});
