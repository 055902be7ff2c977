/**
 * A change of the synchronous set that is abandoned before it is recorded. The old setting returns, and the
 * log gives the reason.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { newMaster } from '../../../src/core/election/new-master.js';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { ownLink } from '../../../src/core/links/links.js';
import { newTurn, send } from '../../../src/core/links/turn.js';
import type { Answer } from '../../../src/core/model/events.js';
import type { DesiredSync, SyncChange } from '../../../src/core/model/master-state.js';
import { newKeeper } from '../../../src/core/model/new-keeper.js';
import { holdNames } from '../../../src/core/model/types.js';
import { ingestSyncChange, isStuck, stepSyncChange } from '../../../src/core/replication/sync-change.js';
import { lockTimeoutMs } from '../../../src/postgres/voting/voter-sessions.js';
import { poll, rowOf, settingsOfN1 } from '../../support/core-state.js';

const sync = { desiredSync: 'ANY 1 (n2, n3)', members: ['n2'], needed: 1, wished: 1 };
const desiredSync: DesiredSync = {
  kind: 'desired-sync',
  text: sync.desiredSync,
  method: 'quorum',
  needed: 1,
  members: ['n2', 'n3'],
};

function changing(phase: SyncChange['phase'], path: SyncChange['path'] = 'under-hold') {
  const k = newKeeper({ ...settingsOfN1, quorum: 'strict' }, 0);
  const master = newMaster(k, null, undefined);
  master.change = {
    target: sync,
    path,
    phase,
    since: k.now,
    lsn: null,
    flushedAt: null,
    sent: true,
    unproven: '',
  };
  const turn = newTurn();
  const hears = (answer: Answer) => {
    const command =
      answer.kind === 'proven'
        ? ({ kind: 'prove-hold' } as const)
        : ({ kind: 'write-sync', sync, canWait: true } as const);
    ingestSyncChange(k, turn, master, { voter: 'n1', command, sentAt: k.now, answer });
  };
  return { k, master, turn, hears };
}

test('a locked registry ends the change, and commits that were on hold proceed before the retry', () => {
  const detail = 'the registry is locked by process 7 (postgres, psql, idle in transaction)';
  for (const path of ['under-hold', 'registry-first'] as const) {
    const { k, master, turn, hears } = changing('write', path);
    hears({ kind: 'busy', detail });
    assert.equal(master.change, null);
    assert.equal(master.changeAfter > k.now, path === 'under-hold');
    assert.deepEqual(
      turn.reasons.map(({ code, details }) => [code, details['why']]),
      [['sync-change-abandoned', detail]],
    );
  }
});

test('a commit hold that cannot be proven is reported with the reason', () => {
  const { k, master, turn, hears } = changing('prove');
  hears({ kind: 'proven', proven: false, detail: 'no new session: too many clients already' });
  assert.ok(master.change !== null, 'the proof is retried');
  k.now += 60_000;
  stepSyncChange(k, turn, master, desiredSync);
  assert.equal(master.change, null);
  assert.match(String(turn.reasons[0]?.details['why']), /\(no new session: too many clients already\)$/);
});

test('two lock timeouts fit into the deadline of every write, whatever the lease', () => {
  for (let leaseTtlMs = 150; leaseTtlMs < 120_000; leaseTtlMs *= 1.3) {
    const k = newKeeper({ ...settingsOfN1, leaseTtlMs, keepaliveTimeMs: leaseTtlMs / 2 }, 0);
    const link = ownLink(k);
    link.session = 'open';
    const turn = newTurn();
    send(k, turn, link, { kind: 'write-sync', sync, canWait: false });
    const [effect] = turn.effects;
    assert.ok(effect?.kind === 'command');
    const timeoutMs = lockTimeoutMs(leaseTtlMs);
    assert.ok(timeoutMs > 0, '0 would disable the timeout');
    assert.ok(3 * timeoutMs <= effect.timeoutMs, `${timeoutMs} ms of ${effect.timeoutMs} ms`);
  }
});

test('a master is stuck if no standby can follow and its commits wait, but not if it accepts writes', () => {
  const stuckUnder = (names: string, afterMs: number) => {
    const { k, master, turn } = changing('establish');
    k.registry = rowOf(5, 'n1');
    ownLink(k).observation = poll({
      inRecovery: false,
      received: parseLsn('0/9'),
      registry: k.registry,
      names,
    });
    master.change = null;
    master.pending = { version: 9, lsn: parseLsn('0/9'), since: k.now, flushedAt: null };
    k.now += afterMs;
    return isStuck(k, turn, master);
  };
  assert.equal(stuckUnder(holdNames, 60_000), true);
  assert.equal(stuckUnder(holdNames, 100), false);
  assert.equal(stuckUnder('', 60_000), false);
});
