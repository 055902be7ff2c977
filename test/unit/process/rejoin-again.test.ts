/** After a failed rejoin: what is retried, and what is never done to intact data. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { newTurn } from '../../../src/core/links/turn.js';
import type { RejoinMode } from '../../../src/core/model/effects.js';
import { newKeeper } from '../../../src/core/model/new-keeper.js';
import type { Keeper, Link } from '../../../src/core/model/state.js';
import type { ReplicationRow } from '../../../src/core/model/types.js';
import { decideDown, enterStandby, ingestDown } from '../../../src/core/own-server/own-server.js';
import { enterRejoin } from '../../../src/core/own-server/rejoin.js';
import { rejoinIfNeeded } from '../../../src/core/roles/coming-back.js';
import { step } from '../../../src/core/step.js';
import { rejoinServer } from '../../../src/process/rejoin-server.js';
import type { ServerControl } from '../../../src/process/server-control.js';
import { poll, rowOf, settingsOfN1 } from '../../support/core-state.js';

/** The keeper of n1 with a running master n2, from which the given servers stream. */
function besideMaster(streaming: readonly string[] = []): { readonly k: Keeper; readonly master: Link } {
  const k = newKeeper(settingsOfN1, 0);
  const row = rowOf(3, 'n2');
  const third = { name: 'n3', kind: 'node' as const, conninfo: 'host=n3', database: 'd', seqno: 2 };
  k.registry = { ...row, voters: [...row.voters, third], nodes: [...row.nodes, third] };
  step(k, { kind: 'wake' }, 1);
  const master = k.links.get('n2');
  assert.ok(master);
  const position = parseLsn('0/5000000');
  master.session = 'open';
  master.observation = poll({
    inRecovery: false,
    received: position,
    registry: k.registry,
    replication: streaming.map(
      (name): ReplicationRow => ({
        name,
        state: 'streaming',
        sentLsn: position,
        flushLsn: position,
        replayLsn: position,
        priority: 0,
      }),
    ),
  });
  return { k, master };
}

/** The worker's next action when its server fails to start after a failed rejoin. */
function afterFailedStart(unfinished: boolean): readonly string[] {
  const { k } = besideMaster();
  k.rejoinTries = 3;
  k.now = 1000;
  k.role = { kind: 'down', wasMaster: false, since: 0, server: 'starting', retryAt: 0, tries: 0 };
  ingestDown(k, newTurn(), k.role, { kind: 'server-started', ok: false, detail: 'x', unfinished });
  k.now += 100_000;
  const turn = newTurn();
  decideDown(k, turn, k.role);
  return turn.effects.map(({ kind }) => kind).filter((kind) => /^(start|rejoin)-server$/.test(kind));
}

test('intact data is only restarted; half-rewound or half-copied data is rejoined again', () => {
  assert.deepEqual(afterFailedStart(false), ['start-server']);
  assert.deepEqual(afterFailedStart(true), ['rejoin-server']);
});

test('a standby that lacks WAL may delete its data for a copy only if another standby streams', () => {
  const mayEmpty = (mode: RejoinMode, streaming: readonly string[]) => {
    const { k, master } = besideMaster(streaming);
    const turn = newTurn();
    enterRejoin(k, turn, master, mode, 'x');
    const effect = turn.effects.find(({ kind }) => kind === 'rejoin-server');
    assert.ok(effect?.kind === 'rejoin-server');
    return effect.mayEmpty;
  };
  assert.equal(mayEmpty('copy-missing-wal', []), false);
  assert.equal(mayEmpty('copy-missing-wal', ['n1', 'pg_receivewal']), false);
  assert.equal(mayEmpty('copy-missing-wal', ['n3']), true);
  assert.equal(mayEmpty('rewind-or-copy', []), true);
});

/** Seconds until a standby reports that it is not streaming, after this many failed rejoins. */
function secondsUntilReport(failedTries: number): number {
  const { k, master } = besideMaster();
  k.rejoinTries = failedTries;
  enterStandby(k, 0);
  const { role } = k;
  assert.ok(role.kind === 'standby' && master.observation !== null);
  const primaryConninfo = 'host=n2';
  const ours = poll({
    inRecovery: true,
    received: master.observation.received,
    registry: k.registry,
    primaryConninfo,
  });
  for (let s = 0; s < 3600; s++) {
    const turn = newTurn();
    k.now = s * 1000;
    rejoinIfNeeded(k, turn, role, master, master.observation, ours);
    if (turn.reasons.some(({ code }) => code === 'not-streaming')) return s;
  }
  return Number.POSITIVE_INFINITY;
}

test('retries back off after failures, up to two minutes', () => {
  assert.deepEqual([0, 1, 2, 20].map(secondsUntilReport), [10, 20, 40, 120]);
});

const request = {
  source: 'host=127.0.0.1 port=1 user=u',
  copyBecause: 'a reason',
  mayEmpty: false,
  follow: '',
  sameNumberTwice: false,
  onLost: () => undefined,
};

/** A server control on which only the operation `failing` fails. */
function controlOf(failing: keyof ServerControl, calls: string[]): ServerControl {
  const done = (name: keyof ServerControl, result: unknown) => async () => {
    calls.push(name);
    if (name === failing) throw new Error(`no ${name}`);
    return result;
  };
  return {
    ...Object.fromEntries(
      (['prepareCopy', 'stop', 'start'] as const).map((name) => [name, done(name, undefined)]),
    ),
    copy: done('copy', ''),
    setLostWalAside: done('setLostWalAside', null),
    hasOtherWal: async () => false,
    refuseUnknownFormat: () => undefined,
    prepareRejoin: async () => undefined,
    archivePendingWal: async () => undefined,
    withoutStarts: (work: () => unknown) => work(),
    isStoppedByRoot: async () => false,
    followed: () => '',
    followedSlot: () => '',
    unfinished: () => null,
    markStale: () => undefined,
    markStandbyOf: () => undefined,
  } as unknown as ServerControl;
}

test('a copy that cannot be prepared does not stop the server', async () => {
  const calls: string[] = [];
  await assert.rejects(rejoinServer(controlOf('prepareCopy', calls), request), /no prepareCopy/);
  assert.deepEqual(calls, ['prepareCopy']);
});

test('if a rejoined server fails to start, the error reports both the copy and the failure', async () => {
  await assert.rejects(
    rejoinServer(controlOf('start', []), request),
    /^Error: fresh copy: a reason; but the server does not start: no start$/,
  );
});
