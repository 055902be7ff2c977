/** What `check` concludes from the facts of a server and of a cluster. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Report, reportLines, settingRows } from '../../../src/check/report.js';
import { about, type Finding, problemOf } from '../../../src/cluster/diagnosis/finding.js';
import { forecastOf } from '../../../src/cluster/diagnosis/forecast/forecast.js';
import { findingsOfServer } from '../../../src/cluster/diagnosis/prerequisites/server.js';
import { workerGraceFindings } from '../../../src/cluster/diagnosis/prerequisites/worker-grace.js';
import { verdictFindings } from '../../../src/cluster/diagnosis/subjects/failover.js';
import type { Reach, ServerContext, ServerFacts } from '../../../src/cluster/polls/server-facts.js';
import { newestMajor, oldestMajor } from '../../../src/core/formats/postgres-versions.js';
import { validateSettingValues } from '../../../src/settings/check.js';
import { mergeEntries } from '../../../src/settings/sources.js';
import { clusterOf, factsOfServer, gone, goodSettings, voterOf } from '../../support/cluster-polls.js';
import { checked } from '../../support/diagnosis.js';

const context: ServerContext = {
  programVersion: '0.1.0',
  others: ['n1', 'n3'],
  registered: true,
  hasPassword: false,
};

function bad(findings: readonly Finding[]): readonly Finding[] {
  return findings.filter((finding) => finding.level !== 'ok');
}

function judged(
  changes: Partial<ServerFacts>,
  name = 'n2',
  given: Partial<ServerContext> = {},
): readonly Finding[] {
  return bad(findingsOfServer(factsOfServer(name, changes), { ...context, ...given }));
}

function withSetting(name: string, value: string, source = 'configuration file'): Partial<ServerFacts> {
  return { settings: { ...goodSettings, [name]: { value, source } } };
}

function only(findings: readonly Finding[]): Finding {
  assert.equal(findings.length, 1, JSON.stringify(findings));
  return findings[0] ?? assert.fail();
}

test('a correctly configured server has no problem and no warning', () => {
  assert.deepEqual(judged({}), []);
  assert.deepEqual(judged({}, 'n1', { others: ['n2', 'n3'] }), []);
});

const prerequisites: readonly (readonly [string, string, RegExp])[] = [
  ['hot_standby', 'off', /pgkeeper set hot_standby=on; then pgkeeper restart --pending/],
  ['wal_level', 'minimal', /pgkeeper set wal_level=replica; then pgkeeper restart --pending/],
  ['wal_log_hints', 'off', /pgkeeper set wal_log_hints=on; then pgkeeper restart --pending/],
  ['full_page_writes', 'off', /pgkeeper set full_page_writes=on$/],
  ['max_wal_senders', '1', /pgkeeper set max_wal_senders=10/],
  ['synchronous_commit', 'local', /pgkeeper set synchronous_commit=on/],
  ['allow_alter_system', 'off', /pgkeeper set allow_alter_system=on/],
];
for (const [name, value, fix] of prerequisites) {
  test(`${name} = ${value} is a problem, with the statement that fixes it`, () => {
    const finding = only(judged(withSetting(name, value)));
    assert.equal(finding.level, 'problem');
    assert.equal(finding.topic, name);
    assert.match(finding.fix ?? '', fix);
  });
}

test('remote_write is a warning if synchronous replication is configured', () => {
  const changes = withSetting('synchronous_commit', 'remote_write');
  const { level, topic } = only(judged(changes));
  assert.deepEqual([level, topic], ['warning', 'synchronous_commit']);
  assert.deepEqual(judged({ ...changes, syncWish: '' }), []);
});

test('data checksums make wal_log_hints unnecessary', () => {
  const settings = {
    ...goodSettings,
    wal_log_hints: { value: 'off', source: null },
    data_checksums: { value: 'on', source: null },
  };
  assert.deepEqual(judged({ settings }), []);
});

test('* in synchronous_standby_names is every node', () => {
  assert.deepEqual(judged({ syncWish: '*', ...withSetting('synchronous_standby_names', '*') }), []);
});

test('an error in a configuration file is reported with its line', () => {
  const finding = only(judged({ fileMistake: 'postgresql.conf line 7: shared_bufers: unrecognized' }));
  assert.equal(finding.level, 'problem');
  assert.match(finding.text, /line 7: shared_bufers.* would not start again/);
});

test('an unknown name in synchronous_standby_names is a warning, and case is ignored', () => {
  assert.deepEqual(judged({ syncWish: 'N1, n3' }), []);
  assert.match(only(judged({ syncWish: 'n1, n9' })).text, /"n9", which is not a registered node/);
});

test('a standby that streams under another name than its own is a problem', () => {
  const finding = only(
    judged({ receiver: { status: 'streaming', host: 'n1', port: 1, name: 'walreceiver' } }),
  );
  assert.equal(finding.topic, 'application_name');
  assert.match(finding.fix ?? '', /ALTER SYSTEM SET primary_conninfo = .*application_name=n2/);
});

test('a standby without WAL, and one with its replay paused, are problems', () => {
  assert.equal(only(judged({ receiver: null })).topic, 'streaming');
  const unregistered = judged({ replayPaused: true }, 'n2', { registered: false });
  assert.match(only(unregistered).fix ?? '', /pg_wal_replay_resume/);
  const registered = only(across(clusterOf({ n2: { observation: { replayPaused: true } } })));
  assert.deepEqual([registered.level, registered.topic], ['problem', 'replay']);
});

test('missing rights are listed, with the command that grants them all', () => {
  const rights = Array.from({ length: 8 }, (_, i) => `right ${i}`);
  const finding = only(judged({ missingRights: rights }));
  assert.match(finding.text, /right 0, .*right 5 and 2 more$/);
  assert.match(
    finding.fix ?? '',
    /^GRANT right 7 TO "pgkeeper";\n.*psql -d \S+ -v role=pgkeeper -f .*deploy\/grants\.sql/m,
  );
  assert.match(only(judged({ replication: false })).fix ?? '', /ALTER ROLE "pgkeeper" REPLICATION/);
});

test('before PostgreSQL 15 only a superuser will do', () => {
  const found = judged({ versionNum: 140_023, version: '14.23' });
  assert.match(only(found).fix ?? '', /SUPERUSER/);
  assert.deepEqual(judged({ versionNum: 140_023, version: '14.23', superuser: true }), []);
});

test('a non-superuser needs a password in the conninfo, or the right to connect without one', () => {
  assert.match(only(judged({ dblinkWithoutPassword: false })).text, /only with a password/);
  assert.deepEqual(judged({ dblinkWithoutPassword: false }, 'n2', { hasPassword: true }), []);
});

test('missing objects, a missing dblink and another version of the objects are problems', () => {
  assert.match(only(judged({ schema: { kind: 'missing' } })).fix ?? '', /CREATE EXTENSION pg_keeper CASCADE/);
  assert.match(only(judged({ dblink: false })).fix ?? '', /CREATE EXTENSION dblink/);
  assert.match(only(judged({ schema: { kind: 'extension', version: '0.2.0' } })).fix ?? '', /newer pgkeeper/);
});

test('a setting given on the command line of the server cannot be changed, and that is a problem', () => {
  const finding = only(judged(withSetting('synchronous_standby_names', 'n1', 'command line')));
  assert.match(finding.text, /command line/);
});

test('an unknown major version is a problem, and an early minor version a warning', () => {
  for (const major of [oldestMajor - 1, newestMajor + 1]) {
    const [found] = judged({ versionNum: major * 10_000, superuser: true }, 'n2', { registered: false });
    assert.equal(found?.level, 'problem');
    assert.match(found.text, new RegExp(`PostgreSQL ${major}, .* only ${oldestMajor} to ${newestMajor}`));
  }
  assert.match(only(judged({ versionNum: 150_012, version: '15.12' })).fix ?? '', /install 15\.13 or newer/);
});

test('if a limit is lower than on the master, the fix for paused replay is a restart', () => {
  const master = factsOfServer('n1', withSetting('max_connections', '200'));
  const { text, fix } = only(judged({ replayPaused: true }, 'n2', { master, registered: false }));
  assert.match(text, /max_connections is lower than on the master n1/);
  assert.equal(fix, 'on n2: ALTER SYSTEM SET max_connections = 200; then restart this standby');
  const sameLimits = only(
    judged({ replayPaused: true }, 'n2', { master: factsOfServer('n1'), registered: false }),
  );
  assert.equal(sameLimits.fix, 'SELECT pg_wal_replay_resume();');
});

function reportOf(findings: readonly Finding[], ownConninfo = 'host=a'): Report {
  const source = { kind: 'flag', flag: '--priority' } as const;
  const values = mergeEntries([[{ name: 'priority', text: '7', source }]]);
  const where = { ownConninfo, dataDirectory: null };
  const server = { kind: 'asked', heard: { entries: [], dataDirectory: '/data' } } as const;
  const settings = { ...validateSettingValues(values, where), ...where, notes: [], server };
  return { settings, servers: [], cluster: null, findings };
}

test('advice is printed with its steps, and counts as no warning', () => {
  const text = reportLines(reportOf(workerGraceFindings(clusterOf()))).join('\n');
  assert.match(
    text,
    /^ADVICE {2}n1, n2, n3: worker_grace cannot keep.*^ +\S.*docs\/gate\.md.*^0 problems, 0 warnings/ms,
  );
});

const mixedFindings = [
  about('ok', 'n2', 'x', 'fine'),
  about('warning', 'n1', 'clock', 'late', 'set it'),
  about('warning', 'n3', 'clock', 'late', 'set it'),
  problemOf('none', null, 'sync', 'degraded'),
  problemOf('none', 'n2', 'streaming', 'no stream', 'fix it'),
];

test('the report has problems, then warnings, then a summary, and merges equal findings', () => {
  assert.deepEqual(reportLines(reportOf(mixedFindings)), [
    'PROBLEM n2: no stream',
    '        -> fix it',
    '',
    'PROBLEM degraded',
    '',
    'WARNING n1, n3: late',
    '        -> set it',
    '',
    '2 problems, 1 warning, 1 check passed (--verbose lists them)',
  ]);
  assert.equal(reportLines(reportOf(mixedFindings.slice(0, 1))).length, 1);
});

test('--verbose adds the passed checks, and every setting with its source', () => {
  const report = reportOf(mixedFindings);
  const lines = reportLines(report, { verbose: true, width: 1000 });
  assert.equal(lines.at(-1), '2 problems, 1 warning, 1 check passed');
  assert.match(lines.join('\n'), /set it\n\nok +n2: fine\n\nSettings of .*priority = 7 \(--priority\)/s);
  assert.ok(lines.includes("  pg_keeper.conninfo = host=a (this command's connection)"));
  for (const { name, value, source } of settingRows(report.settings)) {
    if (name === 'pg_keeper.conninfo') continue;
    const line = lines.find((candidate) => candidate.includes(name)) ?? '';
    assert.ok(line.includes(source), `${name}: ${line}`);
    if (value !== null) assert.ok(line.includes(value), `${name}: ${line}`);
  }
  assert.doesNotMatch(reportLines(reportOf([], ''), { verbose: true }).join('\n'), /conninfo ?=/);
});

test('the report fits 80 columns, except for commands, which are never wrapped', () => {
  const long = 'many words '.repeat(20).trim();
  const command = `cp ${'/a long path'.repeat(10)}`;
  const report = reportOf([problemOf('none', 'n1', 'x', long, `${long}\n${command}`)]);
  const lines = reportLines(report, { verbose: true, width: 80 }).flatMap((line) => line.split('\n'));
  assert.deepEqual(
    lines.filter((line) => line.length > 80).map((line) => line.trim()),
    [command],
  );
});

const allFacts = ['n1', 'n2', 'n3'].map((name) => factsOfServer(name));
const allReach: readonly Reach[] = ['n1', 'n2', 'n3'].flatMap((from) =>
  ['n1', 'n2', 'n3'].filter((to) => to !== from).map((to) => ({ from, to, reached: true, problem: null })),
);

function across(
  cluster = clusterOf(),
  facts: readonly ServerFacts[] = allFacts,
  reach: readonly Reach[] = allReach,
): readonly Finding[] {
  // These servers have the commit gate, whose absence would be a warning.
  const gate = { state: 'open', run: '1' } as const;
  const nodes = cluster.nodes.map(({ poll, ...node }) => ({
    ...node,
    poll: poll.kind === 'answered' ? { ...poll, observation: { ...poll.observation, gate } } : poll,
  }));
  return bad(checked({ cluster: { ...cluster, nodes }, servers: facts, reach })).filter(
    (finding) => !(finding.topic === 'node_name' && finding.level === 'warning'),
  );
}

test('a healthy cluster has no problem and no warning', () => {
  assert.deepEqual(across(), []);
});

test('a limit below that of the master is a problem, and one above it a warning', () => {
  const less = factsOfServer('n2', withSetting('max_connections', '50'));
  const found = only(across(clusterOf(), [allFacts[0] ?? less, less]));
  assert.equal(found.level, 'problem');
  assert.match(found.fix ?? '', /on n2: ALTER SYSTEM SET max_connections = 100/);
  const more = factsOfServer('n2', withSetting('max_connections', '200'));
  assert.equal(only(across(clusterOf(), [allFacts[0] ?? more, more])).level, 'warning');
});

test('a limit that is being lowered on every node needs a restart of the master first, and no other value', () => {
  const becoming = (name: string, afterRestart: string): ServerFacts => {
    const facts = factsOfServer(name);
    const limit = facts.settings['max_connections'];
    assert.ok(limit);
    return { ...facts, settings: { ...facts.settings, max_connections: { ...limit, afterRestart } } };
  };
  const fixWith = (onMaster: string) =>
    only(across(clusterOf(), [becoming('n1', onMaster), becoming('n2', '50')])).fix ?? '';
  assert.match(fixWith('50'), /^restart n1 first, .*pgkeeper restart --pending$/);
  assert.equal(fixWith('100'), 'pgkeeper set max_connections=100');
});

test('a one-way network fault is a problem of the node that cannot connect', () => {
  const reach = allReach.map((one) =>
    one.from === 'n2' && one.to === 'n3' ? { ...one, reached: false } : one,
  );
  const found = only(across(clusterOf(), allFacts, reach));
  assert.equal(found.node, 'n2');
  assert.match(found.text, /does not reach n3/);
});

test('a server that only this host cannot reach is a warning; if no host can, it is one problem', () => {
  const cluster = clusterOf({ n3: { failure: gone } });
  const others = allReach.filter((one) => one.from !== 'n3');
  assert.equal(
    across(cluster, allFacts.slice(0, 2), others).find((one) => one.topic === 'reachability')?.level,
    'warning',
  );
  const lost = others.map((one) => (one.to === 'n3' ? { ...one, reached: false } : one));
  const found = across(cluster, allFacts.slice(0, 2), lost).filter((one) => one.topic === 'reachability');
  assert.match(only(found).text, /nor from n1, n2/);
});

test('a server that refuses the password is not reported as down', () => {
  const refused = { kind: 'auth' as const, message: 'password authentication failed for user "pgkeeper"' };
  const cluster = clusterOf({ n3: { failure: refused } });
  const found = across(cluster, allFacts.slice(0, 2), []).filter((one) => one.topic === 'reachability');
  assert.match(only(found).fix ?? '', /rejects the login: correct its conninfo in pgkeeper\.node_info/);
  assert.doesNotMatch(only(found).fix ?? '', /if it is down/);
});

test('the longest lease_ttl must be shorter than the shortest failover timeout', () => {
  const slow = { poll: { keeperSettings: { keepalive_time: '20s' } } };
  const found = across(clusterOf({ n2: slow })).find((one) => one.topic === 'lease_ttl');
  assert.equal(found?.level, 'problem');
  assert.match(found?.text ?? '', /40s on n2.*15s on n1/);
});

test('an invalid setting on one node is a problem of that node', () => {
  const found = across(clusterOf({ n3: { poll: { keeperSettings: { lease_ttl: '1h' } } } }));
  assert.equal(only(found).node, 'n3');
  assert.match(only(found).text, /1h must be shorter/);
});

test('a server registered under another name than its own is a problem', () => {
  const found = across(clusterOf({ n2: { observation: { nodeName: 'nx' } } }));
  assert.match(only(found).fix ?? '', /^in postgresql.conf of n2: pg_keeper\.node_name = 'n2'/);
  const swapped = across(clusterOf({ n2: { observation: { nodeName: 'n3' } } }));
  assert.match(only(swapped).fix ?? '', /^its conninfo leads to the server of n3/);
});

test('a clock offset is a warning, unless the round trip time explains it', () => {
  assert.equal(only(across(clusterOf({ n2: { poll: { clockOffsetMs: 5000 } } }))).level, 'warning');
  assert.deepEqual(across(clusterOf({ n2: { poll: { clockOffsetMs: 1400, roundTripMs: 1000 } } })), []);
});

test('no worker beside a server is a problem', () => {
  const found = across(clusterOf({ n2: { state: null } }));
  assert.match(found.find((one) => one.topic === 'worker')?.text ?? '', /cannot be promoted/);
});

test('two nodes without a witness: a warning, and with quorum = strict a problem', () => {
  const pair = [voterOf('n1', 1), voterOf('n2', 2)];
  const of = { voters: pair, nodes: pair, syncMembers: ['n2'] };
  const facts = allFacts.slice(0, 2);
  assert.equal(across(clusterOf({}, of), facts, []).find((one) => one.topic === 'quorum')?.level, 'warning');
  const strict = { poll: { keeperSettings: { quorum: 'strict' } } };
  const found = across(clusterOf({ n1: strict, n2: strict }, of), facts, []);
  assert.equal(found.find((one) => one.topic === 'quorum')?.level, 'problem');
  const mixed = across(clusterOf({ n1: strict }, of), facts, []);
  assert.match(
    mixed.map(({ text }) => text).join(),
    /strict on n1 and auto on n2, and each worker uses its own setting/,
  );
  assert.doesNotMatch(found.map(({ text }) => text).join(), /each worker uses its own setting/);
  assert.doesNotMatch(
    mixed.map(({ text }) => text).join(),
    /two masters|quorum = strict|host is lost/,
    'neither holds',
  );
});

test('priority 0 on every standby is a problem, with the command that fixes it', () => {
  const never = { observation: { priority: 0 } };
  const [failover] = verdictFindings(forecastOf(clusterOf({ n2: never, n3: never })), []);
  assert.equal(failover?.level, 'problem');
  assert.match(failover?.text ?? '', /no node may be promoted: .*priority/);
  assert.match(failover?.fix ?? '', /pgkeeper priority n2 100/);
});

test('no successor is announced if it, or the cluster, has a problem', () => {
  const verdicts = (...found: Finding[]) =>
    verdictFindings(forecastOf(clusterOf()), found).map(({ text }) => text);
  const ready = ['n2 would be promoted if n1 failed now'];
  assert.deepEqual(verdicts(), ready);
  assert.deepEqual(
    verdicts(about('warning', 'n2', 'clock', 'x'), problemOf('none', 'n3', 'worker', 'x')),
    ready,
  );
  assert.deepEqual(verdicts(problemOf('none', 'n2', 'max_connections', 'x')), []);
  assert.deepEqual(verdicts(problemOf('none', null, 'sync', 'x')), []);
});

test('a witness shared with a copy of the cluster or with another cluster is a warning', () => {
  const identity = { token: 't', systemIdentifier: '9', timeline: 1, address: 'x:1' };
  const witness = { ...voterOf('w', 4), kind: 'witness' as const, identity };
  const voters = [voterOf('n1', 1), voterOf('n2', 2), witness];
  const observation = { systemIdentifier: '9', timeline: 1, address: 'x:1', inRecovery: false };
  const beside = (
    workers: { name: string; places: number }[],
    clusters = 0,
    ownName: string | null = null,
  ) => {
    const poll = { neighbours: { workers, clusters, ownName } };
    const of = { voters, nodes: voters, syncMembers: ['n2'] };
    const found = across(clusterOf({ w: { observation, poll } }, of), allFacts.slice(0, 2), []);
    return found.filter((one) => one.topic === 'witness' && one.level === 'warning').map(({ text }) => text);
  };
  const usual = [{ name: 'n1', places: 1 }];
  assert.equal(beside(usual).filter((text) => /copy|shared/.test(text)).length, 0);
  assert.match(beside([{ name: 'n1', places: 2 }]).join(' '), /n1 from 2 addresses/);
  assert.match(
    beside([...usual, { name: 'x', places: 1 }]).join(' '),
    /\(x\): they belong to a removed node, or to a copy of this cluster/,
  );
  assert.match(beside(usual, 2).join(' '), /shared with 2 other clusters/);
  assert.match(beside(usual, 0, 'm1').join(' '), /a node of a cluster of its own \(m1\)/);
});

test('a degraded cluster and a master without its lease are reported', () => {
  assert.ok(
    across(clusterOf({}, { syncNeeded: 0 })).some((one) => one.topic === 'sync' && one.level === 'problem'),
  );
  const none = { poll: { voteHolder: null } };
  const found = across(clusterOf({ n1: none, n2: none, n3: none }));
  assert.equal(only(found).topic, 'lease');
});

test('unbounded, too few or lost slots are warnings, unless manage_slots is off', () => {
  const n2 = (changes: Partial<ServerFacts>) =>
    allFacts.map((one) => (one.name === 'n2' ? factsOfServer('n2', changes) : one));
  const unbounded = n2(withSetting('max_slot_wal_keep_size', '-1'));
  const finding = only(across(clusterOf(), unbounded));
  assert.equal(finding.level, 'warning');
  assert.match(finding.text, /until the disk is full/);
  assert.match(finding.fix ?? '', /pgkeeper set max_slot_wal_keep_size=10GB.*manage_slots=off/);
  const off = clusterOf({ n2: { poll: { keeperSettings: { manage_slots: 'off' } } } });
  assert.deepEqual(across(off, unbounded), []);
  assert.match(
    only(across(clusterOf(), n2(withSetting('max_replication_slots', '3')))).text,
    /too few for 2/,
  );
  assert.deepEqual(across(clusterOf(), n2(withSetting('max_replication_slots', '4'))), []);
  const slots = [{ name: 'pgkeeper_node_n3', lost: true }];
  assert.match(only(across(clusterOf(), n2({ slots }))).text, /the slot of n3 is lost here/);
});

test('a standby without a WAL receiver is reported here only if the diagnosis cannot report it', () => {
  const topics = (given: Partial<ServerContext>) =>
    judged({ inRecovery: true, receiver: null }, 'n2', given).filter(({ topic }) => topic === 'streaming')
      .length;
  const master = factsOfServer('n1');
  assert.deepEqual([topics({ master }), topics({}), topics({ master, registered: false })], [0, 1, 1]);
});
