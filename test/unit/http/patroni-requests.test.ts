/** The listener answers Patroni's clients as Patroni does. from-patroni.test.ts asks a real Patroni the same. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type NodeView, nodeView } from '../../../src/core/node-view.js';
import { listen } from '../../../src/http/listener.js';
import { roleChecks } from '../../../src/http/role-checks.js';
import { patroniAnswer } from '../../../src/http/route.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { get } from '../../support/http-client.js';
import { keeperOf, stepAt } from '../../support/node-views.js';
import { assertAnswersAsPatroni, type Kind } from '../../support/patroni-requests.js';

const host = '127.0.0.1';
const standby = nodeView(keeperOf('n2'), stepAt);
const views: readonly (readonly [Kind, NodeView])[] = [
  ['master', nodeView(keeperOf('n1'), stepAt)],
  ['sync', { ...standby, sync: 'priority' }],
  ['async', { ...standby, sync: null }],
];

for (const [kind, view] of views)
  test(`the ${kind} node answers as Patroni does`, async (context) => {
    const address = { host, port: await freePort(host) };
    const routes = roleChecks({ view: () => view, clusterName: () => 'a', isLive: () => true, version: '' });
    const listener = await listen({ ...address, tls: null, tokenFile: null }, routes, assert.ifError);
    context.after(() => listener.close());
    await assertAnswersAsPatroni(address, kind);
    for (const unknown of ['/nothing', '/PRIMARY', '/read-only-sync-x', '/x/sync', '*'])
      assert.equal((await get(address, unknown)).status, 404, unknown);
  });

test("JSON has Patroni's spaces, and strings stay as they are", () => {
  const { body } = patroniAnswer({ a: [1, {}, []], 'b":': 'c,\n  d:e' });
  assert.equal(body, '{"a": [1, {}, []], "b\\":": "c,\\n  d:e"}\n');
});
