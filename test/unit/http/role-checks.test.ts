/** The table of role checks, their parameters, and the body of /patroni. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { type NodeView, nodeView } from '../../../src/core/node-view.js';
import { isUnlocked } from '../../../src/http/patroni-node.js';
import { roleChecks } from '../../../src/http/role-checks.js';
import type { Answer } from '../../../src/http/route.js';
import { gone } from '../../support/cluster-polls.js';
import { assertOnePrimary } from '../../support/fault-primaries.js';
import { keeperOf, stepAt } from '../../support/node-views.js';
import { SafetyViolation } from '../../support/safety.js';

const viewOf = (...of: Parameters<typeof keeperOf>) => nodeView(keeperOf(...of), stepAt);
const master = viewOf('n1');
const standby = viewOf('n2');
const nodes: Readonly<Record<string, NodeView>> = {
  master,
  lapsed: nodeView(keeperOf('n1'), stepAt + 10_000),
  spared: { ...master, isPrimary: false, hasPermit: true },
  first: { ...standby, sync: 'priority' },
  any: standby,
  async: { ...standby, sync: null },
  fenced: viewOf('n2', { n2: { observation: { fenced: true } } }),
  down: viewOf('n2', { n2: { failure: gone } }),
};

async function ask(view: NodeView, url: string, isAuthorized = true): Promise<Answer> {
  const [path = '', query = ''] = url.split('?');
  const source = { view: () => view, clusterName: () => 'shop', isLive: () => true, version: '0.3.0' };
  const route = roleChecks(source).get(path);
  assert.ok(route?.isOpen, `${path} needs no token`);
  return route.answer(new URLSearchParams(query), isAuthorized);
}

const table = [
  ['/ /primary /master /leader /read-write /primary?lag=0&tag_dc=a', 'master'],
  ['/standby-leader /standby_leader /replica?tag_dc=a /replica?replication_state=other', ''],
  ['/replica /replica?lag=0 /replica?replication_state=streaming', 'first any async'],
  ['/read-only /readiness', 'master first any async'],
  ['/sync /synchronous', 'first any'],
  ['/quorum', 'any'],
  ['/async /asynchronous', 'async'],
  ['/read-only-sync /read-only-synchronous', 'master first any'],
  ['/read-only-quorum', 'master any'],
  ['/health', 'master lapsed spared first any async fenced'],
  // The worker of `down` has never polled its server. daemon/routing.ts decides that case.
  ['/stepped-down', 'lapsed first any async fenced'],
  ['/liveness', 'master lapsed spared first any async fenced down'],
] as const;

for (const [urls, yes] of table)
  test(`${urls}: 200 on ${yes || 'no node'}`, async () => {
    for (const url of urls.split(' '))
      for (const [kind, view] of Object.entries(nodes))
        assert.equal(
          (await ask(view, url)).status,
          yes.split(' ').includes(kind) ? 200 : 503,
          `${url} ${kind}`,
        );
  });

test('lag= limits the replayed position, or with mode=write the received one', async () => {
  const received = parseLsn('0/5200000');
  const behind = viewOf('n2', { n1: { observation: { received } }, n2: { observation: { received } } });
  const expected = {
    '/replica': 200,
    '/replica?lag=2MB': 200,
    '/replica?lag=2097151': 503,
    '/sync?lag=16kB': 503,
    '/readiness': 503,
    '/readiness?lag=1GB': 200,
    '/readiness?mode=write': 200,
  };
  for (const [url, status] of Object.entries(expected))
    assert.equal((await ask(behind, url)).status, status, url);
  assert.equal((await ask({ ...standby, lagBytes: null }, '/replica?lag=1GB')).status, 503);
});

test('an unreadable lag= is refused, and not repeated', async () => {
  for (const lag of ['', 'much', '-1', '1XB', '1e999', '<b>']) {
    const { status, body } = await ask(standby, `/replica?lag=${lag}`);
    assert.equal(status, 400, lag);
    assert.match(String(body), /^lag must be a number of bytes, or a size such as [\w ,]+\n$/);
  }
});

test("the body is Patroni's, and without the token only yes or no", async () => {
  const body = JSON.parse(String((await ask(standby, '/primary')).body));
  assert.deepEqual([body.state, body.role, body.quorum_standby], ['running', 'replica', true]);
  assert.deepEqual(body.patroni, { version: '4.0.0', scope: 'shop', name: 'n2' });
  assert.deepEqual(body.xlog, { received_location: 0x5000000, replayed_location: 0x5000000, paused: false });
  assert.equal((await ask(master, '/primary', false)).body, 'yes\n');
  assert.equal((await ask(standby, '/primary', false)).body, 'no\n');
});

test('the cluster is unlocked for a master without the lease, and for a standby without its master', () => {
  const views = [master, standby, { ...master, leaseLeftMs: 0 }, viewOf('n2', { n1: { failure: gone } })];
  assert.deepEqual(views.map(isUnlocked), [false, false, true, true]);
});

test("the fault suite's check blames only a 200 that was asked for after the successor's", () => {
  const next = { node: 'n2', epoch: 2, sentAt: 10, answeredAt: 20 };
  assertOnePrimary([next, { node: 'n1', epoch: 1, sentAt: 19, answeredAt: 30 }]);
  assertOnePrimary([next, { node: 'n1', epoch: 3, sentAt: 21, answeredAt: 30 }]);
  assert.throws(
    () => assertOnePrimary([next, { node: 'n1', epoch: 1, sentAt: 21, answeredAt: 30 }]),
    SafetyViolation,
  );
});

test('a proxy is told to keep only a master that has a permit', async () => {
  const header = async (view: NodeView) => (await ask(view, '/stepped-down')).headers?.['pgkeeper-stays'];
  assert.deepEqual([await header(master), await header({ ...master, hasPermit: true })], [undefined, 'yes']);
});
