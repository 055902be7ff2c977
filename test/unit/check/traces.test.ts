/**
 * What `check` reports when workers cannot be reported apart, a standby may be counted twice, or the commit hold
 * does not work.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Finding } from '../../../src/cluster/diagnosis/finding.js';
import { commitFindings } from '../../../src/cluster/diagnosis/prerequisites/commits.js';
import { slotFindings } from '../../../src/cluster/diagnosis/prerequisites/slots.js';
import { traceFindings } from '../../../src/cluster/diagnosis/prerequisites/traces.js';
import { clusterOf, factsOfServer, goodSettings, voterOf } from '../../support/cluster-polls.js';

const off = { syncWish: '', syncWished: 0, syncNeeded: 0, syncMembers: [] };
const reported = (found: readonly Finding[]) =>
  found.map(({ level, node, text }) => `${level} ${node}: ${text}`).join('\n');

test('names that are equal after truncation in application_name are a problem with sync off', () => {
  const named = (length: number) => ({
    nodes: [1, 2].map((seqno) => voterOf(`${'x'.repeat(length)}${seqno}`, seqno)),
  });
  const found = (of: object) => reported(traceFindings(clusterOf({}, of), []));
  assert.match(
    found({ ...off, ...named(40) }),
    /^problem x+2: the first 40 characters of its name are those of x+1[^\n]*$/,
  );
  assert.equal(found({ ...off, ...named(39) }), '');
  assert.equal(found(named(40)), '');
});

test('track_activities = off is a warning with sync off', () => {
  const settings = { ...goodSettings, track_activities: { value: 'off', source: 'configuration file' } };
  const facts = [factsOfServer('n1'), factsOfServer('n2', { settings })];
  assert.match(
    reported(traceFindings(clusterOf({}, off), facts)),
    /^warning n2: track_activities is off[^\n]*$/,
  );
  assert.deepEqual(traceFindings(clusterOf(), facts), []);
});

test('a standby without slots is a warning if commits wait for two standbys', () => {
  const slotless = { n2: { poll: { keeperSettings: { manage_slots: 'off' } } } };
  const found = (syncWished: number) =>
    reported(slotFindings(clusterOf(slotless, { syncWished }), [factsOfServer('n2')]));
  assert.match(found(2), /^warning n2: manage_slots is off, .* counts twice/);
  assert.equal(found(1), '');
  const gated = { n2: { poll: { ...slotless.n2.poll, gateVersion: 7 } } };
  assert.equal(reported(slotFindings(clusterOf(gated, { syncWished: 2 }), [factsOfServer('n2')])), '');
});

test('commits that bypass the commit hold are a warning with sync off', () => {
  const found = (value: string) => {
    const settings = { ...goodSettings, synchronous_commit: { value, source: 'configuration file' } };
    return reported(commitFindings(factsOfServer('n1', { settings, syncWish: '' }), true));
  };
  assert.match(found('off'), /^warning n1: synchronous_commit is off: the worker cannot block/);
  assert.equal(found('on'), '');
});

test('nodes that differ in hostaddr alone are a problem', () => {
  const at = (host: (seqno: number) => string) =>
    [1, 2].map((seqno) => ({
      ...voterOf(`n${seqno}`, seqno),
      conninfo: `host=${host(seqno)} hostaddr=10.0.0.${seqno}`,
    }));
  const found = (nodes: ReturnType<typeof at>) => reported(traceFindings(clusterOf({}, { nodes }), []));
  assert.match(found(at(() => 'db')), /^problem n2: it has the host and port of n1[^\n]*$/);
  assert.equal(found(at((seqno) => `db${seqno}`)), '');
});
