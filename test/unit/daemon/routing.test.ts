/** Which routing needs the worker, and when a master with a permit takes no new clients. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { WatcherSample } from '../../../src/core/model/permit.js';
import { nodeView } from '../../../src/core/node-view.js';
import { Routing } from '../../../src/daemon/routing.js';
import { roleChecks } from '../../../src/http/role-checks.js';
import { keeperOf, stepAt } from '../../support/node-views.js';

const master = nodeView(keeperOf('n1'), stepAt);

function sceneOf(report: WatcherSample['report'] = null) {
  const settings = { workerGraceMs: 60_000, roleCommand: '', patroniMetrics: false };
  const changes: boolean[] = [];
  const log: string[] = [];
  const routing = new Routing({
    settings: () => settings,
    failoverMs: () => 5000,
    watcher: { sample: () => ({ postmaster: 'works', report }) },
    isConfirmedMaster: () => report !== null,
    onChange: (needsWorker) => changes.push(needsWorker),
    log: (message) => log.push(message),
  });
  let now = 0;
  const routes = roleChecks({
    view: () => master,
    clusterName: () => 'shop',
    isLive: () => true,
    version: '',
    onRoleCheck: (request) => routing.askers.add(request, now),
  });
  /** Each request is an address and a path. */
  const ask = (requests: string, times: number, everyMs: number): void => {
    for (let i = 0; i < times; i++, now += everyMs)
      for (const { host, pathname, searchParams } of requests
        .split(' ')
        .map((one) => new URL(`http://${one}`))) {
        void routes.get(pathname)?.answer(searchParams, false, host);
        routing.review(now);
      }
  };
  return { settings, changes, log, routing, ask };
}

const ours = 'a/primary?proxy=p&nodes=n&permit=1 a/stepped-down?permit=1 a/replica';

for (const [who, requests, times, everyMs, expected] of [
  ['our own file', ours, 50, 100, []],
  ['probes', 'a/readiness a/liveness a/health', 9, 1000, []],
  ['one burst', 'a/primary a/master a/leader a/', 1, 0, []],
  ['a rare request', 'a/primary', 9, 300_000, []],
  ['a proxy that asks both', 'a/primary a/stepped-down', 99, 3000, []],
  ['a file of 0.6.0 beside ours', `${ours} a/primary?proxy=p&nodes=n`, 1, 0, [true]],
  ['a file for Patroni beside ours', `${ours} a/`, 3, 3000, [true]],
  ['a fast proxy beside one that asks both', 'a/leader b/primary b/stepped-down', 30, 100, [true]],
  ['slow balancers', 'a/master b/master', 9, 60_000, [true]],
] as const)
  test(`${who}: the worker is ${expected.length > 0 ? '' : 'not '}needed`, () => {
    const { ask, changes } = sceneOf();
    ask(requests, times, everyMs);
    assert.deepEqual(changes, expected);
  });

test('the log names a proxy, which is forgotten once its file is renewed', () => {
  const { ask, changes, log } = sceneOf();
  ask('old/primary', 3, 1000);
  ask(ours, 70, 1000);
  assert.deepEqual(changes, [true, false]);
  assert.match(log.join(), /old asks for \/primary.*applies again/);
});

test('role_command and a move from Patroni need the worker, which matters only with worker_grace', () => {
  for (const change of [{ roleCommand: 'move' }, { patroniMetrics: true }]) {
    const { settings, routing, changes } = sceneOf();
    Object.assign(settings, change, { workerGraceMs: 0 });
    routing.review(0);
    assert.equal(changes.length, 0);
    settings.workerGraceMs = 60_000;
    routing.review(0);
    assert.deepEqual(changes, [true]);
  }
});

test('without its lease, a master takes new clients only while its WAL is confirmed', () => {
  const spared = { ...master, isPrimary: false, hasPermit: true };
  const good = { isValid: true, ageMs: 400, unconfirmed: 0.1 };
  assert.equal(sceneOf(good).routing.forNewClients(spared, 0).hasSteppedDown, false);
  for (const bad of [
    null,
    { ...good, isValid: false },
    { ...good, ageMs: 3000 },
    { ...good, unconfirmed: 0.6 },
  ]) {
    const { routing } = sceneOf(bad);
    assert.equal(routing.forNewClients(spared, 0).hasSteppedDown, true);
    assert.equal(routing.forNewClients({ ...spared, isPrimary: true }, 0).hasSteppedDown, false);
  }
});

test('before its first poll, a worker keeps clients only on a server with a report', () => {
  const unpolled = { ...master, isPrimary: false, server: null };
  for (const report of [null, { isValid: true, ageMs: 0, unconfirmed: 0 }])
    assert.equal(sceneOf(report).routing.forNewClients(unpolled, 0).hasSteppedDown, report === null);
});
