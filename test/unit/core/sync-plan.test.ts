/**
 * The order of steps in a change of the synchronous set. The server waits for `needed` acknowledgements from
 * the standbys C, and the registry records k of R. After any step, C is a subset of R, and k is at most
 * `needed`.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import type { SyncState } from '../../../src/core/model/effects.js';
import type { DesiredSync } from '../../../src/core/model/master-state.js';
import {
  isSameSync,
  nextSyncStep,
  resolveDesiredSync,
  targetSyncState,
} from '../../../src/core/replication/sync-plan.js';

const nodes = ['n1', 'n2', 'n3', 'n4', 'n5'];
const voters = nodes.map((name, i) => ({
  name,
  kind: 'node' as const,
  conninfo: '',
  database: 'd',
  seqno: i,
}));

interface InEffect {
  readonly c: readonly string[];
  readonly asked: number;
}

/** What the server's setting requires under this cluster state. It requires nothing when degraded or off. */
function settingOf(row: SyncState): InEffect {
  return { c: row.needed === 0 ? [] : row.members, asked: row.needed };
}

/** The commit hold is always safe, because no commit is acknowledged under it. */
function assertSafe(registry: SyncState, setting: InEffect | 'hold'): void {
  if (setting === 'hold' || registry.needed === 0) return;
  assert.ok(
    setting.c.every((name) => registry.members.includes(name)),
    `${setting.c} of ${registry.members}`,
  );
  assert.ok(registry.needed <= setting.asked, `${registry.needed} <= ${setting.asked}`);
}

const rows: fc.Arbitrary<SyncState> = fc
  .record({
    members: fc.subarray(nodes.slice(1)),
    wished: fc.integer({ min: 0, max: 3 }),
    needed: fc.integer({ min: 0, max: 3 }),
  })
  .map(({ members, wished, needed }) => ({
    desiredSync: 'w',
    members: wished === 0 ? [] : members,
    wished,
    needed: wished === 0 ? 0 : Math.min(needed, wished, members.length),
  }));

test('a change is safe to interrupt after any step', () => {
  fc.assert(
    fc.property(rows, rows, (from, to) => {
      let registry = from;
      let setting: InEffect | 'hold' = settingOf(from);
      for (let steps = 0; ; steps++) {
        assertSafe(registry, setting);
        const step = nextSyncStep(registry, to);
        if (step === null) break;
        assert.ok(steps < 4, 'the plan terminates');
        if (step.path === 'under-hold') {
          setting = 'hold';
          assertSafe(registry, setting);
        }
        registry = step.target;
        assertSafe(registry, setting);
        setting = settingOf(registry);
        assertSafe(registry, setting);
      }
      assert.ok(isSameSync(registry, to));
    }),
    { numRuns: 2000 },
  );
});

test('a change to the current state has no steps', () => {
  fc.assert(fc.property(rows, (row) => assert.equal(nextSyncStep(row, row), null)));
});

test('lost members leave R and returning ones rejoin it; with none left, R stays recorded', () => {
  const desiredSync: DesiredSync = {
    kind: 'desired-sync',
    text: 'ANY 1 (n2, n3)',
    method: 'quorum',
    needed: 1,
    members: ['n2', 'n3'],
  };
  const current: SyncState = { desiredSync: desiredSync.text, members: ['n2', 'n3'], needed: 1, wished: 1 };
  const seen = (streaming: readonly string[], lost: readonly string[]) => ({
    streams: (name: string) => streaming.includes(name),
    lost: (name: string) => lost.includes(name),
    registered: () => true,
  });
  assert.deepEqual(targetSyncState(current, desiredSync, seen(['n3'], ['n2'])).members, ['n3']);
  const degraded = targetSyncState(current, desiredSync, seen([], ['n2', 'n3']));
  assert.deepEqual(degraded, { ...current, needed: 0 });
  assert.deepEqual(targetSyncState(degraded, desiredSync, seen(['n2'], ['n3'])), {
    ...current,
    members: ['n2'],
    needed: 1,
  });
});

test('in the desired configuration, the master’s name stands for the former master, and `*` for all others', () => {
  const desiredSync = resolveDesiredSync('FIRST 1 (n2, n3)', 'n2', 'n1', voters);
  assert.equal(desiredSync.kind, 'desired-sync');
  assert.deepEqual(desiredSync.kind === 'desired-sync' ? desiredSync.members : [], ['n1', 'n3']);
  const everybody = resolveDesiredSync('ANY 1 (*)', 'n1', null, voters);
  assert.deepEqual(everybody.kind === 'desired-sync' ? everybody.members : [], nodes.slice(1));
  assert.equal(resolveDesiredSync('ANY 1 (n2', 'n1', null, voters).kind, 'refused');
});
