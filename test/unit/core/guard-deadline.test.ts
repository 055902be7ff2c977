/** The guard's orders in each role: when it must kill a server whose worker is gone, and when it must not. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { enterPhase, startElection } from '../../../src/core/election/election-round.js';
import { newMaster } from '../../../src/core/election/new-master.js';
import { type GuardOrder, guardOrder } from '../../../src/core/guard-deadline.js';
import { newTurn } from '../../../src/core/links/turn.js';
import { newKeeper, newLink } from '../../../src/core/model/new-keeper.js';
import type { Keeper, Role } from '../../../src/core/model/state.js';
import type { Registry } from '../../../src/core/model/types.js';
import { decideDown, enterStandby, ingestDown } from '../../../src/core/own-server/own-server.js';
import { enterHandover } from '../../../src/core/switchover/switchover-stop.js';
import { settingsOfN1 } from '../../support/core-state.js';

const renewedAt = 100_000;
const marginMs = 500;
const leaseEnd = renewedAt + settingsOfN1.leaseTtlMs - marginMs;

/** A master in a cluster of `voters` voters that has just renewed every vote. */
function keeper(voters: number, syncNeeded: number, put: (k: Keeper) => void = () => undefined): Keeper {
  const k = newKeeper(settingsOfN1, 0);
  k.now = renewedAt;
  const names = Array.from({ length: voters }, (_, i) => `n${i + 1}`);
  const nodes = names.map((name, seqno) => ({ name, kind: 'node', conninfo: '', database: 'd', seqno }));
  k.registry = {
    epoch: 3,
    version: 9,
    master: 'n1',
    syncMembers: [],
    syncNeeded,
    syncWished: syncNeeded,
    voters: nodes,
    nodes,
  } as unknown as Registry;
  for (const name of names) {
    const link = k.links.get(name) ?? newLink(name, renewedAt);
    link.vote = { renewedAt, grantedAt: renewedAt, ttlMs: settingsOfN1.leaseTtlMs, resigned: [] };
    link.lastAlive = renewedAt;
    k.links.set(name, link);
  }
  k.role = newMaster(k, null, undefined);
  put(k);
  return k;
}

function down(server: Extract<Role, { kind: 'down' }>['server'], wasMaster = true): (k: Keeper) => void {
  return (k) => {
    k.role = { kind: 'down', wasMaster, since: renewedAt, server, retryAt: renewedAt, tries: 0 };
  };
}

function endsAt(order: GuardOrder): number {
  assert.ok(order.kind === 'end-at', order.kind);
  return order.at;
}

test('the guard kills a master half a margin after its lease ends, or after T with sync on', () => {
  assert.equal(endsAt(guardOrder(keeper(3, 0))), leaseEnd + marginMs / 2);
  assert.equal(endsAt(guardOrder(keeper(3, 1))), leaseEnd + 5000 + marginMs / 2);
});

test('with sync off, a silent server is killed before the others have missed it for T', () => {
  const silentAt = renewedAt - 6000;
  const silent = (k: Keeper) => {
    for (const link of k.links.values()) link.lastAlive = silentAt;
  };
  assert.equal(endsAt(guardOrder(keeper(3, 0, silent))), silentAt + 10_000 + marginMs / 2);
  assert.equal(endsAt(guardOrder(keeper(3, 1, silent))), silentAt + 15_000 + marginMs / 2);
});

test('the guard never kills the server of a cluster with one voter', () => {
  assert.equal(guardOrder(keeper(1, 0)).kind, 'stand-down');
  const joined = keeper(1, 0, (k) => {
    const { registry } = k;
    if (registry !== null) k.registry = { ...registry, nodes: keeper(2, 0).registry?.nodes ?? [] };
  });
  assert.equal(guardOrder(joined).kind, 'end-at', 'a second node is about to vote');
});

test('two voters could produce two masters, so the guard is armed', () => {
  assert.equal(guardOrder(keeper(2, 0)).kind, 'end-at');
});

/** A claim that began when the previous worker's votes were lost, and has regained `held` of them. */
function claiming(held: number, epoch = 0): (k: Keeper) => void {
  return (k) => {
    startElection(k, newTurn(), 'claim', renewedAt - 4000, renewedAt);
    for (const name of ['n3', 'n2', 'n1'].slice(0, 3 - held))
      Object.assign(k.links.get(name) ?? {}, { vote: null });
    if (k.role.kind !== 'electing') return;
    k.role.epoch = epoch;
    if (epoch > 0) enterPhase(k, k.role, 'freeze');
  };
}

test('a claim extends an earlier deadline once it holds the votes; with sync off it also needs polls', () => {
  const isProven = (order: GuardOrder) => order.kind === 'end-at' && order.proven;
  const untilGivenUp = renewedAt - 4000 + 15_000 + marginMs / 2;
  const withSync = guardOrder(keeper(3, 1, claiming(2)));
  assert.ok(isProven(withSync));
  assert.equal(endsAt(withSync), untilGivenUp);
  assert.ok(!isProven(guardOrder(keeper(3, 1, claiming(1)))));
  assert.ok(!isProven(guardOrder(keeper(3, 0, claiming(3)))));
  assert.ok(isProven(guardOrder(keeper(3, 0, claiming(2, 4)))));
  assert.ok(!isProven(guardOrder(keeper(3, 0, claiming(1, 4)))));
});

test('the deadline of a won claim depends only on its lease', () => {
  const decided = keeper(3, 0, claiming(3, 4));
  if (decided.role.kind === 'electing') enterPhase(decided, decided.role, 'establish');
  const order = guardOrder(decided);
  assert.ok(order.kind === 'end-at' && order.proven);
  assert.equal(order.at, leaseEnd + marginMs / 2);
});

test('a server that is proven dead may take longer than T to restart', () => {
  for (const server of ['retired', 'starting', 'crashed'] as const)
    assert.equal(guardOrder(keeper(3, 1, down(server))).kind, 'stand-down', server);
});

test('a server that is not proven dead is killed at most T after it was lost', () => {
  for (const server of ['unknown', 'stopped-clean', 'retiring', 'retire-again'] as const)
    assert.ok(endsAt(guardOrder(keeper(3, 1, down(server)))) <= renewedAt + 15_000 + marginMs, server);
});

/** Lets time pass in which the worker renews the votes of the other nodes. */
function renewAt(k: Keeper, now: number): void {
  k.now = now;
  for (const link of k.links.values())
    link.vote = link.voter === 'n1' || link.vote === null ? null : { ...link.vote, renewedAt: now };
}

function decided(k: Keeper): readonly string[] {
  const turn = newTurn();
  assert.ok(k.role.kind === 'down');
  decideDown(k, turn, k.role);
  return turn.effects.map(({ kind }) => kind);
}

test('in a switchover the guard waits for a slow shutdown, but only while the lease is renewed', () => {
  const turn = newTurn();
  const k = keeper(3, 0, (one) => enterHandover(one, turn, 'n2'));
  assert.deepEqual(turn.effects, [{ kind: 'stop-server', timeoutMs: 30_000 }]);
  renewAt(k, renewedAt + 29_000);
  assert.ok(!decided(k).includes('retire-server'));
  assert.equal(endsAt(guardOrder(k)), leaseEnd + 29_000 + marginMs / 2);
  k.now = leaseEnd + 29_000;
  assert.ok(decided(k).includes('retire-server'));
});

test('a master that was killed at shutdown_timeout has T for its crash recovery', () => {
  const k = keeper(3, 1, (one) => enterHandover(one, newTurn(), 'n2'));
  renewAt(k, renewedAt + 31_000);
  assert.ok(k.role.kind === 'down');
  ingestDown(k, newTurn(), k.role, { kind: 'server-stopped', ok: false, detail: 'late', end: null });
  renewAt(k, renewedAt + 45_999);
  assert.ok(!decided(k).includes('retire-server'));
  assert.equal(endsAt(guardOrder(k)), renewedAt + 46_000 + marginMs / 2);
  renewAt(k, renewedAt + 46_000);
  assert.ok(decided(k).includes('retire-server'));
});

test('the T of a restart in place counts from the end of a slow shutdown, unless the lease is lost', () => {
  const stopped = (): Keeper => {
    const k = keeper(3, 1, down('stopped-clean'));
    k.own.lastAlive = renewedAt + 20_000;
    return k;
  };
  const k = stopped();
  renewAt(k, renewedAt + 34_999);
  assert.ok(!decided(k).includes('retire-server'));
  assert.equal(endsAt(guardOrder(k)), renewedAt + 35_000 + marginMs / 2);
  renewAt(k, renewedAt + 35_000);
  assert.ok(decided(k).includes('retire-server'));
  const lapsed = stopped();
  lapsed.now = renewedAt + 20_000;
  assert.equal(endsAt(guardOrder(lapsed)), renewedAt + 15_000 + marginMs / 2);
  assert.ok(decided(lapsed).includes('retire-server'));
});

test('a worker that has not yet seen its server keeps the previous worker’s order', () => {
  assert.equal(guardOrder(newKeeper(settingsOfN1, 0)).kind, 'unchanged');
  const hanging = newKeeper(settingsOfN1, 0);
  down('unknown', false)(hanging);
  assert.equal(guardOrder(hanging).kind, 'unchanged');
});

test('the guard stands down on a standby and on a removed node', () => {
  assert.equal(guardOrder(keeper(3, 1, (k) => enterStandby(k, 0))).kind, 'stand-down');
  const removed = keeper(3, 1, (k) => {
    k.role = { kind: 'idle', removed: true };
    k.registry = null;
  });
  assert.equal(guardOrder(removed).kind, 'stand-down');
  const wrongPlace = keeper(3, 1, (k) => {
    k.role = { kind: 'idle' };
    k.registry = null;
  });
  assert.equal(guardOrder(wrongPlace).kind, 'unchanged', 'the previous worker’s guard may be armed');
});
