/** When `pgkeeper role` calls a server master. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { answered } from '../../../src/cluster/polls/cluster-poll.js';
import { standbyRole, type Vote, type Votes, writableRole } from '../../../src/cluster/polls/node-role.js';
import type { Answered } from '../../../src/cluster/polls/server-poll.js';
import { holdNames } from '../../../src/core/model/types.js';
import { parseState } from '../../../src/text/worker-state.js';
import { clusterOf, type NodeChanges } from '../../support/cluster-polls.js';

const n1 = (changes: NodeChanges = {}): Answered =>
  answered(clusterOf({ n1: changes }).nodes[0]) ?? assert.fail();

function vote(started: string, node: string | null = 'n1', silentMs = 100): Vote {
  return {
    started,
    holder: node === null ? null : { node, state: parseState('master:connected'), silentMs },
  };
}

function votesOf(voters: Readonly<Record<string, Vote>>, asked = vote('1'), isMasterSilent = false): Votes {
  return { asked, voters: new Map(Object.entries(voters)), isMasterSilent };
}

const majority = votesOf({ n1: vote('1'), n2: vote('2') });

test('a majority of current votes makes the registered master "master"', () => {
  assert.deepEqual(writableRole(n1(), majority), { role: 'master', node: 'n1', reason: null });
  assert.equal(writableRole(n1({ observation: { nodeName: null } }), majority).node, 'n1');
  assert.equal(writableRole(n1(), votesOf({ n2: vote('2') }, vote('1'), true)).role, 'master');
});

test('a writable server is "unknown" in every case of doubt', () => {
  const cases: readonly (readonly [Answered, Votes, RegExp])[] = [
    [n1(), votesOf({ n1: vote('1') }), /1 of 3 votes, and needs 2/],
    [n1(), votesOf({ n1: vote('1'), n2: vote('2', 'n3'), n3: vote('3', null) }), /1 of 3 votes/],
    [n1(), votesOf({ n1: vote('1'), n2: vote('2', 'n1', 10_000) }), /1 of 3 votes/],
    [n1({ state: null }), majority, /no worker/],
    [n1({ state: 'standby:ready' }), majority, /no worker/],
    [n1({ observation: { names: holdNames } }), majority, /commits are held/],
    [n1({ observation: { registry: null } }), majority, /no node is registered/],
    [n1(), { ...majority, asked: vote('a copy') }, /not the server that is registered/],
    [n1(), votesOf({ n2: vote('2'), n3: vote('3') }), /not the server that is registered/],
    [n1({ observation: { nodeName: 'n3' } }), votesOf({ n2: vote('2') }, vote('3'), true), /not the server/],
  ];
  for (const [server, votes, reason] of cases) {
    const found = writableRole(server, votes);
    assert.equal(found.role, 'unknown', String(reason));
    assert.match(found.reason ?? '', reason);
  }
});

test('a fenced server is not a standby', () => {
  assert.equal(standbyRole(n1({ observation: { inRecovery: true } })).role, 'standby');
  assert.equal(standbyRole(n1({ observation: { inRecovery: true, fenced: true } })).role, 'fenced');
});
