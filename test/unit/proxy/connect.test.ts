/** The list of nodes of `pgkeeper connect`: who may give it, and which one may replace another. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import type { Registry } from '../../../src/core/model/types.js';
import { clusterIdOf } from '../../../src/http/own-cluster.js';
import { digestOf, signatureOf } from '../../../src/http/token.js';
import { findList } from '../../../src/proxy/connect/find-list.js';
import {
  answerText,
  isNodeList,
  type NodeList,
  signatureHeader,
  whyNotSuccessor,
} from '../../../src/proxy/connect/node-list.js';
import { pgkeeper } from '../../support/command-line.js';

const node = (number: number) => ({
  name: `n${number}`,
  server: { host: `127.0.0.${number}`, port: 5432 },
  listener: { host: `127.0.0.${number}`, port: 8008, hasTls: false },
});
const list: NodeList = {
  ...{ systemIdentifier: '7', formerIdentifiers: [], failoverMs: 5000, nodes: [node(3)], pools: [] },
  ...{ node: 'n3', isMaster: true, epoch: 4 },
};

test('only the same cluster replaces the list, also after a major upgrade', () => {
  assert.equal(whyNotSuccessor(list, { ...list, systemIdentifier: '8', formerIdentifiers: ['7'] }), null);
  assert.match(whyNotSuccessor(list, { ...list, systemIdentifier: '8', epoch: 9 }) ?? '', /another cluster/);
});

test('a drill is another cluster than production', () => {
  const idOf = (drill?: string) =>
    clusterIdOf({ systemIdentifier: '7', promotions: [{ drill }] } as unknown as Registry);
  const drill = { ...list, systemIdentifier: idOf('7'), epoch: 9 };
  assert.deepEqual([idOf(), isNodeList(drill)], ['7', true]);
  assert.match(whyNotSuccessor(list, drill) ?? '', /another cluster/);
  const upgraded = { ...drill, systemIdentifier: '8-drill', formerIdentifiers: ['7'] };
  assert.match(whyNotSuccessor(list, upgraded) ?? '', /another cluster/);
  assert.equal(whyNotSuccessor(drill, upgraded), null);
});

test('a master outside the list needs an epoch that is not older', () => {
  const others = { ...list, nodes: [node(1), node(2), node(3)], node: 'n1' };
  assert.match(whyNotSuccessor(list, { ...others, epoch: 3 }) ?? '', /has replaced/);
  assert.equal(whyNotSuccessor(list, { ...others, epoch: 5 }), null);
  assert.equal(whyNotSuccessor(list, { ...list, epoch: 1 }), null);
});

test('no value of a list can become a line of haproxy.cfg', () => {
  assert.ok(isNodeList(list));
  for (const change of [
    { systemIdentifier: '7\nglobal' },
    { pools: [{ host: 'a b', port: 6432, node: null }] },
    { pools: [{ host: 'a', port: '1 check', node: null }] },
    { nodes: [] },
    { nodes: [null] },
  ])
    assert.equal(isNodeList({ ...list, ...change }), false, JSON.stringify(change));
});

test('a stranger at the address gets no token, and its list is not taken', async (t) => {
  const heard: string[] = [];
  const server = createServer((request, response) => {
    heard.push(`${request.url} ${request.rawHeaders}`);
    const [nonce, body] = [
      new URL(request.url ?? '', 'http://host').searchParams.get('nonce') ?? '',
      JSON.stringify(list),
    ];
    response.setHeader(signatureHeader, signatureOf(digestOf('its-own'), answerText(nonce, body))).end(body);
  }).listen(0, '127.0.0.1');
  t.after(() => server.close());
  await once(server, 'listening');
  const listeners = [{ host: '127.0.0.1', port: (server.address() as AddressInfo).port, hasTls: false }];
  const search = await findList(listeners, digestOf('secret'));
  assert.equal(search.list, null);
  assert.match(search.failures.join(), /not signed with the token/);
  assert.doesNotMatch(heard.join(), new RegExp(`secret|${digestOf('secret').toString('hex')}`));
  assert.deepEqual((await findList(listeners, digestOf('its-own'))).list, list);
});

test('invalid arguments are usage errors, and show no password', async () => {
  for (const [args, message] of [
    [['postgresql://app:hunter2@db1/shop'], /"postgresql:.*\*\*\*@db1\/shop" is no host/],
    [['db1,'], /"" is no host/],
    [['db1', '--read-port', '5000'], /must differ/],
  ] as const) {
    const { code, err } = await pgkeeper(['connect', ...args]);
    assert.equal(code, 2, err);
    assert.match(err, message);
    assert.doesNotMatch(err, /hunter2/);
  }
});
