/** Which demands go into the registered conninfos and into primary_conninfo. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  demandOf,
  demands,
  withDemand,
  withRegisteredDemands,
} from '../../../src/core/formats/login-demands.js';
import type { Registry } from '../../../src/core/model/types.js';
import { digestOf, protectedConninfo, serverProofs } from '../../../src/postgres/reports/login-proofs.js';

const bare = 'host=a user=u';
const bound = withDemand(bare, demands.binding);
const registry = {
  nodes: ['n1', 'n2', 'w'].map((name) => ({
    name,
    kind: name === 'w' ? 'witness' : 'node',
    conninfo: `host=${name}`,
  })),
} as unknown as Registry;

function outcome(proofs: Readonly<Record<string, string>>, digest = digestOf(registry)): string {
  const reportOf = (name: string) =>
    proofs[name] === undefined ? undefined : { digest, proofs: proofs[name] };
  return serverProofs(registry, reportOf)
    .map(({ awaited, hasPassword, met }) => (awaited.length > 0 ? '?' : hasPassword ? met : 'n'))
    .join('');
}

test('a server gets the demand that all logins to it and all its own streams have met', () => {
  assert.equal(outcome({ n1: '332', n2: '332' }), '332', 'a witness without TLS weakens no node');
  assert.equal(outcome({ n1: '333', n2: '033' }), '003', 'n2 streams with MD5');
  assert.equal(outcome({ n1: '?33', n2: '3?3' }), '333', 'a node need not reach itself');
  assert.equal(outcome({ n1: '33n', n2: 'n3n' }), '11n');
});

test('nothing is demanded before every worker has tried the present conninfos', () => {
  assert.equal(outcome({ n1: '333' }), '???');
  assert.equal(outcome({ n1: '333', n2: '33?' }), '33?');
  assert.equal(outcome({ n1: '333', n2: '333' }, 'other'), '???');
});

test("the operator's own options stay, and never pass for a proven demand", () => {
  const chosen = `${bare} require_auth=scram-sha-256 channel_binding=require`;
  assert.equal(protectedConninfo(chosen, demands.binding, 18), chosen);
  assert.equal(withRegisteredDemands(bare, chosen, chosen, true), bare);
  assert.equal(demandOf(protectedConninfo(`${bare} channel_binding=require`, demands.scram, 18)), 1);
  assert.equal(demandOf(protectedConninfo(`${bare} channel_binding=prefer`, demands.binding, 15)), 2);
});

test('optional TLS becomes a condition only where libpq lacks require_auth', () => {
  assert.equal(demandOf(protectedConninfo(bare, demands.binding, 15)), demands.binding);
  assert.equal(demandOf(protectedConninfo(bare, demands.binding, 16)), demands.scram);
  assert.equal(demandOf(protectedConninfo(`${bare} sslmode=require`, demands.binding, 16)), demands.binding);
});

test('primary_conninfo gets what libpq knows, once the standby has proved it, and loses it on request', () => {
  assert.equal(withRegisteredDemands(bare, bound, bound, true), bound);
  assert.equal(withRegisteredDemands(bare, bound, bound, false), `${bare} channel_binding=require`);
  assert.equal(withRegisteredDemands(bare, bare, bound, true), bare);
  assert.equal(withRegisteredDemands(bound, bound, bare, true), bound);
  const released = `${bound} require_auth=scram-sha-256,none channel_binding=prefer`;
  assert.equal(withRegisteredDemands(bound, released, released, true), bare);
});
