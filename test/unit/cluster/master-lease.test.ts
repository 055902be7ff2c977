/** What the commands say of a master without its lease, and what `check` says of worker_grace. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { standbyNamed } from '../../../src/cli/commands/failover.js';
import { masterProblem } from '../../../src/cluster/diagnosis/moves/readiness.js';
import { predictSwitchover } from '../../../src/cluster/diagnosis/moves/switchover.js';
import { workerGraceFindings } from '../../../src/cluster/diagnosis/prerequisites/worker-grace.js';
import type { ClusterPoll } from '../../../src/cluster/polls/cluster-poll.js';
import type { Registry } from '../../../src/core/model/types.js';
import { overviewOf } from '../../../src/daemon/http/dashboard/overview.js';
import { diagnose } from '../../../src/diagnosis/diagnose.js';
import { publishedDiagnosis } from '../../../src/diagnosis/published.js';
import { statusOf } from '../../../src/diagnosis/status.js';
import { clusterOf, type NodeChanges, voterOf } from '../../support/cluster-polls.js';
import { checked, explained } from '../../support/diagnosis.js';
import { inUse, withPermit } from '../../support/permit-polls.js';

const unattended = { ...withPermit(inUse), state: null };

function assertEverywhere(cluster: ClusterPoll, outlook: RegExp): void {
  const { reason, findings } = publishedDiagnosis(diagnose({ cluster }));
  for (const text of [
    statusOf(cluster).warnings[0],
    explained(cluster).warnings[0],
    checked({ cluster }).find(({ level }) => level === 'problem')?.sentence,
    overviewOf(cluster).health.text,
    findings[0]?.message,
    reason,
  ]) {
    assert.match(text ?? '', /^n1 is master without its lease/);
    assert.match(text ?? '', outlook);
  }
}

test('every view says what happens next to a master without its lease', () => {
  const noWorkers = { n2: { state: null }, n3: { state: null } };
  assertEverywhere(clusterOf({ n1: unattended }), /replaced in 52 s/);
  assertEverywhere(clusterOf({ n1: withPermit(inUse) }), /replaced in 52 s/);
  assertEverywhere(
    clusterOf({ n1: withPermit({ ...inUse, graceLeftMs: null }), ...noWorkers }),
    /stays master/,
  );
  const never = { observation: { priority: 0 } };
  assertEverywhere(clusterOf({ n1: unattended, n2: never, n3: never }), /killed in 52 s.*blocked/);
  const status = statusOf(clusterOf({ n1: unattended }));
  assert.deepEqual(status.without_lease, { for_ms: 5000, grace_left_ms: 51_200 });
  assert.doesNotMatch(status.warnings.join(), /is not monitored/);
});

test("the restart of the master's worker is no alarm", () => {
  assert.deepEqual(statusOf(clusterOf({ n1: withPermit({ ...inUse, withoutLeaseMs: 300 }) })).warnings, []);
});

test('failover, switchover, restart and upgrade refuse beside such a master', () => {
  const cluster = clusterOf({ n1: withPermit(inUse) });
  assert.throws(() => standbyNamed(cluster, 'n2'), { exitCode: 4, message: /^no failover was requested/ });
  assert.equal(predictSwitchover(cluster, 'n2').would_be_done, false);
  assert.equal(predictSwitchover(clusterOf({ n1: withPermit() }), 'n2').would_be_done, true);
  assert.equal(masterProblem(cluster, 'n1'), 'the master n1 has no lease');
});

const allWith = (node: NodeChanges, of: Partial<Registry> = {}) =>
  clusterOf({ n1: node, n2: node, n3: node, n4: node }, of);

function sized(length: number): Partial<Registry> {
  const nodes = Array.from({ length }, (_, i) => voterOf(`n${i + 1}`, i + 1));
  return { nodes, voters: nodes };
}

test('check says why worker_grace has no effect, unless it was turned off', () => {
  const none = withPermit({ state: 'none' });
  const gate = { ...none.observation?.gate, run: '1', state: 'off' } as const;
  const cases: readonly (readonly [ClusterPoll, RegExp])[] = [
    [allWith(withPermit()), /^ok n1: stays master for 1min/],
    [allWith(withPermit({ state: 'none' }, '0')), /^$/],
    [allWith({}), /^ok .*is not loaded/],
    [allWith({ observation: { gate: { state: 'open', run: '1' } } }), /^ok .*older than 0.7.0/],
    [allWith({ observation: { gate } }), /^ok .*gate is off/],
    [allWith(none, { syncNeeded: 0, syncWished: 0 }), /^ok .*sync is off/],
    [allWith(none, { syncNeeded: 0 }), /^ok .*degraded/],
    [allWith(withPermit(), sized(2)), /^ok n1: stays master for 1min/],
    [
      allWith({ ...none, poll: { keeperSettings: { quorum: 'survivor' } } }, sized(2)),
      /^ok .*quorum = survivor/,
    ],
    [allWith(none, sized(4)), /^ok .*2 of 4 voters.*let 2 standbys/],
    [allWith(none, sized(1)), /^$/],
    [allWith(none), /^ok .*has given no permit/],
    [allWith(withPermit({ state: 'no-watcher' })), /^warning .*max_worker_processes/],
    [allWith(withPermit({ watcher: 0 })), /^warning .*watcher .* does not run/],
    [allWith(withPermit({ graceMs: 15_000 })), /^ok .*after T = 15s.*stepped-down/],
  ];
  for (const [cluster, pattern] of cases) {
    const lines = workerGraceFindings(cluster).map(
      ({ level, sentence, fix }) => `${level} ${sentence}; ${fix}`,
    );
    assert.match(lines.join('\n'), pattern);
    assert.doesNotMatch(statusOf(cluster).warnings.join(), /worker_grace/);
  }
});
