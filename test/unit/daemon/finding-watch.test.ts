/** Which worker announces a finding, and what it does when nobody can examine the cluster. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { withStanding } from '../../../src/check/check-watch.js';
import { nodeAtPool } from '../../../src/cluster/polls/pool-poll.js';
import type { Voter } from '../../../src/core/model/types.js';
import type { NodeView } from '../../../src/core/node-view.js';
import { FindingWatch } from '../../../src/daemon/jobs/findings/finding-watch.js';
import type { PublishedDiagnosis } from '../../../src/postgres/reports/diagnosis-file.js';
import { masterView, standbyView } from '../../support/hook-fixtures.js';

const diagnosis: PublishedDiagnosis = {
  ...{ epoch: 1, version: 1, master: 'n1', canFailOver: true, nextMaster: 'n2', reason: null },
  findings: [{ severity: 'warning', node: null, topic: 't', message: 'm', fix: '', code: 'pool-fails' }],
};

function fixture(view: NodeView) {
  const [notes, settings] = [[] as string[], { receiver: '' }];
  const watch = new FindingWatch({
    view: () => view,
    delayMs: 0,
    receiver: () => settings.receiver,
    note: ({ code, details }) => notes.push(`${details['finding']} ${code}`),
    isPager: () => true,
    page: async () => true,
    onDiagnosis: () => undefined,
    wake: () => undefined,
  });
  const announced = async (found: PublishedDiagnosis | null, isCopy = false) => {
    watch.take(found, isCopy);
    await watch.run(async () => undefined);
    return notes.splice(0).join();
  };
  return { announced, settings };
}

test('the first standby announces what it had to find by itself', async () => {
  const standby = (name: string, other: string) =>
    fixture({ ...standbyView, name, master: 'n1', workingPeers: ['n1', other] });
  assert.equal(await standby('n2', 'n3').announced(diagnosis, true), '');
  assert.equal(await standby('n2', 'n3').announced(diagnosis), 'pool-fails finding-lasts');
  assert.equal(await standby('n3', 'n2').announced(diagnosis), '');
});

test('a new command gets the findings that last', async () => {
  const { announced, settings } = fixture(masterView);
  assert.deepEqual(
    [await announced(diagnosis), await announced(diagnosis)],
    ['pool-fails finding-lasts', ''],
  );
  settings.receiver = 'pager mail';
  assert.deepEqual(
    [await announced(diagnosis), await announced(diagnosis)],
    ['pool-fails finding-lasts', ''],
  );
});

test('a worker announces its own server only if no other node works, and not in a pause', async () => {
  const down = { ...masterView, server: null, workingPeers: [] };
  assert.equal(await fixture(down).announced(null), 'unreachable finding-lasts');
  assert.equal(await fixture({ ...down, workingPeers: ['n2'] }).announced(null), '');
  assert.equal(await fixture({ ...down, isPaused: true }).announced(null), '');
});

test('a fault of the cluster stands while a server cannot be examined', () => {
  const fault = (topic: string, isOfHost: boolean) => ({ node: 'n1', topic, text: '', fix: '', isOfHost });
  const reported = [fault('slots', false), fault('start', true)];
  assert.deepEqual(withStanding({ faults: [], isPartial: true }, reported), [fault('slots', false)]);
  assert.deepEqual(withStanding({ faults: [], isPartial: false }, reported), []);
});

test('a pool belongs to the one node on its host, also if that is registered by name', async () => {
  const nodesAt = (...hosts: readonly string[]) => ({
    nodes: hosts.map((host, i) => ({ name: `n${i + 1}`, conninfo: `host=${host}` }) as Voter),
  });
  assert.equal(await nodeAtPool('127.0.0.1:6432', nodesAt('127.0.0.2', 'localhost')), 'n2');
  assert.equal(await nodeAtPool('127.0.0.1:6432', nodesAt('127.0.0.1', 'localhost')), null);
});
