/** The commands, the dashboard and the metrics choose from the same findings. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { refuseMaintenance } from '../../../src/cli/commands/failover.js';
import { warningText } from '../../../src/cluster/diagnosis/finding.js';
import { predictFailover } from '../../../src/cluster/diagnosis/moves/failover.js';
import { handoverTarget } from '../../../src/cluster/diagnosis/moves/handover.js';
import { predictSwitchover, switchoverLosses } from '../../../src/cluster/diagnosis/moves/switchover.js';
import { verdictFindings } from '../../../src/cluster/diagnosis/subjects/failover.js';
import type { ClusterPoll } from '../../../src/cluster/polls/cluster-poll.js';
import { nodeOf } from '../../../src/cluster/polls/cluster-poll.js';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { diagnose, findingsFor, troublesOf } from '../../../src/diagnosis/diagnose.js';
import { publishedDiagnosis } from '../../../src/diagnosis/published.js';
import { clusterOf, gone, registry } from '../../support/cluster-polls.js';

const lost = { failure: gone };
const n2Of = (cluster: ClusterPoll) => nodeOf(cluster, 'n2') ?? assert.fail();

test('a failover to a node with priority 0 needs no consent to a loss, whatever ails the other standby', () => {
  const cluster = clusterOf({
    n1: lost,
    n2: { observation: { priority: 0 } },
    n3: { state: null },
  });
  const outlook = predictFailover(cluster, n2Of(cluster));
  assert.deepEqual(
    outlook.blockers.map(({ code }) => code),
    ['no-candidate'],
  );
  assert.equal(outlook.needs_acceptance, false);
});

test('what a server without a free connection would show is unknown, and no problem', () => {
  const full = { failure: { kind: 'too-many-connections', message: 'too many clients' } } as const;
  const findingsOf = (cluster: ClusterPoll) => {
    const diagnosis = diagnose({ cluster });
    return [...diagnosis.findings, ...verdictFindings(diagnosis.forecast, diagnosis.findings)];
  };
  const unknown = findingsOf(clusterOf({ n2: full, n3: full })).filter(({ level }) => level !== 'ok');
  assert.deepEqual(
    unknown.map(({ level, topic, text }) => `${level} ${topic} ${/is unknown/.test(text)}`),
    ['reachability', 'reachability', 'commit gate', 'lease', 'failover'].map(
      (topic) => `warning ${topic} ${topic !== 'commit gate'}`,
    ),
  );
  assert.equal(findingsOf(clusterOf({ n2: lost, n3: lost })).at(-1)?.level, 'problem');
  assert.equal(findingsOf(clusterOf({ n2: lost, n3: full })).at(-1)?.level, 'problem');
});

test('a node in maintenance is the last resort of a failover only if the operator insists', () => {
  const nodes = registry.nodes.map((node) => ({ ...node, maintenance: node.name === 'n2' }));
  const cluster = clusterOf({ n1: lost, n3: { state: null } }, { nodes });
  const outlook = predictFailover(cluster, n2Of(cluster));
  assert.equal(outlook.needs_acceptance, false);
  assert.throws(() => refuseMaintenance(outlook, {}), /n2 is not promoted: it is in maintenance/);
  refuseMaintenance(outlook, { despiteMaintenance: true });
  refuseMaintenance(outlook, { acceptDataLoss: true });
  const withChoice = clusterOf({ n1: lost }, { nodes });
  assert.deepEqual(predictFailover(withChoice, n2Of(withChoice)).blockers, [], 'as in release 0.3.0');
});

test('without a master or a candidate, explain names the failover to a node in maintenance', () => {
  const wayOut = (polls: Parameters<typeof clusterOf>[0], ...names: readonly string[]) => {
    const nodes = registry.nodes.map((node) => ({ ...node, maintenance: names.includes(node.name) }));
    return diagnose({ cluster: clusterOf(polls, { nodes }) }).forecast.way_out ?? '';
  };
  assert.match(wayOut({ n1: lost }, 'n2', 'n3'), /pgkeeper failover n2 --despite-maintenance/);
  const fenced = { observation: { inRecovery: true, fenced: true } };
  assert.match(wayOut({ n1: fenced, n2: fenced, n3: fenced }, 'n1'), /failover n1 --despite-maintenance/);
  assert.match(wayOut({ n1: lost, n2: { state: null } }, 'n2', 'n3'), /failover n3 --despite-maintenance/);
  assert.equal(wayOut({ n1: lost, n3: { state: null } }, 'n2'), 'start the worker of n3');
  assert.match(
    wayOut({ n1: lost, n3: lost }, 'n2'),
    /^bring back .* n2 --despite-maintenance --dry-run shows/,
  );
  assert.equal(wayOut({}, 'n2', 'n3'), '');
  assert.equal(wayOut({ n1: lost }, 'n2'), '');
});

test("status, check, the dashboard and a dry run of switchover show PostgreSQL's error for a standby that does not stream", () => {
  const error = 'password authentication failed for user "replicator"';
  const cluster = clusterOf({
    n1: { observation: { replication: [] } },
    n2: { observation: { walReceiver: null }, poll: { streamingError: error } },
  });
  const diagnosis = diagnose({ cluster });
  for (const found of [
    findingsFor('status', diagnosis),
    findingsFor('check', diagnosis),
    troublesOf(diagnosis),
  ])
    assert.equal(
      found.find(({ code, node }) => code === 'not-streaming' && node === 'n2')?.sentence,
      `n2 does not stream from n1: ${error}`,
    );
  assert.ok(predictSwitchover(cluster, 'n2').checks.some(({ ok, text }) => !ok && text.includes(error)));
});

test('the workers publish one finding for each fault, and none for a healthy cluster', () => {
  const published = (cluster: ClusterPoll) =>
    publishedDiagnosis(diagnose({ cluster })).findings.map(
      (one) => `${one.severity} ${one.code} ${one.node}`,
    );
  assert.deepEqual(published(clusterOf()), []);
  assert.deepEqual(published(clusterOf({ n3: { state: null } })), ['problem no-worker n3']);
  const noCandidate = { observation: { priority: 0 } };
  for (const cluster of [clusterOf({ n3: lost }), clusterOf({ n2: noCandidate, n3: noCandidate })])
    assert.equal(published(cluster).filter((line) => line === 'problem failover null').length, 1);
});

/** n1 has a failover slot, and `copiedTo` have a copy of it that is ready. */
function factsWithSlot(...copiedTo: string[]) {
  const slot = {
    ...{ name: 's', database: 'd', plugin: 'p', confirmed: parseLsn('0/1'), failover: true },
    ...{ active: false, temporary: false, invalid: false, twoPhase: false, synced: true },
  };
  const node = (name: string) => ({
    name,
    managesSlots: true,
    awaited: null,
    poll: {
      ...{ major: 17, inRecovery: name !== 'n1', position: parseLsn('0/1'), streams: new Map(), lacks: [] },
      slots: name === 'n1' || copiedTo.includes(name) ? [slot] : [],
      hasOtherCopier: false,
    },
  });
  const logical = { master: node('n1'), standbys: [node('n2'), node('n3')] };
  return { cluster: clusterOf(), logical, lostRules: new Map() };
}

test('explain, a switchover and a handover know of the same loss', () => {
  const facts = factsWithSlot('n3');
  const [loss, ...others] = switchoverLosses(facts, 'n2');
  assert.match(loss?.sentence ?? '', /slot "s" would not survive a promotion of n2/);
  assert.deepEqual([others, switchoverLosses(facts, 'n3')], [[], []]);
  assert.deepEqual(findingsFor('explain', diagnose({ cluster: facts.cluster, moveFacts: facts })), [loss]);
  assert.deepEqual(handoverTarget(facts, 'n1'), { target: 'n3' });
  assert.deepEqual(handoverTarget(factsWithSlot(), 'n1'), { target: 'n2' });
});

test('the advice on priority 0 claims nothing about silent nodes, and starts no server that runs', () => {
  const cluster = clusterOf({ n1: { observation: { inRecovery: true, priority: 0 } }, n2: lost, n3: lost });
  const found = diagnose({ cluster }).findings.find(({ code }) => code === 'no-candidate');
  assert.match(found?.text ?? '', /every standby that answers has priority 0/);
  assert.match(found?.fix ?? '', /^pgkeeper failover n1 /);
});

const warningsOf = (view: 'status' | 'explain', cluster: ClusterPoll) =>
  findingsFor(view, diagnose({ cluster })).map(warningText).join('\n');

test('status and explain name startup_grace while standbys that have just started wait for the master', () => {
  const young = { observation: { birthAgeMs: 10_000 } };
  const old = { observation: { birthAgeMs: 600_000 } };
  for (const view of ['status', 'explain'] as const) {
    const booting = warningsOf(view, clusterOf({ n1: lost, n2: young, n3: young }));
    assert.match(
      booting,
      /wait about 35 s more for n1 to boot \(startup_grace, then T\).*pgkeeper failover n2/,
    );
    assert.doesNotMatch(warningsOf(view, clusterOf({ n1: lost, n2: young, n3: old })), /startup_grace/);
    assert.doesNotMatch(warningsOf(view, clusterOf({ n1: young, n2: young, n3: young })), /startup_grace/);
  }
});

test('status tells the operator to wait for a node that is being rewound, and not to start it', () => {
  const held = { observation: { names: 'pgkeeper_hold', replication: [] } };
  const text = warningsOf('status', clusterOf({ n1: held, n2: { ...lost, state: 'rejoining' }, n3: lost }));
  assert.match(text, /n2 cannot be reached.*do not start it/);
  assert.match(text, /commits on n1 wait.*n2 is being rewound or copied; wait until it streams/);
  assert.match(text, /n3 cannot be reached.*start that server/);
});

test('status blames a hold on missing streams only if a majority does not stream', () => {
  const names = 'pgkeeper_hold';
  const brief = warningsOf('status', clusterOf({ n1: { observation: { names } } }));
  assert.match(brief, /commits on n1 wait: they are held until .* that takes a moment/);
  assert.doesNotMatch(brief, /fewer than a majority|restore replication/);
  const alone = warningsOf('status', clusterOf({ n1: { observation: { names, replication: [] } } }));
  assert.match(alone, /commits on n1 wait: fewer than a majority .* restore replication/);
});
