/**
 * Requests of Patroni's clients, and the nodes that answer them with 200. Both a real Patroni and the listener
 * must agree with this table. It leaves out the differences that docs/http.md lists.
 */
import assert from 'node:assert/strict';
import { connect } from 'node:net';
import { type Address, type Reply, replyOn, requestText } from './http-client.js';

/** A master, its synchronous standby in FIRST mode, and another standby. None lags, and none has tags. */
export type Kind = 'master' | 'sync' | 'async';

const all = 'master sync async';
const standbys = 'sync async';

/** Each is asked for with GET, HEAD and OPTIONS. */
const targets: readonly (readonly [targets: string, yes: string])[] = [
  ['/ /primary /master /leader /read-write', 'master'],
  ['// //leader ///primary// /primary/ /primary/x /v1//leader /primary;a /primary#a /?a=b', 'master'],
  ['primary OPTIONS/master http://test/primary HTTP://test:8008//leader?a=b http://replica/', 'master'],
  ['/primary?tag_a=b /leader?tag_a=b /?tag_a=b /master?lag=0 /replica/primary /primary?a=\u00e9', 'master'],
  ['/standby-leader /standby_leader //standby-leader/x', ''],
  [
    '/replica //replica /replica/ /replicas http://primary/replica /replica?primary /replica#master',
    standbys,
  ],
  ['/replica?lag=1GB /replica?lag=1073741824 /replica?lag=1%20GB /replica?lag=1+GB', standbys],
  ['/replica?lag=0.5TB /replica?lag=0x40000000 /replica?lag=1GB&lag=x /replica?&lag=1GB&', standbys],
  ['/replica?tag_a= /replica?tag_a /replica?replication_state= /replica?TAG_a=b /replica?', standbys],
  ['/read-only /read-only/ /read-only-x /read-only?lag=1GB /health /healthz /health/live /api/health', all],
  ['/replica?tag_a=b /read-only?tag_a=b /read-only-sync?tag_a=b /health?tag_a=b /sync?tag_a=b', ''],
  ['/sync /synchronous //sync /sync?lag=1GB /sync;a', 'sync'],
  ['/async /asynchronous http://test/async', 'async'],
  ['/read-only-sync /read-only-synchronous', 'master sync'],
];

const requests: readonly (readonly [request: string, yes: string])[] = [
  ...targets.flatMap(([list, yes]) =>
    list
      .split(' ')
      .flatMap((target) => ['GET', 'HEAD', 'OPTIONS'].map((how) => [requestText(target, how), yes] as const)),
  ),
  ...['/liveness', '//liveness/primary', '/liveness?tag_a=b', '/readiness/x', '/readiness?tag_a=b'].map(
    (target) => [requestText(target), all] as const,
  ),
  ...[
    requestText('/liveness/primary', 'OPTIONS'),
    'OPTIONS / HTTP/1.0\r\n\r\n',
    'GET /primary HTTP/1.0\n\n',
    'GET /primary HTTP/1.1\nHost: test\n\n',
    'GET /primary HTTP/1.1\r\nHost: test\n\r\n',
    'GET  /primary\tHTTP/1.0 \r\n\r\n',
    // The client closes its side instead of sending the blank line.
    'GET /primary HTTP/1.0\n',
    requestText('/primary', 'GET', 'no colon'),
    requestText('/primary', 'GET', 'Name : value', ' folded'),
    requestText('/primary', 'GET', 'Authorization: Basic YTpi'),
    requestText('/primary', 'GET', 'Connection: Upgrade', 'Upgrade: h2c'),
    requestText('/primary', 'GET', 'Expect: 100-continue', 'Content-Length: 2'),
    requestText('/primary', 'GET', 'Content-Length: 0', 'Content-Length: 0'),
    `${requestText('/primary', 'GET', 'Content-Length: 2')}{}`,
    `${requestText('/primary', 'OPTIONS', 'Transfer-Encoding: chunked')}0\r\n\r\n`,
  ].map((request) => [request, 'master'] as const),
];

/** What checks look for in the body of a role check. Patroni says "primary" since its release 4. */
const bodies: Readonly<Record<Kind, readonly RegExp[]>> = {
  master: [/"role": "(primary|master)", /, /"xlog": \{"location": \d+\}, /],
  sync: [/"role": "replica", /, /"sync_standby": true/, /"paused": false\}/],
  async: [/"role": "replica", /, /"xlog": \{"received_location": \d+, "replayed_location": \d+, /],
};

function ask(address: Address, request: string): Promise<Reply> {
  return replyOn(connect(address).end(request));
}

export async function assertAnswersAsPatroni(address: Address, kind: Kind): Promise<void> {
  const wrong: string[] = [];
  for (const [request, yes] of requests) {
    const { status } = await ask(address, request);
    if (status !== (yes.split(' ').includes(kind) ? 200 : 503)) wrong.push(`${status} ${request}`);
  }
  assert.deepEqual(wrong, [], `wrong answers of the ${kind} node`);
  const { head, body } = await ask(address, requestText('/primary'));
  assert.match(head, /^content-type: application\/json\r?$/im);
  assert.match(body, /^\{"state": "running", "postmaster_start_time": "[^"]+", "role": /);
  for (const pattern of bodies[kind]) assert.match(body, pattern);
}
