/**
 * Runs the cases of one fault test file in order on one cluster, and checks the guarantees after each. A case
 * injects the fault and says whether the master must change and which codes `pgkeeper events` must report.
 */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { isRecurring } from '../../src/core/links/turn.js';
import type { ReasonCode } from '../../src/core/model/reasons.js';
import type { TestNode } from '../../src/testbed/cluster.js';
import { until } from '../../src/testbed/until.js';
import { assertOnePrimary } from './fault-primaries.js';
import {
  keepRecord,
  type LateRows,
  longestSilence,
  type Measured,
  overlapSince,
  type Prediction,
  summaryOf,
  type ToldEvent,
} from './fault-record.js';
import { FaultScene, facts, type SceneOptions } from './fault-scene.js';
import { whyNoHosts } from './hosts.js';
import { assertNoneLost, assertNoOverlap, withLogs } from './safety.js';
import { skipLoudly } from './skip.js';

export interface Expected {
  /** Which node is master at the end; 'either' if that depends on timing. */
  readonly master: 'same' | 'another' | 'either';
  /** Codes that `pgkeeper events` must report, in any order. */
  readonly codes: readonly ReasonCode[];
  /**
   * Measure the overlap, but allow it. For cases where no protocol can prevent it without synchronous
   * replication.
   */
  readonly mayOverlap?: boolean;
  /** What the case has counted itself, for the report. */
  readonly lateRows?: LateRows;
}

export interface CaseOptions {
  /** Also runs in `npm test -- --full`. */
  readonly quick?: boolean;
  /** Why this machine cannot run the case; null = it can. */
  readonly whyNot?: string | null;
  /** Marks the case to fail, and says which entry of gaps.md is the cause. */
  readonly knownGap?: string;
}

export type Case = (
  name: string,
  options: CaseOptions,
  run: (scene: FaultScene) => Promise<Expected>,
) => void;

/**
 * Call after injecting a fault. Waits until another node takes over, then leaves the fault in place for 2 s
 * more.
 */
export async function takenOver(scene: FaultScene, codes: Expected['codes']): Promise<Expected> {
  const next = await scene.untilTakenOver();
  await scene.untilWriting(next);
  await scene.lasting(2000);
  return { master: 'another', codes };
}

/** `npm test -- --full` runs a part of the suite, `npm run faults` all of it. */
export const quickOnly = process.env['PGKEEPER_FAULTS'] === 'quick';
export const partOfName = process.env['PGKEEPER_FAULT_CASE'] ?? '';
const eventsTimeoutMs = 15_000;

export function faultSuite(title: string, options: SceneOptions, declare: (step: Case) => void): void {
  const why = whyNoHosts();
  if (why !== null) {
    process.stderr.write(`!! NOT TESTED: ${title}: ${why}\n`);
    keepRecord({ cluster: facts, suite: title, name: 'all cases', measured: null, events: why });
  }
  const cases: { readonly name: string; readonly add: () => void }[] = [];
  let scene: FaultScene;
  declare((name, { quick = false, whyNot = null, knownGap }, run) => {
    if ((quickOnly && !quick) || !name.includes(partOfName)) return;
    const add = () =>
      test(name, { todo: knownGap ?? false }, async (context) => {
        if (whyNot !== null) {
          keepRecord({ cluster: facts, suite: title, name, measured: null, events: whyNot });
          skipLoudly(context, whyNot);
          return;
        }
        await runCase(title, name, scene, run);
      });
    cases.push({ name, add });
  });
  if (cases.length === 0) return;
  describe(title, { concurrency: false, skip: why ?? false }, () => {
    before(async () => {
      scene = new FaultScene(options);
      try {
        await scene.create();
      } catch (error) {
        const logs = scene.cluster.logs();
        await scene.remove();
        throw new Error(`${error instanceof Error ? error.message : String(error)}\n${logs}`);
      }
    });
    after(async () => {
      await scene?.remove();
    });
    for (const { add } of cases) add();
  });
}

async function runCase(
  suite: string,
  name: string,
  scene: FaultScene,
  run: (scene: FaultScene) => Promise<Expected>,
): Promise<void> {
  try {
    await scene.begin();
    const old = scene.master;
    const expected = await run(scene);
    const now = await scene.untilWhole();
    await scene.untilWriting(now);
    const end = performance.now();
    const events = await untilReported(scene, now, expected.codes);
    const lost = await scene.lost(now);
    const rows = scene.all.filter(({ at }) => at > scene.since);
    const measured: Measured = {
      sync: scene.options.syncNames !== '' || scene.options.zones !== undefined,
      acknowledged: rows.length,
      lost: lost.length,
      overlapMs: overlapSince(rows, scene.since, lost),
      silenceMs: longestSilence(rows, scene.since, end),
      promotions: scene.decided('promoted'),
      prediction: scene.prediction(),
      lateRows: expected.lateRows ?? null,
    };
    keepRecord({
      cluster: facts,
      suite,
      name,
      measured,
      events: summaryOf(events, rolesOf(scene, old, now)),
      told: events,
    });
    if (scene.options.asksPrimary) await checkPrimaries(scene, now, end);
    assertOutcome(measured, expectedOf(scene, expected), old, now, events, lost);
  } catch (error) {
    throw withLogs(error, scene.cluster.logs());
  }
}

/** No two nodes have answered /primary with 200 together, and the master does so now. */
async function checkPrimaries({ primaries }: FaultScene, master: TestNode, since: number): Promise<void> {
  assertOnePrimary(primaries.answers);
  await until(`${master.name} answers /primary with 200`, () =>
    primaries.answers.some(({ node, sentAt }) => node === master.name && sentAt > since),
  );
}

/** Waits for `codes`. Events reach the registry only with their worker's next report. */
async function untilReported(
  scene: FaultScene,
  master: TestNode,
  codes: readonly ReasonCode[],
): Promise<readonly ToldEvent[]> {
  let told: readonly ToldEvent[] = [];
  const isComplete = async () => {
    told = await scene.events(master);
    return codes.every((code) => told.some((event) => event.code === code));
  };
  await until('all expected events are reported', isComplete, eventsTimeoutMs, 300).catch(() => undefined);
  return told;
}

/**
 * Events that recur in every round of an outage are reported only a few times (core/links/turn.ts), perhaps
 * in an earlier case. For those codes, an entry in a worker's log during this case is enough.
 */
function expectedOf(scene: FaultScene, expected: Expected): Expected {
  const isInLog = (code: ReasonCode) => isRecurring(code) && scene.decided(code) > 0;
  return { ...expected, codes: expected.codes.filter((code) => !isInLog(code)) };
}

function assertOutcome(
  measured: Measured,
  expected: Expected,
  old: TestNode,
  now: TestNode,
  events: readonly ToldEvent[],
  lost: readonly number[],
): void {
  const codes = new Set(events.map(({ code }) => code));
  if (measured.sync) assertNoneLost(lost, now.name);
  if (expected.mayOverlap !== true) assertNoOverlap(measured.overlapMs);
  if (measured.prediction !== null) assertPrediction(measured.prediction);
  if (expected.master === 'same') {
    assert.equal(now.name, old.name, 'the master has not changed');
    assert.equal(measured.promotions, 0, 'no server was promoted');
  } else if (expected.master === 'another') {
    assert.notEqual(now.name, old.name, 'another node is master');
  }
  assert.deepEqual(
    expected.codes.filter((code) => !codes.has(code)),
    [],
    `codes missing from pgkeeper events; it reported ${[...codes].join(' ')}`,
  );
}

/**
 * `explain` assumes that the master stays away, so one that its worker has restarted contradicts nothing.
 * Clients write between the forecast and the crash, so any ranked candidate may have the most WAL by then.
 */
function assertPrediction({ master, predicted, candidates, tookOver }: Prediction): void {
  if (tookOver === master) return;
  const isKept = predicted === null ? tookOver === null : tookOver !== null && candidates.includes(tookOver);
  assert.ok(isKept, `explain predicted ${predicted ?? 'nobody'}, and ${tookOver ?? 'nobody'} took over`);
}

function rolesOf(scene: FaultScene, old: TestNode, now: TestNode): (node: string) => string {
  const others = scene.cluster.nodes.filter((node) => node !== old && node !== now);
  return (node) => {
    if (node === old.name) return 'master';
    if (node === now.name) return 'next';
    return `other${others.length > 1 ? others.findIndex(({ name }) => name === node) + 1 : ''}`;
  };
}
