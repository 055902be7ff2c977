/** What `status`, `check`, `explain` and `failover` say about two nodes with the default quorum. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { formatLines as explainLines } from '../../../src/cli/commands/explain.js';
import { formatLines as failoverLines } from '../../../src/cli/commands/failover.js';
import { predictFailover } from '../../../src/cluster/diagnosis/moves/failover.js';
import { type ClusterPoll, nodeOf } from '../../../src/cluster/polls/cluster-poll.js';
import type { Registry } from '../../../src/core/model/types.js';
import { diagnose } from '../../../src/diagnosis/diagnose.js';
import { statusOf } from '../../../src/diagnosis/status.js';
import { clusterOf, gone, type NodeChanges, voterOf } from '../../support/cluster-polls.js';
import { explained } from '../../support/diagnosis.js';

const pair = [voterOf('n1', 1), voterOf('n2', 2)];
const pairOf = (changes: Record<string, NodeChanges> = {}, state: Partial<Registry> = {}) =>
  clusterOf(changes, { voters: pair, nodes: pair, syncWish: 'FIRST 1 (n2)', syncMembers: ['n2'], ...state });
const flat = (lines: readonly string[]) => lines.join(' ').replace(/\s+/g, ' ');
const predicted = (cluster: ClusterPoll, name: string) =>
  predictFailover(cluster, nodeOf(cluster, name) ?? assert.fail());
const ofQuorum = (cluster: ClusterPoll) =>
  diagnose({ cluster }).findings.filter(({ topic }) => topic === 'quorum');

const lost = { failure: gone, state: null };
const alone = { poll: { voteHolder: null }, observation: { walReceiver: null } };
const hostLost = { n1: lost, n2: alone };
const degraded = { syncNeeded: 0, syncMembers: [] };

test("a healthy pair has no problem, and only the loss of the master's host needs an operator", () => {
  const { findings, forecast } = diagnose({ cluster: pairOf() });
  assert.deepEqual(
    findings.filter(({ level }) => level === 'problem'),
    [],
  );
  assert.deepEqual(
    ofQuorum(pairOf()).map(({ code, level }) => [code, level]),
    [['two-nodes', 'warning']],
  );
  assert.deepEqual([forecast.can_fail_over, forecast.would_promote], [true, 'n2']);
  assert.match(
    flat(explainLines(explained(pairOf()))),
    /crashes: detected at once.*host is down or hung: writes stop until it returns/,
  );
  assert.equal(explained(pairOf({ n1: { state: null } })).would_promote, null, 'nobody would hand over');
});

test('a fencing_command ends the warning only if both workers have one', () => {
  const shown = {
    keepaliveTimeMs: 1000,
    keepaliveCount: 5,
    leaseTtlMs: 3300,
    priority: 100,
    quorum: 'auto',
  } as const;
  const fences = { poll: { workerSettings: { ...shown, fencingWaitMs: 38_000 } } };
  assert.deepEqual(ofQuorum(pairOf({ n1: fences, n2: fences })), []);
  assert.equal(explained(pairOf({ n1: fences, n2: fences })).outage?.silence_needs_operator, false);
  const oneSided = pairOf({ n1: { poll: { workerSettings: shown } }, n2: fences });
  assert.match(ofQuorum(oneSided)[0]?.text ?? '', /because n1 has no fencing_command/);
  assert.equal(explained(oneSided).outage?.silence_needs_operator, true);
});

test("after the loss of the master's host, status and explain give the command", () => {
  const command = /start the host of n1 and its worker, .*pgkeeper failover n2 --accept-data-loss/;
  assert.match(statusOf(pairOf(hostLost)).warnings.join('\n'), command);
  const forecast = explained(pairOf(hostLost));
  assert.deepEqual([forecast.would_promote, forecast.votes.needed], [null, 2]);
  assert.match(forecast.blocked_by.join(), /n2 cannot tell a lost host from a failed network/);
  assert.match(forecast.way_out ?? '', command);
  assert.match(explainLines(forecast).join(' ').replaceAll(/\s+/g, ' '), /unless n1 has gone on alone/);
});

test('that failover needs consent, and says what it can lose', () => {
  const textOf = (state: Partial<Registry>) => {
    const prediction = predicted(pairOf(hostLost, state), 'n2');
    assert.equal(prediction.needs_acceptance, true);
    return flat(failoverLines(prediction));
  };
  assert.match(
    textOf({}),
    /If n1 has gone on alone.*Otherwise no acknowledged commit is lost. n1 would be removed/,
  );
  assert.doesNotMatch(textOf(degraded), /no acknowledged commit is lost/);
  assert.match(textOf({ ...degraded, syncWished: 0 }), /the last commits can be lost in any case/);
});

test('it needs no consent after a hand-over, which a running worker does not prove', () => {
  const withStandby = (n2: NodeChanges) => predicted(pairOf({ n1: { failure: gone }, n2 }), 'n2');
  assert.equal(withStandby({ poll: { voteHolder: null, hasHandOver: true } }).needs_acceptance, false);
  assert.equal(withStandby(alone).needs_acceptance, true);
});

test('a rebooted master comes back alone only if it had gone on alone', () => {
  const rebooted = { n1: { observation: { inRecovery: true }, state: 'standby:alone' }, n2: lost };
  assert.equal(predicted(pairOf(rebooted, degraded), 'n1').needs_acceptance, false);
  assert.equal(predicted(pairOf(rebooted), 'n1').needs_acceptance, true);
  assert.match(
    explained(pairOf(rebooted)).way_out ?? '',
    /start the host of n2 and its worker, .*failover n1 --accept-data-loss/,
  );
});

test('with three nodes, a mix of modes is a problem only if one is survivor', () => {
  const levelWith = (quorum: string) =>
    ofQuorum(clusterOf({ n2: { poll: { keeperSettings: { quorum } } } })).map(({ level }) => level);
  assert.deepEqual([levelWith('strict'), levelWith('survivor')], [['warning'], ['problem']]);
});
