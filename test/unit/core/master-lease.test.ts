/** What a standby's worker reports of a master without its lease. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { clusterDigest } from '../../../src/core/cluster-digest.js';
import { lastSeenOf } from '../../../src/core/links/signs-of-life.js';
import type { PermitState } from '../../../src/core/model/permit.js';
import { sentence } from '../../../src/core/model/reasons.js';
import { nodeView } from '../../../src/core/node-view.js';
import { step } from '../../../src/core/step.js';
import { keeperOf, stepAt } from '../../support/node-views.js';
import { inUse, withPermit } from '../../support/permit-polls.js';

function standby() {
  const k = keeperOf('n2');
  const link = k.links.get('n1');
  assert.ok(link?.observation);
  const { observation } = link;
  const sees = (permit: Partial<PermitState>): string => {
    link.observation = { ...observation, ...withPermit(permit).observation };
    const { reasons } = step(k, { kind: 'wake' }, stepAt);
    return reasons
      .filter(({ code }) => code.includes('lease'))
      .map(sentence)
      .join();
  };
  return { k, link, sees };
}

test('a lasting lapse, a change of its outlook and its end are each reported once', () => {
  const { sees } = standby();
  assert.equal(sees({ ...inUse, withoutLeaseMs: 300 }) + sees({}), '');
  assert.match(sees(inUse), /^master n1 has had no lease for 5000 ms.*replaced in 52 s/);
  assert.equal(sees({ ...inUse, graceLeftMs: 40_000 }), '');
  assert.match(sees({ ...inUse, graceLeftMs: null }), /stays master/);
  assert.equal(sees({}), 'master n1 holds its lease again');
  assert.equal(sees({}), '');
});

test('a worker that has just connected does not claim that nobody could take over', () => {
  const { link, sees } = standby();
  link.openedAt = stepAt;
  assert.equal(sees({ ...inUse, graceLeftMs: null }), '');
});

test('the metrics, the diagnosis and the history learn of the lapse', () => {
  const { k, link, sees } = standby();
  const digests = [{}, { ...inUse, graceLeftMs: null }, inUse, { ...inUse, graceLeftMs: 40_000 }].map(
    (permit) => {
      sees(permit);
      return clusterDigest(k).members;
    },
  );
  assert.equal(new Set(digests).size, 4);
  assert.equal(nodeView(k, stepAt).masterLapse?.graceLeftMs, 40_000);
  assert.equal(lastSeenOf(k, link)['withoutLease'], true);
});
