/** What the commands say about sync_mode and max_failover_lag. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { failoverJson } from '../../../src/cli/commands/failover.js';
import { forecastOf } from '../../../src/cluster/diagnosis/forecast/forecast.js';
import { predictFailover } from '../../../src/cluster/diagnosis/moves/failover.js';
import { durabilityFindings } from '../../../src/cluster/diagnosis/subjects/durability.js';
import { holdNames } from '../../../src/core/model/types.js';
import { statusOf } from '../../../src/diagnosis/status.js';
import { classifyFailure } from '../../../src/postgres/client/failure.js';
import {
  type Durability,
  formatDurabilityNotice,
  parseDurability,
} from '../../../src/postgres/reports/durability-notice.js';
import { validateSettingValues } from '../../../src/settings/check.js';
import { mergeEntries } from '../../../src/settings/sources.js';
import { clusterOf, type NodeChanges } from '../../support/cluster-polls.js';

const strict: Durability = { syncMode: 'strict', maxFailoverLagBytes: null, blockingLag: null };
const limited = (blockingLag: Durability['blockingLag']): Durability => ({
  syncMode: 'auto',
  maxFailoverLagBytes: 1024,
  blockingLag,
});
const syncOff = { syncWish: '', syncMembers: [], syncNeeded: 0, syncWished: 0 };
const gone: NodeChanges = { failure: classifyFailure(new Error('gone')) };

test('the notice carries every value within the 63 bytes of application_name', () => {
  const largest = { ...strict, maxFailoverLagBytes: 2 ** 50, blockingLag: { bytes: 2 ** 50 } };
  for (const durability of [strict, limited(null), limited({ bytes: null }), largest])
    assert.deepEqual(parseDurability(formatDurabilityNotice(durability)?.slice(0, 63) ?? null), durability);
  assert.equal(formatDurabilityNotice({ ...strict, syncMode: 'auto' }), null);
});

test('max_failover_lag is off or a size above 0, and sync_mode is auto or strict', () => {
  const judged = (name: 'max_failover_lag' | 'sync_mode', text: string) => {
    const source = { kind: 'session' } as const;
    const entries = mergeEntries([
      [
        { name: 'node_name', text: 'n1', source },
        { name, text, source },
      ],
    ]);
    return validateSettingValues(entries, { ownConninfo: '', dataDirectory: null });
  };
  assert.equal(judged('max_failover_lag', '16MB').settings?.maxFailoverLagBytes, 16 * 1024 * 1024);
  assert.equal(judged('max_failover_lag', 'OFF').settings?.maxFailoverLagBytes, null);
  for (const text of ['0', '-1', '5s', '1e30'])
    assert.match(judged('max_failover_lag', text).problems.join(), /must be off or a size/);
  assert.match(judged('sync_mode', 'on').problems.join(), /must be one of auto, strict/);
});

test('status says why commits wait in strict mode, and not that they go on', () => {
  const away = clusterOf({ n1: { poll: { durability: strict }, observation: { replication: [] } } });
  const held = clusterOf(
    { n1: { poll: { durability: strict }, observation: { names: holdNames } } },
    { syncNeeded: 0 },
  );
  const foreign = { poll: { durability: strict }, observation: { names: 'barman', replication: [] } };
  assert.match(statusOf(clusterOf({ n1: foreign }, syncOff)).warnings.at(-1) ?? '', /^commits on n1 wait/);
  for (const cluster of [away, held]) {
    const { warnings, sync_mode: mode } = statusOf(cluster);
    assert.equal(mode, 'strict');
    // Without a standby that streams, no majority could store the change to asynchronous commits.
    const remedy = cluster === away ? /n2 or n3$/ : /n2 or n3.*sync_mode=auto$/;
    assert.match(warnings.at(-1) ?? '', /^commits on n1 wait: sync_mode is strict/);
    assert.match(warnings.at(-1) ?? '', remedy);
  }
  const degrading = clusterOf({ n1: { observation: { names: 'ANY 1 (n2, n3)' } } }, { syncNeeded: 0 });
  assert.match(statusOf(degrading).warnings.at(-1) ?? '', /^commits on n1 wait: .* a majority has stored/);
  assert.deepEqual(statusOf(clusterOf({ n1: { poll: { durability: strict } } })).warnings, []);
});

test('check warns of nodes that disagree, and of strict mode without sync', () => {
  const cluster = clusterOf(
    { n1: { poll: { durability: strict } }, n2: { poll: { durability: limited(null) } } },
    syncOff,
  );
  const [mode, lag, idle] = durabilityFindings(cluster).map(({ text }) => text);
  assert.match(mode ?? '', /n1 has strict, n2 has auto, n3 has auto/);
  assert.match(lag ?? '', /n1 has off, n2 has 1.0 kB, n3 has off/);
  assert.match(idle ?? '', /has no effect/);
});

test('the forecast passes over a node that max_failover_lag blocks', () => {
  const forecast = forecastOf(
    clusterOf({ n1: gone, n2: { poll: { durability: limited({ bytes: null }) } } }, syncOff),
  );
  assert.equal(forecast.would_promote, 'n3');
  assert.match(
    forecast.places.find(({ name }) => name === 'n2')?.reason ?? '',
    /does not know how much WAL n1 had/,
  );
});

test('if it blocks every node, a failover needs no --accept-data-loss', () => {
  const blocked = { poll: { durability: limited({ bytes: 4096 }) } };
  const cluster = clusterOf({ n1: gone, n2: blocked, n3: blocked }, syncOff);
  assert.equal(forecastOf(cluster).would_promote, null);
  const outlook = predictFailover(cluster, cluster.nodes[1] ?? assert.fail());
  assert.deepEqual(failoverJson(outlook).blocked_by, [
    'n2 is 4.0 kB behind n1, more than max_failover_lag (1.0 kB)',
  ]);
  assert.equal(outlook.needs_acceptance, false);
});
