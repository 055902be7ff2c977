/**
 * Each fault raises a Prometheus alert of its severity, and planned work raises none. Each case changes a real scrape of a
 * healthy cluster. The findings of `faults` come from a poll, through the workers' own code.
 */
import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import type { ClusterPoll } from '../../../src/cluster/polls/cluster-poll.js';
import type { MasterHealth } from '../../../src/cluster/polls/master-health.js';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { reasons } from '../../../src/core/model/reasons.js';
import { holdNames } from '../../../src/core/model/types.js';
import { FindingLedger } from '../../../src/daemon/jobs/findings/finding-ledger.js';
import { diagnose } from '../../../src/diagnosis/diagnose.js';
import { publishedDiagnosis } from '../../../src/diagnosis/published.js';
import type { WorkerReport } from '../../../src/postgres/reports/worker-report.js';
import { findingCodes } from '../../../src/text/finding-codes.js';
import { registryCodes } from '../../../src/text/other-codes.js';
import { parseState } from '../../../src/text/worker-state.js';
import { clusterOf, gone, registry } from '../../support/cluster-polls.js';
import { assertPromtoolAccepts, deployFolder, isInstalled } from '../../support/prometheus.js';
import { skipLoudly } from '../../support/skip.js';

const rulesFile = join(deployFolder, 'prometheus/pgkeeper-alerts.yml');
const nodes = ['n1', 'n2', 'n3'];
const scrape = readFileSync(join(deployFolder, '../test/support/healthy-scrape.prom'), 'utf8');
const healthy: readonly (readonly [string, string])[] = [
  ...[...scrape.matchAll(/^(pgkeeper.*node_name="(\w+)".*)\} (\S+)$/gm)].map(
    ([, name, node, value = '']) => [`${name},job="pgkeeper",instance="${node}"}`, value] as const,
  ),
  ...nodes.map((node) => [`up{job="pgkeeper",instance="${node}",team="db"}`, '1'] as const),
];

/** The changes begin after two minutes. */
interface Case {
  readonly name: string;
  /** The first match gives a series its new value. Null: the series ends. */
  readonly changes?: readonly (readonly [RegExp, number | null])[];
  /** Every worker that answers has these. */
  readonly added?: readonly (readonly [metric: string, labels: string, value: number])[];
  /** Only these have `added`. */
  readonly addedOn?: readonly string[];
  readonly down?: string;
  readonly alerts: readonly string[];
  /** The alerts have these. */
  readonly labels?: string;
}

const lasts = (code: string, subject = '', level = 'problem') =>
  ['finding', `level="${level}",code="${code}",topic="t",subject="${subject}",lasting="true"`, 1] as const;
const expected = (code: string, subject = '') =>
  ['expected_finding', `code="${code}",subject="${subject}"`, 1] as const;

const withoutN3 = [
  [/last_contact.*peer="n3"/, 600],
  [/votes_held.*"n1"/, 2],
  [/can_fail_over/, 0],
] as const;
const serverDown = [
  ...withoutN3,
  [/(server_up|streaming|is_standby|diagnosis_ok).*node_name="n3"/, 0],
] as const;
const noLease = [/is_master/, 0] as const;
const noDiagnosis = [/diagnosis_ok/, 0] as const;

const cases: readonly Case[] = [
  { name: 'a healthy cluster', alerts: [] },
  {
    name: 'a lost host',
    down: 'n3',
    changes: withoutN3,
    added: [lasts('unreachable', 'n3'), lasts('failover')],
    alerts: ['WorkerDown', 'Problem', 'CannotFailOver'],
  },
  {
    name: "a stopped worker, with its target's labels,",
    down: 'n3',
    alerts: ['WorkerDown'],
    labels: 'team="db"',
  },
  { name: 'a doubtful failover', added: [lasts('failover', '', 'warning')], alerts: ['Warning'] },
  { name: 'a cluster of two nodes', added: [lasts('two-nodes', '', 'warning')], alerts: [] },
  {
    name: "a master without its lease, which only the standbys' workers report,",
    down: 'n1',
    changes: [[/master_without_lease/, 1]],
    added: [lasts('without-lease', 'n1')],
    alerts: ['WorkerDown', 'Problem'],
  },
  {
    name: 'a master that has gone down without its lease',
    changes: [noLease],
    added: [lasts('without-lease', 'n1')],
    alerts: ['NoMaster', 'Problem'],
  },
  {
    name: 'a master without its lease, which no worker has diagnosed,',
    changes: [noLease, [/master_without_lease/, 1], noDiagnosis],
    alerts: ['NoMaster'],
  },
  { name: 'a cluster whose servers are all down', changes: [noLease, noDiagnosis], alerts: ['NoMaster'] },
  {
    name: 'a cluster that no worker diagnoses, as critical,',
    changes: [noDiagnosis],
    alerts: ['NoDiagnosis'],
    labels: 'severity="critical"',
  },
  {
    name: 'a host in maintenance',
    down: 'n3',
    changes: [...withoutN3, [/slot_retained.*n3/, 9e9]],
    added: [expected('maintenance', 'n3')],
    alerts: [],
  },
  {
    name: 'a slow restart or a rebuild',
    changes: [...serverDown, [/sync_standbys_required/, 0]],
    added: [expected('unreachable', 'n3'), expected('degraded')],
    alerts: [],
  },
  {
    name: 'a fault beside maintenance',
    down: 'n2',
    added: [expected('maintenance', 'n3')],
    alerts: ['WorkerDown'],
  },
  { name: 'a removed node', down: 'n3', changes: [[/peer="n3"/, null]], alerts: [] },
  {
    name: 'a removed node that still runs',
    changes: [[/peer="n3"|^pgkeeper_(?!build_info).*node_name="n3"/, null]],
    alerts: [],
  },
  {
    name: 'a node that has dropped out by itself',
    changes: [[/diagnosis_ok.*"n3"/, 0]],
    added: [lasts('removed', 'n3')],
    addedOn: ['n3'],
    alerts: ['Problem'],
  },
];

function testOf(
  { name, changes = [], added = [], addedOn = nodes, down, alerts, labels = '' }: Case,
  minutes: number,
): object {
  const after = (series: string, value: string): string | number | null => {
    if (series.includes(`instance="${down}"`)) return series.startsWith('up') ? 0 : null;
    const change = changes.find(([pattern]) => pattern.test(series));
    return change === undefined ? value : change[1];
  };
  const kept = healthy.map(([series, value]) => {
    const next = after(series, value);
    return { series, values: `${value} ${value} ${next === null ? 'stale' : `${next}x45`}` };
  });
  const more = addedOn
    .filter((node) => node !== down)
    .flatMap((node) =>
      added.map(([metric, labels, value]) => ({
        series: `pgkeeper_${metric}{cluster_name="pgkeeper",node_name="${node}",${labels}}`,
        values: `_ _ ${value}x45`,
      })),
    );
  const firing = `ALERTS{alertstate="firing",${labels}}`;
  const promql_expr_test = [
    {
      expr: `count by (alertname) (last_over_time(${firing}[1h]))`,
      eval_time: `${minutes}m`,
      exp_samples: alerts.map((alert) => ({ labels: `{alertname="Pgkeeper${alert}"}`, value: 1 })),
    },
  ];
  return { name, interval: '1m', input_series: [...kept, ...more], promql_expr_test };
}

function assertAlerts(context: TestContext, list: readonly Case[], minutes: number): void {
  if (!isInstalled('promtool')) {
    skipLoudly(context, 'promtool is not installed');
    return;
  }
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-alerts-'));
  context.after(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'test.json');
  writeFileSync(
    file,
    JSON.stringify({ rule_files: [rulesFile], tests: list.map((one) => testOf(one, minutes)) }),
  );
  assertPromtoolAccepts(['test', 'rules', file]);
}

for (const one of cases)
  test(`${one.name} raises ${one.alerts.join(' and ') || 'no alert'}`, (context) =>
    assertAlerts(context, [one], 40));

const withReport = (name: string, report: Partial<WorkerReport>) =>
  clusterOf({ [name]: { poll: { logins: { failures: [], endDates: [], ...report } } } });
const withHealth = (health: Partial<MasterHealth>): ClusterPoll => ({
  ...clusterOf(),
  masterHealth: {
    oldestIds: null,
    blockers: [],
    isReadOnly: false,
    archive: null,
    largeSlots: [],
    overflow: null,
    ...health,
  },
});
const archiving = { failsOn: null, isSuspended: false, isStalled: false, delaySeconds: 300 };
const failingLogin = (isRejected: boolean) =>
  withReport('n2', { failures: [{ server: 'n3', login: 'replication', error: 'no', isRejected }] });
const workersOf = (...names: readonly string[]) =>
  names.map((node) => ({ node, state: parseState('standby:connected'), silentMs: 100, ageMs: 60_000 }));
const lapse = {
  state: 'in-use',
  withoutLeaseMs: 5000,
  graceLeftMs: null,
  watcher: 7,
  graceMs: 60_000,
} as const;
const inZones = registry.nodes.map((node) => ({ ...node, zone: node.name === 'n3' ? 'b' : 'a' }));
const pause = registry.nodes.map((node) => (node.name === 'n1' ? { ...node, pause: 'on' as const } : node));
const overdue = {
  endedAt: 1,
  intervalMs: 1,
  isScheduled: true,
  isOverdue: true,
  runningSince: null,
  failure: null,
};

/** The faults for which release 0.9.0 had a rule, by that rule's name: the finding, the rule's severity, and the minutes until the alert. */
const faults: readonly (readonly [
  rule: string,
  code: string,
  'critical' | 'warning',
  minutes: number,
  ClusterPoll,
])[] = [
  [
    'MasterWithoutLease',
    'without-lease',
    'critical',
    0.25,
    clusterOf({ n1: { state: null, observation: { gate: { state: 'open', run: '1', permit: lapse } } } }),
  ],
  ['CommitsHeld', 'commits-wait', 'critical', 1, clusterOf({ n1: { observation: { names: holdNames } } })],
  [
    'GateClosed',
    'gate-closed',
    'critical',
    1,
    clusterOf({ n1: { observation: { gate: { state: 'closed', run: '1' } } } }),
  ],
  ['ServerDown', 'unreachable', 'critical', 1, clusterOf({ n3: { failure: gone } })],
  [
    'ServerDown',
    'unreachable',
    'critical',
    1,
    clusterOf({ n3: { state: 'standby:ready', poll: { workers: workersOf('n1', 'n2') } } }),
  ],
  [
    'ServerDown',
    'unreachable',
    'critical',
    1,
    clusterOf({ n3: { state: 'standby:ready', failure: { kind: 'too-many-connections', message: '' } } }),
  ],
  ['SyncDegraded', 'degraded', 'critical', 1, clusterOf({}, { syncNeeded: 0, syncMembers: [] })],
  [
    'SyncDegraded',
    'too-few-standbys',
    'warning',
    1,
    clusterOf({}, { syncWished: 2, syncWish: 'FIRST 2 (n2, n3)' }),
  ],
  ['OneZone', 'one-zone', 'warning', 1, clusterOf({}, { nodes: inZones })],
  [
    'PeerUnreachable',
    'no-session',
    'warning',
    1,
    clusterOf({
      n2: { poll: { workers: workersOf('n1', 'n2', 'n3') } },
      n3: { poll: { workers: workersOf('n1', 'n3') } },
    }),
  ],
  ['VotesLost', 'no-vote', 'warning', 1, clusterOf({ n3: { poll: { voteHolder: null } } })],
  [
    'StandbyNotStreaming',
    'not-streaming',
    'critical',
    1,
    clusterOf({ n1: { observation: { replication: [] } }, n3: { observation: { walReceiver: null } } }),
  ],
  [
    'ReplicationLag',
    'far-behind',
    'warning',
    15,
    clusterOf({ n1: { observation: { received: parseLsn('1/0') } } }),
  ],
  ['RetainedWal', 'slot-keeps-wal', 'warning', 15, withHealth({ largeSlots: [{ name: 's', bytes: 6e9 }] })],
  ['PausedForLong', 'paused', 'critical', 60, clusterOf({}, { nodes: pause })],
  [
    'ArchiveFailing',
    'archive-failing',
    'critical',
    3,
    clusterOf({ n1: { poll: { archiver: { failsOn: '1', isSuspended: false } } } }),
  ],
  [
    'ArchiveFailing',
    'archive-suspended',
    'critical',
    3,
    clusterOf({ n1: { poll: { archiver: { failsOn: null, isSuspended: true } } } }),
  ],
  [
    'ArchiveFailing',
    'archive-stalled',
    'critical',
    3,
    withHealth({ archive: { ...archiving, isStalled: true } }),
  ],
  ['ArchiveBehind', 'archive-behind', 'warning', 15, withHealth({ archive: archiving })],
  ['BackupOverdue', 'backup-overdue', 'warning', 1, withReport('n1', { backup: overdue })],
  [
    'ProgramReplaced',
    'replaced',
    'warning',
    1,
    clusterOf({ n3: { poll: { hostNotices: ['pgkeeper host replaced n3'] } } }),
  ],
  ['LoginFails', 'login-fails', 'critical', 1, failingLogin(true)],
  ['LoginFails', 'login-in-doubt', 'critical', 3, failingLogin(false)],
  [
    'ExpiresSoon',
    'expires-soon',
    'warning',
    1,
    withReport('n1', {
      endDates: [{ kind: 'password', subject: 'pgkeeper', at: Date.now() + 29 * 86_400_000 }],
    }),
  ],
];

/** What the metrics show when the workers have polled this cluster for that long. */
function findingsAfter(cluster: ClusterPoll, minutes: number): NonNullable<Case['added']> {
  const ledger = new FindingLedger(1);
  for (const now of [0, minutes]) ledger.take(publishedDiagnosis(diagnose({ cluster })), now);
  return ledger.findings
    .filter(({ isLasting }) => isLasting)
    .map(({ code, node, severity }) => lasts(code, node ?? '', severity));
}

test('the fault of each former rule raises an alert of the same severity, in time', (context) => {
  const list = faults.map(([rule, code, severity, minutes, cluster]): Case => {
    const ofFault = (after: number) =>
      findingsAfter(cluster, after).filter(([, labels]) =>
        labels.startsWith(`level="${severity === 'critical' ? 'problem' : 'warning'}",code="${code}"`),
      );
    assert.deepEqual(ofFault(minutes - 0.1), [], `${rule}: ${code} is early`);
    assert.notDeepEqual(ofFault(minutes), [], `${rule}: ${code} is missing`);
    return {
      name: `${rule}: ${code}`,
      added: ofFault(minutes).slice(0, 1),
      alerts: [severity === 'critical' ? 'Problem' : 'Warning'],
      labels: `severity="${severity}",code="${code}"`,
    };
  });
  assertAlerts(context, list, 2);
});

test("the slot of pgkeeper's own node, and a short wait for the archive, are no findings", () => {
  const largeSlots = [{ name: 'pgkeeper_node_n3', bytes: 6e9 }];
  assert.deepEqual(
    findingsAfter(withHealth({ largeSlots, archive: { ...archiving, delaySeconds: 240 } }), 60),
    [],
  );
});

test('the manual gives the finding for each former rule', () => {
  const rows = readFileSync(join(deployFolder, '../docs/prometheus.md'), 'utf8').split('\n');
  for (const [rule, code] of faults)
    assert.ok(
      rows.some((row) => row.startsWith(`| \`Pgkeeper${rule}\``) && row.includes(`\`${code}\``)),
      `${rule}: ${code}`,
    );
});

test('pgkeeper help knows the code of every alert', () => {
  for (const rule of readFileSync(rulesFile, 'utf8').split('- alert: ').slice(1)) {
    const [, code = ''] = /^ +code: (\S+)$/m.exec(rule) ?? [];
    const hasCodeOfSeries = /^Pgkeeper(Problem|Warning|DiskTrouble|ArchiveGap)\n/.test(rule);
    assert.ok(hasCodeOfSeries || code in reasons || code in findingCodes || code in registryCodes, rule);
  }
});
