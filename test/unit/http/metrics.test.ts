/** /metrics without a server, the counting of elections, and the shipped files for Prometheus. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import type { Lsn } from '../../../src/core/formats/lsn.js';
import type { ReasonRecord } from '../../../src/core/model/reasons.js';
import type { ServerFigures } from '../../../src/core/model/server-figures.js';
import type { NodeView } from '../../../src/core/node-view.js';
import { DecisionTally } from '../../../src/http/metrics/decision-tally.js';
import { metricsRoute } from '../../../src/http/metrics/metrics-route.js';
import { poll } from '../../support/core-state.js';
import { decision, masterView, standbyView, startingView } from '../../support/hook-fixtures.js';
import { inUse } from '../../support/permit-polls.js';
import { assertPromtoolAccepts, deployFolder, isInstalled } from '../../support/prometheus.js';
import { skipLoudly } from '../../support/skip.js';

const finding = { severity: 'warning', code: 'pool-fails', topic: 'pgbouncer', node: 'n2', isLasting: true };
const expected = { ...finding, code: 'maintenance', isLasting: false, isExpected: true };
const figures: ServerFigures = {
  version: 150_010,
  pendingRestart: false,
  replayedAt: null,
  slots: [{ name: 'pgkeeper_node_n2', bytes: 700 }],
  replayLags: [{ name: 'n2', seconds: 0.25 }],
  archive: { failsOn: null, isSuspended: false, isStalled: false, delaySeconds: 2 },
};
const logins = {
  logins: [{ server: 'n2', login: 'worker', fails: false }],
  endDates: [{ kind: 'crl', subject: '/etc/root.crl', at: 1_800_000_000_000 }],
};
const sender = {
  name: 'n2',
  state: 'streaming',
  sentLsn: 5000n as Lsn,
  flushLsn: 4900n as Lsn,
  replayLsn: 4000n as Lsn,
  priority: 1,
};
/** It has a value for every metric. */
const fullView: NodeView = {
  ...masterView,
  lagBytes: 0,
  isInTwoZones: true,
  peers: [{ name: 'n2', lastContactMs: 1500 }],
  server: poll({
    inRecovery: false,
    received: 5000n as Lsn,
    registry: null,
    replication: [sender],
    gate: { state: 'open', run: '1' },
  }),
};
const crashFailover = [
  decision('master-crashed', 10_000, { silentMs: 4000 }),
  decision('election-started', 10_020),
  decision('master-ready', 10_250),
];

function tallyOf(records: readonly ReasonRecord[]): DecisionTally {
  const tally = new DecisionTally();
  for (const record of records) tally.add(record);
  return tally;
}

function scraperOf(view: NodeView, read = () => Promise.resolve(figures), clusterName = 'shop') {
  const source = { view: () => view, clusterName: () => clusterName, isLive: () => true, version: '1.2.3' };
  const route = metricsRoute(
    source,
    tallyOf(crashFailover),
    read,
    undefined,
    () => logins,
    async () => ({ endedAt: 1_800_000_000, intervalSeconds: 3600 }),
    () => ({ isCurrent: true, canFailOver: true, findings: [finding, expected] }),
  );
  return async (query = '') => {
    const { status, body } = await route.answer(new URLSearchParams(query), true);
    const text = String(body);
    const value = (name: string, label = '') =>
      text
        .split('\n')
        .find((line) => line.startsWith(`${name}{`) && line.includes(label))
        ?.split(' ')
        .at(-1);
    return { status, text, value };
  };
}

test('a master shows its lease, and the lag and retained WAL of each standby', async () => {
  const { value } = await scraperOf(fullView)();
  assert.equal(value('pgkeeper_is_master', 'cluster_name="shop",node_name="n1"'), '1');
  assert.equal(value('pgkeeper_lease_remaining_seconds'), '9');
  assert.equal(value('pgkeeper_standby_flush_lag_bytes', 'standby="n2"'), '100');
  assert.equal(value('pgkeeper_standby_replay_lag_bytes', 'standby="n2"'), '1000');
  assert.equal(value('pgkeeper_slot_retained_wal_bytes', 'slot="pgkeeper_node_n2"'), '700');
  assert.equal(value('pgkeeper_last_contact_seconds', 'peer="n2"'), '1.5');
});

test('decisions from before the listener started are counted, and only once', async () => {
  const scrape = scraperOf(fullView);
  for (const { value } of [await scrape(), await scrape()]) {
    assert.equal(value('pgkeeper_elections_won_total', 'kind="failover"'), '1');
    assert.equal(value('pgkeeper_takeover_duration_seconds_sum', 'kind="failover"'), '0.25');
    assert.equal(value('pgkeeper_decisions_total', 'code="master-crashed",level="warning"'), '1');
    assert.equal(value('pgkeeper_decisions_total', 'code="disk-full"'), '0');
  }
});

test('a scrape sends no SQL to a server that is down, and leaves out what is unknown', async (context) => {
  const read = context.mock.fn(() => Promise.resolve(figures));
  const { value } = await scraperOf(startingView, read)();
  assert.equal(value('pgkeeper_server_up'), '0');
  assert.equal(value('pgkeeper_timeline'), undefined);
  assert.equal(read.mock.callCount(), 0);
});

test('scrapes answer without a query that hangs or fails, and share one', async (context) => {
  for (const outcome of [() => new Promise<never>(() => undefined), () => Promise.reject(new Error('no'))]) {
    const read = context.mock.fn(outcome);
    const scrape = scraperOf(fullView, read);
    for (const { value } of await Promise.all([scrape(), scrape()])) {
      assert.equal(value('pgkeeper_is_master'), '1');
      assert.equal(value('pgkeeper_server_query_ok'), '0');
    }
    assert.equal(read.mock.callCount(), 1);
  }
});

test('format=patroni has the names that dashboards read, in every role', async () => {
  const read = `primary replica standby_leader sync_standby postgres_running postgres_streaming
    postgres_in_archive_recovery xlog_paused pending_restart cluster_unlocked is_paused failsafe_mode_is_active
    xlog_location xlog_received_location xlog_replayed_location postmaster_start_time dcs_last_seen version
    postgres_server_version postgres_timeline`.split(/\s+/);
  const locations = [];
  for (const view of [masterView, standbyView, startingView]) {
    const { value } = await scraperOf(view)('format=patroni');
    for (const name of read) assert.ok(value(`patroni_${name}`, 'scope="shop",name="n1"'), name);
    locations.push(value('patroni_xlog_location'));
  }
  assert.deepEqual(locations, ['5000', '0', '0']);
});

test('an unknown format is refused', async () => {
  assert.equal((await scraperOf(fullView)('format=xml')).status, 400);
});

test('the failover of a silent master lasts from its last answer, through every round', () => {
  const tally = tallyOf([
    decision('master-suspected', 1000, { silentMs: 500 }),
    decision('master-suspected', 13_000, { silentMs: 3000 }),
    decision('election-started', 13_010),
    decision('master-crashed', 20_000, { silentMs: 10_000 }),
    decision('election-started', 20_010),
    decision('master-ready', 20_500),
  ]);
  assert.deepEqual(tally.lastTakeover, { kind: 'failover', durationMs: 10_500 });
});

test('a switchover and a re-election are no failover', () => {
  const tally = tallyOf([
    decision('election-started', 0),
    decision('handover-received', 1000),
    decision('master-ready', 1200),
    decision('lease-kept', 2000),
    decision('former-master', 3000),
    decision('master-ready', 3300),
  ]);
  assert.deepEqual(tally.electionsWon, { failover: 0, switchover: 1, 're-election': 2 });
  assert.deepEqual(tally.takeUnread(), [{ kind: 'switchover', durationMs: 200 }]);
});

test('a wait in strict mode counts as held commits, although the synchronous set stays', async () => {
  assert.equal((await scraperOf(fullView)()).value('pgkeeper_commits_held'), '0');
  assert.equal((await scraperOf({ ...fullView, waitsStrictly: true })()).value('pgkeeper_commits_held'), '1');
});

test('a master without its lease shows, with the time that it has left', async () => {
  const { value } = await scraperOf({
    ...fullView,
    masterLapse: { ...inUse, watcher: 7, graceMs: 60_000 },
  })();
  assert.equal(value('pgkeeper_master_without_lease'), '1');
  assert.equal(value('pgkeeper_master_grace_remaining_seconds'), '51.2');
  assert.equal((await scraperOf(fullView)()).value('pgkeeper_master_without_lease'), '0');
});

test('the manual lists every metric and alert, and the alerts use only metrics that exist', async () => {
  const { text } = await scraperOf(fullView)();
  const manual = ['metrics', 'prometheus']
    .map((page) => readFileSync(join(deployFolder, `../docs/${page}.md`), 'utf8'))
    .join();
  const rules = readFileSync(join(deployFolder, 'prometheus/pgkeeper-alerts.yml'), 'utf8');
  for (const [, name] of [...text.matchAll(/^# TYPE pgkeeper_(\w+)/gm), ...rules.matchAll(/alert: (\w+)/g)])
    assert.ok(manual.includes(`\`${name}\``), name);
  for (const [name] of rules.matchAll(/(?<!")pgkeeper_\w+/g)) assert.ok(text.includes(`\n${name}{`), name);
});

test('the metrics that only the rules of release 0.9.0 read still exist', async () => {
  const { text } = await scraperOf(fullView)();
  const names = `archive_delay_seconds archive_failing backup_interval_seconds can_fail_over commits_held
    commits_in_two_zones expiry_time_seconds gate_refuses_commits is_standby
    last_backup_time_seconds login_failing paused replay_lag_bytes server_program_replaced server_up
    slot_retained_wal_bytes streaming sync_standbys_configured sync_standbys_required voters
    votes_held`;
  for (const name of names.split(/\s+/)) assert.ok(text.includes(`\npgkeeper_${name}{`), name);
});

test('promtool accepts the metrics and the configuration, and the alerts pass their tests', async (context) => {
  if (!isInstalled('promtool')) return skipLoudly(context, 'promtool is not installed');
  const { text } = await scraperOf(fullView, undefined, 'a "quoted" \\ name\n')();
  assertPromtoolAccepts(['check', 'metrics'], text);
  assertPromtoolAccepts(['check', 'config', 'prometheus.yml']);
  assertPromtoolAccepts(['test', 'rules', 'pgkeeper-alerts.test.yml']);
});

test('a worker loads prom-client only with the listener', async () => {
  const loadsAtOnce = async (file: string): Promise<boolean> => {
    const { metafile } = await build({
      entryPoints: [fileURLToPath(new URL(`../../../src/daemon/${file}`, import.meta.url))],
      ...{
        bundle: true,
        write: false,
        metafile: true,
        platform: 'node',
        format: 'esm',
        packages: 'external',
      },
      plugins: [
        {
          name: 'no later imports',
          setup: ({ onResolve }) =>
            onResolve({ filter: /^\./ }, ({ kind }) =>
              kind === 'dynamic-import' ? { external: true } : null,
            ),
        },
      ],
    });
    return Object.values(metafile.inputs).some(({ imports }) =>
      imports.some(({ path }) => path === 'prom-client'),
    );
  };
  assert.deepEqual([await loadsAtOnce('worker.js'), await loadsAtOnce('http/http-routes.js')], [false, true]);
});
