/** When a master that has written past its standbys is fenced for the content of its WAL, and when it stays. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ingestWalComparison } from '../../../src/core/detection/wal-comparison.js';
import { newMaster } from '../../../src/core/election/new-master.js';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { newTurn } from '../../../src/core/links/turn.js';
import { newKeeper, newLink } from '../../../src/core/model/new-keeper.js';
import type { Keeper, Link } from '../../../src/core/model/state.js';
import { type Observation, pollTimeoutMs, type WalVerdict } from '../../../src/core/model/types.js';
import { fenceIfRestored } from '../../../src/core/roles/restored-master.js';
import { poll, rowOf, settingsOfN1 } from '../../support/core-state.js';

const voters = ['n1', 'n2', 'n3'].map((name, seqno) => ({
  name,
  kind: 'node' as const,
  conninfo: `host=${name}`,
  database: 'd',
  seqno,
}));
const registry = { ...rowOf(1, 'n1'), voters, nodes: voters, syncMembers: ['n2', 'n3'], syncNeeded: 1 };
const open = { session: 'open', openedAt: 0, observedAt: 0, observationDoneAt: 0 } as const;
const streaming = { walReceiver: { status: 'streaming', host: 'n1', port: 5432, lastMessageAgeMs: 0 } };

function standby(name: string, changes: Partial<Observation> = {}): Link {
  const received = parseLsn('0/100');
  const position = { received, replayed: received, readToEnd: true, walReceiver: null };
  const observation = poll({ inRecovery: true, registry, ...position, ...changes });
  return { ...newLink(name, 0), ...open, observation };
}

function masterOf(...standbys: readonly Link[]): Keeper {
  const keeper = newKeeper(settingsOfN1, 0);
  keeper.registry = registry;
  Object.assign(keeper.own, open, {
    observation: poll({ inRecovery: false, received: parseLsn('0/900'), registry }),
  });
  for (const link of standbys) keeper.links.set(link.voter, link);
  keeper.role = newMaster(keeper, null, undefined);
  return keeper;
}

/** Answers the comparisons that the master asks for: the first verdict for n2, the second for n3. */
function isFenced(keeper: Keeper, ...verdicts: readonly WalVerdict[]): boolean {
  const turn = newTurn();
  fenceIfRestored(keeper, turn);
  for (const effect of turn.effects) {
    if (effect.kind !== 'compare-wal') continue;
    const verdict = verdicts[effect.voter === 'n2' ? 0 : 1] ?? assert.fail(`${effect.voter} is compared`);
    ingestWalComparison(keeper, turn, { kind: 'wal-compared', voter: effect.voter, verdict });
  }
  fenceIfRestored(keeper, turn);
  return keeper.role.kind === 'down';
}

test('the master is fenced only if every standby shows that it was restored', () => {
  const verdicts: WalVerdict[] = ['same', 'failed', 'differs', 'overwritten', 'cold-copy', 'restored'];
  const fencing = verdicts
    .flatMap((a) => verdicts.map((b) => [a, b]))
    .filter((both) => isFenced(masterOf(standby('n2'), standby('n3')), ...both));
  assert.deepEqual(fencing.map(String), [
    'cold-copy,cold-copy',
    'cold-copy,restored',
    'restored,cold-copy',
    'restored,restored',
  ]);
});

test('a standby ahead of the flushed WAL fences the master only if it is ahead of the inserted WAL too', () => {
  const isFencedWith = (inserted: string): boolean => {
    const keeper = masterOf(standby('n2', { ...streaming, received: parseLsn('0/1000000') }));
    Object.assign(keeper.own.observation ?? {}, { inserted: parseLsn(inserted) });
    return isFenced(keeper);
  };
  assert.deepEqual(['0/1000028', '0/900'].map(isFencedWith), [false, true]);
});

test('one standby alone does not show which server is the cold copy', () => {
  assert.equal(isFenced(masterOf(standby('n2')), 'cold-copy'), false);
  assert.equal(isFenced(masterOf(standby('n2')), 'restored'), true);
});

test('a standby that streams, or has another timeline or promotion, is not compared', () => {
  const others = [streaming, { timeline: 7 }, { registry: { ...registry, promotionId: 'other' } }];
  for (const other of others) assert.equal(isFenced(masterOf(standby('n2', other))), false);
});

test('the master stays if no standby can replace it', () => {
  for (const unfit of [{ priority: 0 }, { registry: { ...registry, version: registry.version - 1 } }])
    assert.equal(isFenced(masterOf(standby('n2', unfit)), 'restored'), false);
});

test('a master that a standby follows stays, also when that standby is gone', () => {
  const keeper = masterOf(standby('n2'), standby('n3', streaming));
  assert.equal(isFenced(keeper, 'restored'), false);
  keeper.links.delete('n3');
  assert.equal(isFenced(keeper), false);
});

test('a silent standby is waited for during one poll deadline', () => {
  const keeper = masterOf(standby('n2'), { ...newLink('n3', 0), session: 'opening', openingSince: 0 });
  assert.equal(isFenced(keeper, 'restored'), false);
  keeper.now = pollTimeoutMs(settingsOfN1);
  assert.equal(isFenced(keeper), true);
});

test('a failed comparison is repeated after keepalive_time', () => {
  const keeper = masterOf(standby('n2'));
  assert.equal(isFenced(keeper, 'failed'), false);
  assert.equal(isFenced(keeper, 'restored'), false);
  keeper.now = settingsOfN1.keepaliveTimeMs;
  assert.equal(isFenced(keeper, 'restored'), true);
});
